//! Loads and saves an archive. Files are replaced atomically but not synced: a power loss may cost the newest
//! points, which their checksums reveal.

use std::{
    fs::File,
    io::{ErrorKind, Read},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use muster_host::{FileError, MODE_PRIVATE, lock, make_private_dir, write_whole};

use super::{
    archive::{Archive, Position, Span},
    frame::{FILE_BYTES_MAX, Frame, FrameError},
};

fn path_of(directory: &Path, (span, index): Position) -> PathBuf {
    directory.join(format!("{}-{index}", span.name))
}

fn read(path: &Path) -> Result<Frame, FrameError> {
    let mut content = Vec::new();
    File::open(path)?.take(u64::try_from(FILE_BYTES_MAX).unwrap_or(u64::MAX)).read_to_end(&mut content)?;
    Frame::decode(&content)
}

/// Loads all frames that are intact. Fails only for the files of a newer release, which must not be overwritten.
pub(super) fn load(directory: &Path) -> Result<Archive, FrameError> {
    let (mut archive, mut skipped) = (Archive::new(), Vec::new());
    for position in Span::ALL.into_iter().flat_map(|span| (0..span.points).map(move |index| (span, index))) {
        let path = path_of(directory, position);
        match read(&path) {
            Ok(frame) => _ = archive.frames.insert(position, Arc::new(frame)),
            Err(FrameError::Read(error)) if error.kind() == ErrorKind::NotFound => {}
            Err(error @ FrameError::Newer(_)) => return Err(error),
            Err(error) => skipped.push(format!("cannot read {}: {error}", path.display())),
        }
    }
    if let Some(first) = skipped.first() {
        tracing::warn!(files = skipped.len(), "the graphs will have gaps: {first}");
    }
    Ok(archive)
}

/// Writes the frames that have changed, and returns their number of rows. Those that fail are tried again next time.
pub(super) fn save(directory: &Path, archive: &Mutex<Archive>) -> Result<usize, FileError> {
    make_private_dir(directory)?;
    let (unsaved, mut result) = (std::mem::take(&mut lock(archive).unsaved), Ok(0));
    for (position, frame) in unsaved {
        match write_whole(&path_of(directory, position), &frame.encode(), MODE_PRIVATE) {
            Ok(()) => result = result.map(|rows| rows + frame.rows.len()),
            Err(error) => {
                lock(archive).unsaved.entry(position).or_insert(frame);
                result = Err(error);
            }
        }
    }
    result
}
