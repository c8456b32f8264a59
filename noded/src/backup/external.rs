//! Reads exports from a directory that a user has named, in which nothing is trusted.

use std::{fs::File, os::unix::fs::FileExt, path::Path};

use muster_core::{
    calls::{DumpName, Dumps},
    model::{Export, backup::GENERATIONS_MAX},
    names::GenerationName,
    node_access::FilePath,
};
use muster_host::{error_chain, failed, hex_of};
use muster_proto::v1::ReadManifestResponse;
use sha2::{Digest, Sha256};

use super::{
    CHUNK_LEN, Result, Sink,
    chain::Chain,
    directory::{Directory, MANIFEST},
    error::{damaged, read_failed},
    generations,
    layer::Layer,
};
use crate::{
    backup::BackupError,
    image::is_zero,
    storage::{
        EXPORT_MANIFEST, MIB,
        checksums::{self, CHECKSUMS},
    },
};

const GANETI_MANIFEST: &str = "config.ini";

/// Returns the manifest of a generation, by default the newest, or else that of a plain export or of Ganeti's.
pub(crate) fn manifest(
    path: &FilePath,
    roots: &[FilePath],
    number: Option<u32>,
    prefix: Option<&str>,
) -> Result<ReadManifestResponse> {
    let directory = Directory::external(path, roots)?;
    let mut all = Vec::from_iter(directory.generations(MANIFEST)?);
    all.retain(|name| prefix.is_none_or(|prefix| name.as_str() == prefix));
    all.sort_by(|left, right| left.parts().cmp(&right.parts()));
    let number_of = |name: &GenerationName| name.parts().map(|(_, number)| number);
    let own = |manifest| ReadManifestResponse { manifest, ..Default::default() };
    match (all.iter().rfind(|name| number.is_none() || number_of(name) == number), number) {
        (Some(name), _) => Ok(ReadManifestResponse {
            is_incremental: Layer::open(&directory, name, 0).is_ok_and(|layer| layer.parent.is_some()),
            stored_bytes: generations::stored_bytes(&directory, name)?,
            ..own(generations::read_manifest(&directory, name)?.0)
        }),
        (None, None) if directory.entries()?.iter().any(|file| file == EXPORT_MANIFEST) => {
            directory.text(EXPORT_MANIFEST).map(own)
        }
        (None, None) if directory.entries()?.iter().any(|file| file == GANETI_MANIFEST) => {
            Ok(ReadManifestResponse {
                manifest: directory.text(GANETI_MANIFEST)?,
                is_ganeti: true,
                ..Default::default()
            })
        }
        (None, None) => Err(BackupError::Refused(format!(
            "{path} has no manifest: name the directory of one instance's backups, or one with Ganeti's {GANETI_MANIFEST}"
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

/// Opens the dumps of a Ganeti export.
pub(crate) fn open_dumps(dumps: &Dumps) -> Result<Vec<File>> {
    let directory = Directory::external(&dumps.path, &dumps.roots)?;
    dumps.files.iter().map(|name| Ok(directory.open(name.as_str())?.0)).collect()
}

/// Passes on a dump as a raw image. It can be longer than the exported disk, because LVM rounds volumes up.
pub(super) fn read_dump(
    directory: &Directory,
    name: &DumpName,
    exported_mib: u64,
    size_mib: u64,
    sink: Sink<'_>,
) -> Result<()> {
    let (file, path) = directory.open(name.as_str())?;
    let length = file.metadata().map_err(failed("inspect", &path))?.len();
    let refuse = |why| Err(BackupError::Refused(format!("{} has {length} bytes, {why}", path.display())));
    if length < exported_mib.saturating_mul(MIB) {
        return refuse(format!("so it is not a whole image of a disk of {exported_mib} MiB: omit --raw"));
    }
    if length > size_mib.saturating_mul(MIB) {
        let needed = length.div_ceil(MIB);
        return refuse(format!(
            "but the disk has {size_mib} MiB: if it is an image, specify size={needed}M with --disk"
        ));
    }
    let mut buffer = vec![0; CHUNK_LEN];
    for offset in (0..length).step_by(CHUNK_LEN) {
        let data =
            &mut buffer[..usize::try_from(length - offset).map_or(CHUNK_LEN, |rest| rest.min(CHUNK_LEN))];
        file.read_exact_at(data, offset).map_err(read_failed(&path))?;
        sink(offset, if is_zero(data) { &[] } else { data })?;
    }
    Ok(())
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
