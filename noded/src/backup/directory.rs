//! A backup directory. Its files are opened through one descriptor and without following links, so none is outside it.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::{model::backup::manifest, names::GenerationName, node_access::FilePath};
use muster_host::{FileLock, MODE_PRIVATE, failed, remove_file};

use super::{Result, error::damaged};
use crate::{backup::BackupError, storage::Space, system::host_files};

pub(super) const IMAGE: &str = "qcow2";
pub(super) const SUMS: &str = "sums";
/// The extensions of the files that tell a generation's state: being written, complete, and to be merged or deleted.
pub(super) const STAGED: &str = "staged";
pub(super) const MANIFEST: &str = "json";
pub(super) const PRUNED: &str = "pruned";
/// Pruning locks this file exclusively. Whoever opens a chain, or copies the directory, shares it.
pub(super) const LOCK: &str = "lock";
const LOCK_LIMIT: Duration = Duration::from_secs(30);
const LOCK_PAUSE: Duration = Duration::from_millis(50);
const ENTRIES_MAX: usize = 100_000;

#[derive(Debug)]
pub(super) struct Directory {
    handle: File,
    pub(super) path: PathBuf,
    /// False for the source of an import from a path, which is never locked or written.
    is_own: bool,
}

fn by_descriptor(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

impl Directory {
    pub(super) fn own(path: &Path) -> Result<Self> {
        Ok(Directory {
            handle: File::open(path).map_err(failed("open", path))?,
            path: path.to_owned(),
            is_own: true,
        })
    }

    pub(super) fn external(path: &FilePath, roots: &[FilePath]) -> Result<Self> {
        let path = PathBuf::from(path.as_str());
        let handle = host_files::resolve(&path, roots).map_err(failed("open", &path))?;
        Ok(Directory { handle, path, is_own: false })
    }

    pub(super) fn entries(&self) -> Result<Vec<String>> {
        let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        let names = fs::read_dir(by_descriptor(&self.handle))
            .and_then(|all| all.take(ENTRIES_MAX + 1).map(name).collect());
        let names: Vec<String> = names.map_err(failed("list", &self.path))?;
        if names.len() > ENTRIES_MAX {
            Err(damaged(&self.path, format!("it has more than {ENTRIES_MAX} files")))
        } else {
            Ok(names)
        }
    }

    /// Lists the generations that have a file with this extension.
    pub(super) fn generations(&self, extension: &str) -> Result<BTreeSet<GenerationName>> {
        let name =
            |file: &String| GenerationName::parse(file.strip_suffix(extension)?.strip_suffix('.')?).ok();
        Ok(self.entries()?.iter().filter_map(name).filter(|name| name.parts().is_some()).collect())
    }

    pub(super) fn path_of(&self, name: &GenerationName, extension: &str) -> PathBuf {
        self.path.join(format!("{name}.{extension}"))
    }

    /// Opens a regular file for reading. `O_PATH` comes first, because it neither blocks on a FIFO nor touches a device.
    pub(super) fn open(&self, name: &str) -> Result<(File, PathBuf)> {
        let (path, flags) = (self.path.join(name), libc::O_PATH | libc::O_NOFOLLOW);
        let handle =
            match File::options().read(true).custom_flags(flags).open(by_descriptor(&self.handle).join(name))
            {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(damaged(&path, "it is missing"));
                }
                opened => opened.map_err(failed("open", &path))?,
            };
        if !handle.metadata().map_err(failed("inspect", &path))?.is_file() {
            return Err(damaged(&path, "it is a link, or not a regular file"));
        }
        let file = File::open(by_descriptor(&handle)).map_err(failed("open", &path))?;
        Ok((file, path))
    }

    pub(super) fn text(&self, name: &str) -> Result<String> {
        let ((file, path), mut bytes) = (self.open(name)?, Vec::new());
        file.take(crate::disk_data::image::bytes_u64(manifest::BYTES_MAX) + 1)
            .read_to_end(&mut bytes)
            .map_err(failed("read", &path))?;
        String::from_utf8(bytes)
            .ok()
            .filter(|text| text.len() <= manifest::BYTES_MAX)
            .ok_or_else(|| damaged(&path, "it is not text of at most 1 MiB"))
    }

    /// Creates a file. An earlier one is unlinked, so that a transfer which is still ending cannot write to this one.
    pub(super) fn create(&self, name: &str) -> Result<(File, PathBuf)> {
        let path = self.path.join(name);
        remove_file(&path)?;
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(MODE_PRIVATE)
            .open(&path)
            .map_err(failed("create", &path))?;
        Ok((file, path))
    }

    pub(super) fn sync(&self) -> Result<()> {
        Ok(self.handle.sync_all().map_err(failed("sync", &self.path))?)
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        fs::rename(from, to).map_err(failed("rename", from))?;
        self.sync()
    }

    pub(super) fn check_reserve(&self) -> Result<()> {
        Ok(Space::check_reserve(&self.path)?)
    }

    /// Keeps pruning away. That needs no write access, so a file system that has become read-only can be restored from.
    pub(super) fn lock_shared(&self) -> Result<Option<FileLock>> {
        let needs_lock = self.is_own && self.path.join(LOCK).exists();
        needs_lock.then(|| self.lock(|path| FileLock::shared(File::open(path)?))).transpose()
    }

    pub(super) fn lock_exclusive(&self) -> Result<FileLock> {
        self.lock(|path| FileLock::exclusive(File::create(path)?))
    }

    fn lock(&self, take: impl Fn(&Path) -> io::Result<Option<FileLock>>) -> Result<FileLock> {
        let (path, begun) = (self.path.join(LOCK), Instant::now());
        while begun.elapsed() < LOCK_LIMIT {
            match take(&path).map_err(failed("lock", &path))? {
                Some(lock) => return Ok(lock),
                None => std::thread::sleep(LOCK_PAUSE),
            }
        }
        Err(BackupError::Refused(format!(
            "{} is being pruned or copied: its lock was not free within {} s",
            self.path.display(),
            LOCK_LIMIT.as_secs()
        )))
    }
}
