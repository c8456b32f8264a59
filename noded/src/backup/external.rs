//! Reads exports from a directory that a user has named, in which nothing is trusted.

use std::{os::unix::fs::FileExt, path::Path};

use muster_core::{
    model::{Export, backup::GENERATIONS_MAX},
    names::GenerationName,
    node_access::FilePath,
};
use muster_host::{error_chain, failed, hex_of};
use sha2::{Digest, Sha256};

use super::{
    CHUNK_LEN, Result, Sink,
    chain::Chain,
    directory::{Directory, MANIFEST},
    error::{damaged, read_failed},
    generations,
};
use crate::{
    backup::BackupError,
    image::is_zero,
    storage::{
        EXPORT_MANIFEST, MIB,
        checksums::{self, CHECKSUMS},
    },
};

/// Returns the manifest of a generation, by default the newest, or that of a plain export.
pub(crate) fn manifest(path: &FilePath, roots: &[FilePath], number: Option<u32>) -> Result<String> {
    let directory = Directory::external(path, roots)?;
    let mut all = Vec::from_iter(directory.generations(MANIFEST)?);
    all.sort_by(|left, right| left.parts().cmp(&right.parts()));
    let number_of = |name: &GenerationName| name.parts().map(|(_, number)| number);
    match (all.iter().rfind(|name| number.is_none() || number_of(name) == number), number) {
        (Some(name), _) => Ok(generations::read_manifest(&directory, name)?.0),
        (None, None) if directory.entries()?.iter().any(|file| file == EXPORT_MANIFEST) => {
            directory.text(EXPORT_MANIFEST)
        }
        (None, None) => Err(BackupError::Refused(format!(
            "{path} has no manifest: name the directory of one instance's backups; Ganeti's exports are not supported"
        ))),
        (None, Some(number)) => {
            let known = Vec::from_iter(
                all.iter().filter_map(number_of).take(GENERATIONS_MAX).map(|it| it.to_string()),
            );
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            Err(BackupError::Refused(format!("{path} has no generation {number}; it has {known}")))
        }
    }
}

/// Passes on a disk of a plain export. It checks the very bytes that it passes, so a mismatch shows only at the end.
pub(super) fn read_plain(directory: &Directory, index: usize, size_mib: u64, sink: Sink<'_>) -> Result<()> {
    let (name, size) = (Export::image(index), size_mib.saturating_mul(MIB));
    let (file, path) = directory.open(&name)?;
    let expected = checksums::parse(&directory.text(CHECKSUMS)?).and_then(|mut all| all.remove(&name));
    let expected = expected.ok_or_else(|| damaged(&path, format!("it has no checksum in {CHECKSUMS}")))?;
    let length = file.metadata().map_err(failed("inspect", &path))?.len();
    if length != size {
        return Err(damaged(&path, format!("it has {length} bytes instead of {size_mib} MiB")));
    }
    let (mut hasher, mut data) = (Sha256::new(), vec![0; CHUNK_LEN]);
    for offset in (0..size).step_by(CHUNK_LEN) {
        file.read_exact_at(&mut data, offset).map_err(read_failed(&path))?;
        hasher.update(&data);
        sink(offset, if is_zero(&data) { &[] } else { &data })?;
    }
    if hex_of(&hasher.finalize()) == expected {
        Ok(())
    } else {
        Err(damaged(&path, format!("its checksum does not match {CHECKSUMS}")))
    }
}

/// Reads the first disk of a generation without a daemon, for the fuzz target.
///
/// # Errors
/// If it cannot be restored.
pub fn read_backup_disk(
    path: &Path,
    name: &GenerationName,
    size_mib: u64,
    data: &mut dyn FnMut(u64, &[u8]),
) -> std::result::Result<(), String> {
    let mut sink = |offset, bytes: &[u8]| {
        data(offset, bytes);
        Ok(())
    };
    Directory::own(path)
        .and_then(|it| Chain::open(&it, name, 0, size_mib)?.read(None, &mut sink))
        .map_err(|error| error_chain(&error))
}
