//! Measures the free space in the directories that Muster fills. The master decides what is too little.
//!
//! Shared storage and backup remotes are usually network mounts, which can hang. Each is measured by a thread of its own, and
//! a state carries the last result.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread,
};

use muster_host::{Config, lock};
use muster_proto::v1::{self, DirectoryKind};

/// Bounds the threads that hanging mounts can block.
const MOUNTS_MAX: usize = 64;

/// Measures the file system of a directory. A missing directory has a size of 0. Blocks.
pub fn directory_space(kind: DirectoryKind, path: &Path) -> v1::DirectorySpace {
    let mut space = unmeasured(kind, path);
    if let (Ok(disk), Ok(metadata)) = (rustix::fs::statvfs(path), fs::metadata(path)) {
        space.total_bytes = disk.f_blocks.saturating_mul(disk.f_frsize);
        space.free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
        space.device = metadata.dev();
    }
    space
}

fn unmeasured(kind: DirectoryKind, path: &Path) -> v1::DirectorySpace {
    v1::DirectorySpace { kind: kind.into(), path: path.display().to_string(), ..Default::default() }
}

/// A directory that may hang.
#[derive(Default)]
struct Mount {
    last: Option<v1::DirectorySpace>,
    is_being_measured: bool,
}

/// The directories that the master has named, and the last measurements of those that may hang.
#[derive(Default)]
pub(crate) struct SpaceMeter {
    remotes: Mutex<Vec<String>>,
    mounts: Arc<Mutex<BTreeMap<PathBuf, Mount>>>,
}

impl SpaceMeter {
    pub(crate) fn set_remotes(&self, paths: Vec<String>) {
        *lock(&self.remotes) = paths;
    }

    /// Adds the state directories, the store's size, shared storage and the remotes to a state. Blocks.
    pub(crate) fn report(&self, config: &Config, runs_guests: bool, state: &mut v1::NodeState) {
        state.directories.push(directory_space(DirectoryKind::NodeState, &config.node_dir()));
        state.directories.push(directory_space(DirectoryKind::MasterState, &config.master_dir()));
        state.store_bytes = fs::metadata(config.store()).map_or(0, |it| it.len());

        let mut wanted = Vec::new();
        if runs_guests && let Some(path) = &config.shared_storage_dir {
            wanted.push((DirectoryKind::SharedStorage, path.clone()));
        }
        wanted.extend(lock(&self.remotes).iter().map(|path| (DirectoryKind::Remote, PathBuf::from(path))));
        lock(&self.mounts)
            .retain(|path, mount| mount.is_being_measured || wanted.iter().any(|(_, it)| it == path));
        for (kind, path) in wanted {
            let space = self.last_and_refresh(kind, &path).unwrap_or_else(|| unmeasured(kind, &path));
            state.directories.push(v1::DirectorySpace { kind: kind.into(), ..space });
        }
    }

    /// Returns the last measurement of a directory, and starts the next unless one is running.
    fn last_and_refresh(&self, kind: DirectoryKind, path: &Path) -> Option<v1::DirectorySpace> {
        let mut mounts = lock(&self.mounts);
        if mounts.len() >= MOUNTS_MAX && !mounts.contains_key(path) {
            return None;
        }
        let mount = mounts.entry(path.to_owned()).or_default();
        if !mount.is_being_measured {
            let mounts = Arc::clone(&self.mounts);
            let path = path.to_owned();
            let measure = move || {
                let last = Some(directory_space(kind, &path));
                lock(&mounts).insert(path, Mount { last, is_being_measured: false });
            };
            match thread::Builder::new().name("space-meter".to_owned()).spawn(measure) {
                Ok(_detached) => mount.is_being_measured = true,
                Err(error) => tracing::warn!(%error, "cannot start the thread that measures free space"),
            }
        }
        mount.last.clone()
    }
}
