//! The node's directories for restic, and the requests about remotes that are not calls of a job.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::Write,
    path::PathBuf,
    sync::Mutex,
};

use muster_core::{
    model::backup::Record,
    names::RemoteName,
    offsite::{Catalog, RemoteAccess, SnapshotId},
};
use muster_host::{Config, error_chain, failed, lock, make_private_dir, remove_dir, remove_file};

use super::{fuse, restic::Restic};
use crate::{
    backup::{BackupError, Result},
    cancel::Cancel,
};

const RECORDS_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct Workspace {
    pub(super) program: PathBuf,
    pub(super) cache: PathBuf,
    /// These two are emptied when the daemon starts.
    pub(super) temporary: PathBuf,
    pub(super) run: PathBuf,
    /// The last records that were read. Reading one loads the repository's index, which can outlast the client's request.
    records: Mutex<VecDeque<(SnapshotId, String)>>,
}

impl Workspace {
    /// Removes the mounts and files that an earlier daemon has left.
    pub(crate) fn open(config: &Config) -> Self {
        let (state, run) = (config.state_dir.join("restic"), config.run_dir.join("restic"));
        let (cache, temporary) = (state.join("cache"), state.join("tmp"));
        fs::read_dir(&run).into_iter().flatten().flatten().for_each(|it| fuse::detach(&it.path()));
        if let Err(error) = remove_dir(&run).and(remove_dir(&temporary)) {
            tracing::warn!(
                error = error_chain(&error),
                "could not remove the files of an interrupted upload"
            );
        }
        Workspace { program: config.restic_program.clone(), cache, temporary, run, records: Mutex::default() }
    }

    pub(crate) fn catalog(&self, remote: &RemoteAccess, tags: &[String], cancel: &Cancel) -> Result<Catalog> {
        Restic::new(self, remote, cancel)?.catalog(tags)
    }

    pub(crate) fn record(
        &self,
        remote: &RemoteAccess,
        snapshot: SnapshotId,
        cancel: &Cancel,
    ) -> Result<String> {
        if let Some((_, known)) = lock(&self.records).iter().find(|(id, _)| *id == snapshot) {
            return Ok(known.clone());
        }
        let text = Restic::new(self, remote, cancel)?.run(&[
            "dump",
            "--no-lock",
            snapshot.as_str(),
            Record::FILE,
        ])?;
        let mut records = lock(&self.records);
        records.push_front((snapshot, text.clone()));
        records.truncate(RECORDS_MAX);
        Ok(text)
    }

    /// Returns the place of the complete archive for a remote.
    pub(super) fn staged(&self, remote: &RemoteName) -> PathBuf {
        self.temporary.join(format!("{remote}.tar"))
    }

    /// Appends to that archive. A call without data completes it.
    pub(crate) fn stage(&self, remote: &RemoteName, offset: u64, data: &[u8]) -> Result<()> {
        let path = self.staged(remote).with_extension("part");
        if offset == 0 {
            make_private_dir(&self.temporary)?;
            remove_file(&path)?;
        }
        let mut file =
            File::options().append(true).create(true).open(&path).map_err(failed("open", &path))?;
        if file.metadata().map_err(failed("inspect", &path))?.len() != offset {
            return Err(BackupError::Refused("the transfer was interrupted".to_owned()));
        }
        let written =
            if data.is_empty() { fs::rename(&path, self.staged(remote)) } else { file.write_all(data) };
        Ok(written.map_err(failed("write", &path))?)
    }
}
