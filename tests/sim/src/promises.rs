//! The data that the checkers expect in disks, snapshots and backups.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::model::Export;
use uuid::Uuid;

use crate::storage::Content;

/// The expectations that jobs have raised or waived.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// For each snapshot and export, the content of the disks when its job was planned.
    pub(crate) saved: BTreeMap<Uuid, Vec<Content>>,
    /// Every export that was ever listed, with the content that it had at first.
    pub(crate) listed: BTreeMap<Uuid, (Export, Vec<Content>)>,
    /// The generations whose upload was committed.
    pub(crate) uploaded: BTreeSet<Uuid>,
    /// The disks whose last writes an operator has given up.
    pub(crate) waived: BTreeSet<Uuid>,
}
