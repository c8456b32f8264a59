//! Snapshot files that are being sent to another member. They are deleted once sent; those left by a crash are removed
//! at startup.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio::{sync::Semaphore, task::spawn_blocking};
use uuid::Uuid;

use crate::machine::StoreCopy;

const PREFIX: &str = "copy-";

/// A snapshot file that is deleted when this value is dropped.
pub(crate) struct SnapshotFile(PathBuf);

impl SnapshotFile {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        // One that stays is removed at the next start.
        fs::remove_file(&self.0).unwrap_or_default();
    }
}

#[derive(Clone)]
pub(crate) struct SnapshotFiles {
    directory: PathBuf,
    /// One file is written at a time: two members that are new do not need the disk twice as much.
    writer: Arc<Semaphore>,
}

impl SnapshotFiles {
    pub(crate) fn new(directory: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(Self { directory: directory.to_owned(), writer: Arc::new(Semaphore::new(1)) })
    }

    pub(crate) async fn write(&self, copy: Box<dyn StoreCopy>) -> io::Result<SnapshotFile> {
        let permit = self.writer.clone().acquire_owned().await.map_err(io::Error::other)?;
        let file = SnapshotFile(self.directory.join(format!("{PREFIX}{}", Uuid::new_v4())));
        let written = spawn_blocking(move || {
            let written = copy.write_to(&file.0).map(|()| file);
            drop(permit);
            written
        });
        written.await.map_err(io::Error::other)?
    }

    /// Waits for the file that is being written; none is after it.
    pub(crate) async fn close(&self) {
        let last = self.writer.acquire().await;
        self.writer.close();
        drop(last);
    }
}
