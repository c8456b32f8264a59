//! The logs that a running QEMU writes. Its user controls their size and content.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use muster_host::{FileError, MODE_PRIVATE, failed, remove_file, write_whole};

/// The size above which a log is rotated: hours of normal output, or moments of a flood.
pub(super) const LIVE_BYTES_MAX: u64 = 1024 * 1024;
/// The part of a run's output that is kept: several boots, and little enough that a flood leaves room for earlier runs.
pub(super) const RUN_BYTES_MAX: u64 = 256 * 1024;

/// The end of a log.
#[derive(Default)]
pub(super) struct Tail {
    pub(super) bytes: Vec<u8>,
    /// Whether earlier output is missing.
    pub(super) is_cut: bool,
}

/// A log that QEMU appends to, and its rotated part.
pub(super) struct LiveLog {
    current: PathBuf,
    old: PathBuf,
}

impl LiveLog {
    pub(super) fn at(path: &Path) -> Self {
        LiveLog { current: path.to_owned(), old: path.with_extension("log.old") }
    }

    /// Moves the end of a log that is too large to the rotated part, and empties it. Output of that moment is lost.
    pub(super) fn rotate(&self) -> Result<(), FileError> {
        if !fs::symlink_metadata(&self.current).is_ok_and(|it| it.is_file() && it.len() > LIVE_BYTES_MAX) {
            return Ok(());
        }
        let saved = read_tail(&self.current, RUN_BYTES_MAX)
            .and_then(|tail| write_whole(&self.old, &tail.bytes, MODE_PRIVATE));
        // Also on a full disk. QEMU appends, so it continues at the new end.
        let emptied = options().write(true).open(&self.current).and_then(|log| log.set_len(0));
        saved.and(emptied.map_err(failed("truncate", &self.current)))
    }

    /// Reads the end of the run's output.
    pub(super) fn read(&self) -> Result<Tail, FileError> {
        let current = read_tail(&self.current, RUN_BYTES_MAX)?;
        let room = RUN_BYTES_MAX.saturating_sub(u64::try_from(current.bytes.len()).unwrap_or(u64::MAX));
        let old = read_tail(&self.old, room)?;
        let is_cut = current.is_cut || old.is_cut || !old.bytes.is_empty();
        Ok(Tail { bytes: [old.bytes, current.bytes].concat(), is_cut })
    }

    pub(super) fn remove(&self) -> Result<(), FileError> {
        remove_file(&self.old).and(remove_file(&self.current))
    }
}

/// Returns options that neither follow a link nor wait for a pipe.
fn options() -> fs::OpenOptions {
    let mut options = File::options();
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    options
}

/// Reads the end of a file. One that is missing, or is not a regular file, counts as empty.
pub(super) fn read_tail(path: &Path, bytes_max: u64) -> Result<Tail, FileError> {
    let read = |mut file: File| {
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Ok(Tail::default());
        }
        let from = file.seek(SeekFrom::Start(metadata.len().saturating_sub(bytes_max)))?;
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(Tail { bytes, is_cut: from > 0 })
    };
    match options().read(true).open(path).and_then(read) {
        Err(error)
            if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::ELOOP) =>
        {
            Ok(Tail::default())
        }
        tail => tail.map_err(failed("read", path)),
    }
}
