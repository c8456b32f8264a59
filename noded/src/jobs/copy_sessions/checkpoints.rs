//! The record of how far each job's transfer to this node has been flushed.

use std::{collections::BTreeSet, path::PathBuf, sync::Mutex, time::Duration};

use muster_host::{
    FileError, JsonFormat, error_chain, failed, lock, make_private_dir, remove_file, remove_file_durably,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::storage::names;

const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// An older one is of a job that has ended while this daemon was down.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The place up to which a writer has flushed its image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flushed {
    pub(crate) offset: u64,
    /// The length of a generation's list of checksums.
    pub(crate) sums_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) transfer: Uuid,
    /// That of the source's content.
    pub(crate) stamp: Uuid,
    pub(crate) flushed: Flushed,
    /// The bytes that the source has read for it.
    pub(crate) done: u64,
}

/// One file for each job. Methods that take a job block.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    directory: PathBuf,
    jobs: Mutex<BTreeSet<u64>>,
}

impl Checkpoints {
    pub(crate) fn open(directory: PathBuf) -> Result<Self, FileError> {
        make_private_dir(&directory)?;
        let mut jobs = BTreeSet::new();
        for name in names(&directory).map_err(failed("list", &directory))? {
            let path = directory.join(&name);
            let age = path.metadata().and_then(|it| it.modified()).ok().and_then(|time| time.elapsed().ok());
            match name.parse().ok().filter(|_| age < Some(AGE_MAX)) {
                Some(job) => drop(jobs.insert(job)),
                None => remove_file(&path)?,
            }
        }
        Ok(Checkpoints { directory, jobs: Mutex::new(jobs) })
    }

    pub(crate) fn has(&self, job: u64) -> bool {
        lock(&self.jobs).contains(&job)
    }

    /// Returns the checkpoint of a transfer. One that cannot be read only means that the copy starts again.
    pub(crate) fn get(&self, job: u64, transfer: Uuid) -> Option<Checkpoint> {
        let read = FORMAT.read::<Checkpoint>(&self.directory.join(job.to_string()));
        read.inspect_err(|error| tracing::warn!(job, error = error_chain(error), "cannot read a checkpoint"))
            .ok()?
            .filter(|it| it.transfer == transfer)
    }

    pub(crate) fn put(&self, job: u64, checkpoint: &Checkpoint) -> Result<(), FileError> {
        lock(&self.jobs).insert(job);
        FORMAT.write(&self.directory.join(job.to_string()), checkpoint)
    }

    /// Removes a job's checkpoint. That must precede any other change of its target.
    pub(crate) fn remove(&self, job: u64) -> Result<(), FileError> {
        if self.has(job) {
            remove_file_durably(&self.directory.join(job.to_string()))?;
            lock(&self.jobs).remove(&job);
        }
        Ok(())
    }
}
