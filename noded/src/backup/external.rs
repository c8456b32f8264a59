//! Reads exports from a directory that a user has named, in which nothing is trusted.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use muster_core::{
    calls::{DumpName, Dumps},
    model::{Export, backup::GENERATIONS_MAX},
    names::GenerationName,
    node_access::FilePath,
};
use muster_host::{error_chain, failed};
use muster_proto::v1::ReadManifestResponse;

use super::{
    CountingSink, Result,
    chain::Chain,
    directory::{Directory, MANIFEST},
    error::{damaged, read_failed},
    generations,
    layer::Layer,
};
use crate::{
    backup::BackupError,
    disk_data::{
        image::{bytes_u64, is_zero},
        sparse::{self, SparseFile},
    },
    storage::{
        EXPORT_MANIFEST, MIB,
        checksums::{self, CHECKSUMS, Hashing, Method},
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

/// A disk of a plain export.
pub(crate) struct Plain {
    pub(super) hashing: Hashing,
    pub(super) stamp: Option<String>,
    path: PathBuf,
    expected: String,
}

impl Plain {
    pub(super) fn open(directory: &Directory, index: usize, size_mib: u64) -> Result<Self> {
        let (name, size) = (Export::image(index), size_mib.saturating_mul(MIB));
        let (file, path) = directory.open(&name)?;
        let entry =
            checksums::parse(&directory.text(CHECKSUMS)?).and_then(|mut all| Method::take(&mut all, &name));
        let (method, expected) =
            entry.ok_or_else(|| damaged(&path, format!("it has no checksum in {CHECKSUMS}")))?;
        let length = file.metadata().map_err(failed("inspect", &path))?.len();
        if length != size {
            return Err(damaged(&path, format!("it has {length} bytes instead of {size_mib} MiB")));
        }
        let stamp = sparse::stamp(&file);
        Ok(Plain { hashing: Hashing::new(SparseFile::new(file), size, method, None), stamp, path, expected })
    }

    /// Passes on the data from an offset on. It checks all of the disk, so a mismatch shows only at the end.
    pub(super) fn read(mut self, from: u64, sink: CountingSink<'_>) -> Result<()> {
        while let Some((offset, data)) = self.hashing.next().map_err(read_failed(&self.path))? {
            let skipped = usize::try_from(from.saturating_sub(offset)).unwrap_or(usize::MAX).min(data.len());
            let data = &data[skipped..];
            sink(offset + bytes_u64(skipped), if is_zero(data) { &[] } else { data }, data.len())?;
        }
        if self.hashing.finish().map_err(read_failed(&self.path))? == self.expected {
            Ok(())
        } else {
            Err(damaged(&self.path, format!("its checksum does not match {CHECKSUMS}")))
        }
    }
}

/// Opens the dumps of a Ganeti export.
pub(crate) fn open_dumps(dumps: &Dumps) -> Result<Vec<File>> {
    let directory = Directory::external(&dumps.path, &dumps.roots)?;
    dumps.files.iter().map(|name| Ok(directory.open(name.as_str())?.0)).collect()
}

/// Opens a dump as a raw image, and returns its length. It can be longer than the exported disk, because LVM rounds volumes up.
pub(super) fn open_dump(
    directory: &Directory,
    name: &DumpName,
    exported_mib: u64,
    size_mib: u64,
) -> Result<(File, u64)> {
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
    Ok((file, length))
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
        .and_then(|it| Chain::open(&it, name, 0, size_mib)?.read(0, None, &mut sink))
        .map_err(|error| error_chain(&error))
}
