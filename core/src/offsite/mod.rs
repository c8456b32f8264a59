//! Off-site backups in restic repositories, and restore drills. `docs/reference/backup-format.md` describes the snapshots.

mod batch;
mod catalog;
mod change;
mod claim;
mod credentials;
mod label;
mod location;
mod secrets;
mod shared;
mod standby;
mod state;
mod task;
#[cfg(test)]
mod tests;
mod writing;

pub(crate) use self::change::REMOTE_FAILURES_MAX;
pub use self::{
    batch::{BATCH_MAX, Batch, Candidate, Cohort, PlannedSnapshot},
    catalog::{Catalog, Listing, Page, RemoteBackup, Selection},
    change::OffsiteChange,
    claim::Claim,
    credentials::{Credentials, check_ssh_key},
    label::{Kind, Label, Segments, SnapshotId},
    location::{Backend, Location},
    secrets::Secrets,
    shared::{Reduction, Rewrite, SharedRecord, SharedTags},
    standby::{Following, Interest, Offer, StandbyState},
    state::{BackupHistory, Damage, Offsite, Proof, Remote, RemoteAccess, RemoteState, Upload, UploadHead},
    task::{Failure, TaskKey, TaskKind},
    writing::{LOST, REMOTE_DAMAGED, SUPERSEDED, TakeOver},
};
