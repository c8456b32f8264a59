//! The marker of a node whose host is shutting down. It is in `run_dir`, so it survives the daemon but not a boot.

use std::{
    fs,
    path::{Path, PathBuf},
};

use muster_host::{FileError, failed, make_dir, remove_file};
use muster_node::RUN_DIR_MODE;

/// The file that exists between `stop-guests` and `allow-guests`.
#[derive(Debug, Clone)]
pub(crate) struct StoppingMarker {
    run_dir: PathBuf,
}

impl StoppingMarker {
    pub(crate) fn new(run_dir: &Path) -> Self {
        StoppingMarker { run_dir: run_dir.to_owned() }
    }

    fn path(&self) -> PathBuf {
        self.run_dir.join("stopping")
    }

    pub(crate) fn is_set(&self) -> bool {
        self.path().exists()
    }

    pub(super) fn set(&self) -> Result<(), FileError> {
        make_dir(&self.run_dir, RUN_DIR_MODE)?;
        let path = self.path();
        fs::write(&path, b"").map_err(failed("create", &path))
    }

    pub(crate) fn clear(&self) -> Result<(), FileError> {
        remove_file(&self.path())
    }
}
