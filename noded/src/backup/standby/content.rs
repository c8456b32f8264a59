//! The segments that a volume of a standby instance holds. It is read only if the note about them is missing or outdated.

use std::{os::unix::fs::MetadataExt, path::Path};

use muster_core::{calls::StandbyDisk, offsite::Segments};
use muster_host::{JsonFormat, error_chain, failed};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::Standby;
use crate::{
    backup::{
        BackupError, Result,
        offsite::segments::{self, Names, SEGMENT, Segment},
    },
    progress::Meter,
    storage::{MIB, StorageError, Task, Volume},
};

pub(super) const FORMAT: JsonFormat = JsonFormat { version: 1 };
const EXTENSION: &str = "held";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) bytes: u64,
    #[serde(with = "segments::as_text")]
    pub(super) names: Names,
}

#[derive(Serialize, Deserialize)]
struct Note {
    content: Content,
    /// The modification time of a volume that is a file.
    modified: Option<(i64, i64)>,
}

/// Reads a file that may be missing. Its loss costs only time, so a damaged one counts as missing.
pub(super) fn read_if_sound<T: Serialize + DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    match FORMAT.read(path) {
        Err(error) if error.is_damage() => {
            tracing::warn!(error = error_chain(&error), "ignoring a file about a standby instance");
            Ok(None)
        }
        read => Ok(read.map_err(StorageError::from)?),
    }
}

fn modified(volume: &Volume) -> Result<Option<(i64, i64)>> {
    if volume.directory().is_none() {
        return Ok(None);
    }
    let address = volume.address()?;
    let found = volume.open_read()?.metadata().map_err(failed("inspect", address.path()))?;
    Ok(Some((found.mtime(), found.mtime_nsec())))
}

impl Content {
    pub(super) fn has(&self, bytes: u64, segments: &Segments) -> bool {
        self.bytes == bytes && segments::require_all(&self.names, segments).is_ok()
    }

    /// Whether it is the recorded content of a disk.
    pub(super) fn is(&self, disk: &StandbyDisk) -> bool {
        self.has(disk.size_mib.saturating_mul(MIB), &disk.segments)
    }

    /// Computes it from the first `bytes` of a volume.
    fn read(volume: &Volume, bytes: u64, task: Task<'_>) -> Result<Self> {
        let mut file = volume.open_sparse()?;
        let mut meter = Meter::new(task, bytes, file.data_bytes(bytes, SEGMENT));
        let (mut names, mut position) = (Names::new(), 0);
        while let Some(range) = file.data_in(position..bytes, SEGMENT).map_err(BackupError::Read)? {
            let number = range.start / SEGMENT;
            let mut data = segments::zeros(number, bytes);
            file.read_at(number * SEGMENT, &mut data).map_err(BackupError::Read)?;
            position = (number * SEGMENT + SEGMENT).min(bytes);
            meter.advance(position, data.len())?;
            names.extend(Segment::new(number, data).digest().map(|digest| (number, digest)));
        }
        meter.finish();
        Ok(Content { bytes, names })
    }

    /// Returns that of a volume, if it is that of a backup. Any other data may be a guest's, and must not be overwritten.
    pub(super) fn of(standby: &Standby<'_>, name: Uuid) -> Result<Self> {
        let (disk, volume) = &standby.disks[&name];
        volume.check_holds(disk.size_mib)?;
        let (noted, recorded_bytes) =
            (read_if_sound::<Note>(&standby.file(name, EXTENSION))?, disk.size_mib * MIB);
        let noted = match noted {
            Some(note) if note.modified == modified(volume)? => return Ok(note.content),
            note => note.map(|it| it.content),
        };

        // An update that failed after it had grown the volume leaves it longer than noted.
        let bytes = noted.as_ref().map_or(recorded_bytes, |it| it.bytes.min(recorded_bytes));
        let mut found = Content::read(volume, bytes, standby.task)?;
        let is_noted = noted.as_ref() == Some(&found);
        if !is_noted && bytes != recorded_bytes {
            found = Content::read(volume, recorded_bytes, standby.task)?;
        }
        if !is_noted && !found.is(disk) {
            return Err(BackupError::Refused(format!(
                "volume {} has been changed by something other than an update: keep its data with gnt-backup promote \
                 --no-update --ignore-consistency, or remove the standby instance and create it again",
                disk.volume.id()
            )));
        }
        found.note(standby, name).map(|()| found)
    }

    /// Notes that a volume has it now.
    pub(super) fn note(&self, standby: &Standby<'_>, name: Uuid) -> Result<()> {
        let note = Note { content: self.clone(), modified: modified(&standby.disks[&name].1)? };
        Ok(FORMAT.write(&standby.file(name, EXTENSION), &note)?)
    }
}
