//! The write counter: the number of writes to the log's file, recorded in a file next to it.
//!
//! SQLite reads its write-ahead log up to the first damaged page and treats that as the end, so all later writes are
//! lost without an error. A member that has lost entries or a vote must no longer vote. The counter is updated after
//! each write and never flushed, so it costs no time. It survives a crash of the process; after a power failure it may
//! be behind the file but never ahead of it, because a write is on disk before it is counted. A file with fewer writes
//! than the counter has therefore lost some.

use std::{
    fs::{self, File, OpenOptions},
    io::ErrorKind,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use muster_host::{MODE_PRIVATE, NewerFormat, hex_of};

use crate::types::digest;

/// A note begins with `v2`. Version 1 is the same without that word.
const VERSION: u32 = 2;

#[derive(Debug)]
pub(crate) struct WriteCounter {
    path: PathBuf,
    /// Made at the first write; without it writes are not noted.
    file: Option<File>,
}

impl WriteCounter {
    /// The note beside a log's file.
    pub(crate) fn of(log: &Path) -> Self {
        Self { path: log.with_extension("witness"), file: None }
    }

    /// The number that was noted last; `None` where there is no note, or one that a loss of power spoilt.
    pub(crate) fn noted(&self) -> Result<Option<u64>, NewerFormat> {
        let text = match fs::read(&self.path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "cannot check that the log's end is complete");
                return Ok(None);
            }
        };
        let versioned = text.strip_prefix('v').and_then(|rest| rest.split_once(' '));
        let (version, text) = versioned.unwrap_or(("1", &text));
        NewerFormat::check(self.path.display(), version.parse().unwrap_or(VERSION), VERSION)?;
        let number = text.split_once(' ').and_then(|(number, _)| number.parse().ok());
        Ok(number.filter(|number| text == note(*number)))
    }

    /// Notes a write. A note that can't be written protects less, and is no reason to end.
    pub(crate) fn note(&mut self, writes: u64) {
        let text = format!("v{VERSION} {}", note(writes));
        let written = self.file().and_then(|file| file.write_all_at(text.as_bytes(), 0));
        if let Err(error) = written {
            tracing::warn!(path = %self.path.display(), %error, "could not update the log's write counter");
        }
    }

    fn file(&mut self) -> std::io::Result<&File> {
        match &mut self.file {
            Some(file) => Ok(file),
            none => {
                let mut options = OpenOptions::new();
                let opened =
                    options.write(true).create(true).truncate(false).mode(MODE_PRIVATE).open(&self.path)?;
                Ok(none.insert(opened))
            }
        }
    }
}

/// A note's text; all have the same length, so that one replaces the other.
fn note(writes: u64) -> String {
    format!("{writes:020} {}\n", hex_of(&digest(writes, &[])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_note_counts_and_a_spoilt_one_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log.db");
        let mut witness = WriteCounter::of(&log);
        assert_eq!(witness.noted(), Ok(None));
        for writes in [7, 123_456, 8, u64::MAX] {
            witness.note(writes);
            assert_eq!(WriteCounter::of(&log).noted(), Ok(Some(writes)));
        }
        let path = folder.path().join("log.witness");
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replacen('8', "9", 1)).unwrap();
        assert_eq!(witness.noted(), Ok(None));
        fs::write(&path, &text[..10]).unwrap();
        assert_eq!(witness.noted(), Ok(None));
        fs::write(&path, note(7)).unwrap();
        assert_eq!(witness.noted(), Ok(Some(7)), "version 1");
        fs::write(&path, "v3 anything").unwrap();
        assert!(matches!(witness.noted(), Err(NewerFormat { found: 3, known: 2, .. })));
    }
}
