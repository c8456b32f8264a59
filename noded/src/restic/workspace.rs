//! The node's directories for restic, and the configuration backups that wait in them.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use muster_core::{names::RemoteName, offsite::SnapshotId};
use muster_host::{Config, FileError, error_chain, failed, make_private_dir, remove_dir, remove_file};
use rustix::mount::{UnmountFlags, unmount};

use crate::storage::Tool;

/// The mount point in restic's working directory, and so the top of each snapshot.
pub(crate) const DISKS: &str = "disks";

#[derive(Debug)]
pub(crate) struct Workspace {
    pub(crate) program: PathBuf,
    pub(crate) cache: PathBuf,
    /// These two are emptied when the daemon starts.
    pub(crate) temporary: PathBuf,
    pub(crate) run: PathBuf,
    /// The last records that were read. Reading one loads the repository's index, which can outlast the client's request.
    pub(crate) records: Mutex<VecDeque<(SnapshotId, String)>>,
}

impl Workspace {
    /// Removes the mounts and files that an earlier daemon has left.
    pub(crate) fn open(config: &Config) -> Self {
        let (state, run) = (config.state_dir.join("restic"), config.run_dir.join("restic"));
        let (cache, temporary) = (state.join("cache"), state.join("tmp"));
        fs::read_dir(&run).into_iter().flatten().flatten().for_each(|it| detach(&it.path()));
        if let Err(error) = remove_dir(&run).and(remove_dir(&temporary)) {
            tracing::warn!(
                error = error_chain(&error),
                "could not remove the files of an interrupted upload"
            );
        }
        Workspace { program: config.restic_program.clone(), cache, temporary, run, records: Mutex::default() }
    }

    /// Removes a snapshot's file from restic's cache, where release 0.14 keeps a bad reply for good.
    pub(crate) fn evict(&self, snapshot: &SnapshotId) -> Result<(), FileError> {
        let id = snapshot.as_str();
        for repository in fs::read_dir(&self.cache).into_iter().flatten().flatten() {
            let files = fs::read_dir(repository.path().join("snapshots").join(&id[..2]));
            for file in files.into_iter().flatten().flatten() {
                if file.file_name().to_string_lossy().starts_with(id) {
                    remove_file(&file.path())?;
                }
            }
        }
        Ok(())
    }

    /// Returns the place of the complete archive for a remote.
    pub(crate) fn staged(&self, remote: &RemoteName) -> PathBuf {
        self.temporary.join(format!("{remote}.tar"))
    }

    /// Appends to that archive. A call without data completes it.
    pub(crate) fn stage(&self, remote: &RemoteName, offset: u64, data: &[u8]) -> Result<(), FileError> {
        let path = self.staged(remote).with_extension("part");
        if offset == 0 {
            make_private_dir(&self.temporary)?;
            remove_file(&path)?;
        }
        let mut file =
            File::options().append(true).create(true).open(&path).map_err(failed("open", &path))?;
        if file.metadata().map_err(failed("inspect", &path))?.len() != offset {
            return Err(failed("continue", &path)(io::Error::other("the transfer was interrupted")));
        }
        let written =
            if data.is_empty() { fs::rename(&path, self.staged(remote)) } else { file.write_all(data) };
        written.map_err(failed("write", &path))
    }
}

/// Removes the mount that a dead daemon or restic may have left in a directory.
pub(crate) fn detach(directory: &Path) {
    let path = directory.join(DISKS);
    if unmount(&path, UnmountFlags::DETACH) == Err(rustix::io::Errno::PERM) {
        let words = ["fusermount3", "-uz", &path.to_string_lossy()];
        let _the_removal_reports_it = Tool::unlocked(Duration::from_secs(10), words[0], &words).run();
    }
}
