//! Off-site backups with the real restic, restores in place, and restore drills. `debian::drill` boots a full guest.

mod batches;
mod damage;
mod downloads;
mod drills;
mod evidence;
mod in_place;
mod kills;
mod pages;
mod rest;
mod runbook;
pub(crate) mod s3;
mod secrets;
mod sftp;
mod uploads;
pub(crate) mod vault;
