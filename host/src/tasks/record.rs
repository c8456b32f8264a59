//! The file that counts a task's panics across restarts of its daemon.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{FileError, JsonFormat, VERSION, error_chain, make_dir};

const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// So many panics within the window disable a task.
const PANICS_MAX: usize = 3;
const WINDOW_MS: u64 = 3_600_000;
/// The message travels in every report.
const MESSAGE_CHARS_MAX: usize = 200;

/// A task's recent panics.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    release: String,
    panics_ms: Vec<u64>,
    message: String,
}

impl Record {
    /// Reads a record. One that is damaged, or of another release and so about other code, counts as empty.
    fn read(path: &Path) -> Self {
        let record: Option<Record> = FORMAT.read(path).unwrap_or_else(|error| {
            tracing::warn!(error = error_chain(&error), "ignoring the record of a task's panics");
            None
        });
        record.filter(|record| record.release == VERSION).unwrap_or_default()
    }

    pub(super) fn add_panic(path: &Path, message: &str, now_ms: u64) -> Result<(), FileError> {
        let mut panics_ms = Record::read(path).panics_ms;
        panics_ms.retain(|at_ms| at_ms.abs_diff(now_ms) < WINDOW_MS);
        panics_ms.push(now_ms);
        let message = message.chars().take(MESSAGE_CHARS_MAX).collect();
        path.parent().map_or(Ok(()), |directory| make_dir(directory, 0o755))?;
        FORMAT.write(path, &Record { release: VERSION.to_owned(), panics_ms, message })
    }

    /// Returns the cause and the remedy if the record at `path` disables its task.
    pub(super) fn why_disabled(path: &Path) -> Option<String> {
        let Record { panics_ms, message, .. } = Record::read(path);
        let (count, path) = (panics_ms.len(), path.display());
        (count >= PANICS_MAX)
            .then(|| format!("it panicked {count} times, last with {message:?}; to enable it, remove {path}"))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_frequent_panics_of_this_release_disable_a_task() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tasks/backups.json");
        for (minute, is_disabled) in [(0, false), (30, false), (61, false), (62, true)] {
            Record::add_panic(&path, "a bug", minute * 60_000).unwrap();
            assert_eq!(Record::why_disabled(&path).is_some(), is_disabled, "minute {minute}");
        }
        for text in [fs::read_to_string(&path).unwrap().replace(VERSION, "0.0.1"), "{".to_owned()] {
            fs::write(&path, text).unwrap();
            assert_eq!(Record::why_disabled(&path), None);
        }
    }
}
