//! Off-site backups in restic repositories, and restore drills. `docs/reference/backup-format.md` describes the snapshots.

mod catalog;
mod change;
mod claim;
mod label;
mod location;
mod secrets;
mod state;
mod task;
#[cfg(test)]
mod tests;
mod writing;

pub use self::{
    catalog::{Catalog, Listing, RemoteBackup, Selection},
    change::OffsiteChange,
    claim::Claim,
    label::{Kind, Label, Segments, SnapshotId},
    location::{Backend, Location},
    secrets::Secrets,
    state::{BackupHistory, Damage, Offsite, Proof, Remote, RemoteAccess, RemoteState, Upload, UploadHead},
    task::{Failure, TaskKey, TaskKind},
    writing::{LOST, REMOTE_DAMAGED, SUPERSEDED, TakeOver},
};
