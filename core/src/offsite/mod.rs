//! Off-site backups in restic repositories, and restore drills. `docs/backup-format.md` describes the snapshots.

mod catalog;
mod label;
mod location;
mod secrets;
mod state;
#[cfg(test)]
mod tests;

pub use self::{
    catalog::{Catalog, RemoteBackup, Wanted},
    label::{Kind, Label, Segments, SnapshotId},
    location::{Backend, Location},
    secrets::Secrets,
    state::{BackupHistory, Offsite, OffsiteChange, Proof, Remote, RemoteAccess},
};
