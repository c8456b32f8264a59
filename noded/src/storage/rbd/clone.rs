//! Clones RBD images.
//!
//! With clone format 2, the snapshot behind a clone can be deleted at once: Ceph hides it, and frees it with the clone. The
//! clone is then an image like any other, and its origin can be removed.

use std::time::Duration;

use muster_core::storage::VolumeRef;

use super::driver::{MISSING, Rbd};
use crate::{
    progress::Progress,
    storage::{StorageError, Task, driver::Cloning},
};

/// Extends the time limit of a flatten.
const FLATTEN_MIB_PER_S: u64 = 5;

fn snapshot_name(clone: &VolumeRef) -> String {
    format!("muster.{}", clone.name)
}

impl Cloning for Rbd {
    fn start(&self, from: &VolumeRef, to: &VolumeRef, _size_mib: u64) -> Result<(), StorageError> {
        self.on(from, &["snap", "create", "--snap", &snapshot_name(to)])?.run().map(drop)
    }

    fn finish(&self, from: &VolumeRef, to: &VolumeRef) -> Result<(), StorageError> {
        let tool = self
            .tool(Some(to), &["rbd", "clone", "--rbd-default-clone-format=2"])?
            .args(&["--image", from.id().as_str(), "--snap", &snapshot_name(to)])
            .args(&["--dest", to.id().as_str(), "--dest-pool", self.0.param("pool")]);
        self.0
            .pool
            .param("namespace")
            .into_iter()
            .fold(tool, |tool, it| tool.args(&["--dest-namespace", it]))
            .run()?;
        self.abort(from, to)
    }

    fn abort(&self, from: &VolumeRef, to: &VolumeRef) -> Result<(), StorageError> {
        match self.on(from, &["snap", "rm", "--no-progress", "--snap", &snapshot_name(to)])?.run() {
            Err(StorageError::Tool { code: Some(MISSING), .. }) => Ok(()),
            removed => removed.map(drop),
        }
    }

    /// Without it, each rollback would lengthen the chain of parents, and keep the replaced image in the trash.
    fn flatten(&self, volume: &VolumeRef, size_mib: u64, task: Task<'_>) -> Result<(), StorageError> {
        (task.tell)(Progress { text: "flattening the image".to_owned(), percent: None, copy: None });
        let tool = self.on(volume, &["flatten", "--no-progress"])?;
        tool.long(Duration::from_secs(size_mib / FLATTEN_MIB_PER_S), task.cancel).run().map(drop)
    }
}
