//! Off-site backups with the real restic, restores in place, and restore drills. `debian::drill` boots a full guest.

mod damage;
mod drills;
mod in_place;
mod kills;
mod runbook;
mod s3;
mod sftp;
mod uploads;
pub(crate) mod vault;
