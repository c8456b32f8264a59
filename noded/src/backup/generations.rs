//! Stages, publishes and verifies generations. One exists from the moment at which its manifest does.

use std::{collections::BTreeMap, fs::File, os::unix::fs::MetadataExt, path::Path};

use muster_core::{
    backup_health::evidence::GENERATIONS_DAMAGED,
    calls::Output,
    model::{Export, backup::manifest},
    names::{GenerationName, NodeName},
};
use muster_host::{
    MODE_PRIVATE, Throttle, error_chain, failed, hex_of, make_private_dir, remove_file, sync_dir,
    write_atomic,
};

use super::{
    Result,
    chain::Chain,
    directory::{Directory, LOCK, MANIFEST, PRUNED, STAGED},
    error::{check_cancel, damaged},
    prune,
};
use crate::{
    backup::BackupError, cancel::Cancel, disk_data::sha256::Sha256, progress::Progress, storage::Task,
};

/// The extension of the manifest's checksum, in the format of `sha256sum`.
const MANIFEST_SUM: &str = "sha256";
/// The unit of `st_blocks`.
pub(super) const STAT_BLOCK_BYTES: u64 = 512;

fn sum_line(name: &GenerationName, manifest: &str) -> String {
    format!("{}  {name}.{MANIFEST}\n", hex_of(&Sha256::digest(manifest)))
}

/// Checks that a manifest is that of this generation, and returns the sizes of its disks in MiB.
fn disk_sizes(directory: &Directory, name: &GenerationName, text: &str) -> Result<Vec<u64>> {
    let (path, node) =
        (directory.path_of(name, MANIFEST), NodeName::parse("localhost").expect("it is a valid name"));
    let export: Export = manifest::parse(text, &node, "").map_err(|why| damaged(&path, why))?;
    if export.generation_name().as_ref() != Some(name) {
        return Err(damaged(&path, "it describes another generation"));
    }
    Ok(export.disks.iter().map(|disk| disk.size_mib).collect())
}

/// Returns a checked manifest, with the sizes of its disks in MiB.
pub(super) fn read_manifest(directory: &Directory, name: &GenerationName) -> Result<(String, Vec<u64>)> {
    let text = directory.text(&format!("{name}.{MANIFEST}"))?;
    // First, so that a newer format is named as such.
    let sizes = disk_sizes(directory, name, &text)?;
    if directory.text(&format!("{name}.{MANIFEST_SUM}"))?.split_whitespace().next()
        != sum_line(name, &text).split(' ').next()
    {
        return Err(damaged(
            &directory.path_of(name, MANIFEST),
            format!("it does not match the checksum in {name}.{MANIFEST_SUM}"),
        ));
    }
    Ok((text, sizes))
}

/// Checks the tables and the lists of checksums of a generation.
pub(super) fn check_structure(
    directory: &Directory,
    name: &GenerationName,
    sizes: Vec<u64>,
    cancel: &Cancel,
) -> Result<()> {
    let check = |(index, size)| {
        Chain::open(directory, name, index, size)?.checksums(&mut |_, _| check_cancel(cancel))
    };
    sizes.into_iter().enumerate().try_for_each(check)
}

/// Checks its data too, except for what it shares with a `verified` generation.
fn check_data(
    directory: &Directory,
    name: &GenerationName,
    verified: Option<&GenerationName>,
    Task { cancel, bandwidth, .. }: Task<'_>,
) -> Result<()> {
    let mut throttle = Throttle::new(bandwidth);
    let sink = &mut |_, data: &[u8]| Ok(cancel.wait(throttle.charge(data.len()).unwrap_or_default())?);
    read_manifest(directory, name)?.1.into_iter().enumerate().try_for_each(|(index, size)| {
        let verified = verified.and_then(|it| Chain::open(directory, it, index, size).ok());
        Chain::open(directory, name, index, size)?.read(0, verified, sink)
    })
}

pub(super) fn staged_parent(directory: &Directory, name: &GenerationName) -> Result<Option<GenerationName>> {
    Ok(GenerationName::parse(&directory.text(&format!("{name}.{STAGED}"))?).ok())
}

pub(super) fn stage(
    path: &Path,
    name: &GenerationName,
    parent: Option<&GenerationName>,
    cancel: &Cancel,
) -> Result<Output> {
    make_private_dir(path)?;
    path.parent().map_or(Ok(()), sync_dir)?;
    let (directory, mut output) = (Directory::own(path)?, Output::default());
    // A job from a restored store may have run before.
    if directory.path_of(name, MANIFEST).exists() {
        return Err(BackupError::Refused(format!(
            "generation {name} exists already: see gnt-cluster reconcile"
        )));
    }
    // One job at a time writes here, so these are of attempts whose undo has failed.
    let is_stale = |it: &GenerationName| it != name && !directory.path_of(it, MANIFEST).exists();
    let stale = Vec::from_iter(directory.generations(STAGED)?.into_iter().filter(is_stale));
    if let Some(Err(error)) =
        (!stale.is_empty()).then(|| prune::remove(&directory, &stale, &|| check_cancel(cancel)))
    {
        output.warnings.push(format!("the files of a failed backup remain: {}", error_chain(&error)));
    }
    if directory.path_of(name, PRUNED).exists() {
        return Err(BackupError::Refused(format!("generation {name} has been discarded")));
    }
    directory.check_reserve()?;
    File::create(path.join(LOCK)).map_err(failed("create a file in", path))?;
    let is_suspect = directory.is_suspect();
    if is_suspect {
        directory.answer_suspicion(name)?;
    }
    let check = |parent| match is_suspect {
        true => check_data(&directory, parent, None, Task::new(&|_| (), cancel)),
        false => check_structure(&directory, parent, read_manifest(&directory, parent)?.1, cancel),
    };
    match parent.map(check).transpose() {
        Ok(intact) => output.continues_chain = intact.is_some(),
        Err(error @ (BackupError::Damaged { .. } | BackupError::File(_))) => {
            output
                .warnings
                .push(format!("making a full backup: the chain is broken: {}", error_chain(&error)));
        }
        Err(error) => return Err(error),
    }
    let parent = parent.filter(|_| output.continues_chain).map_or("", GenerationName::as_str);
    write_atomic(&directory.path_of(name, STAGED), parent.as_bytes(), MODE_PRIVATE)?;
    Ok(output)
}

pub(super) fn publish(
    directory: &Directory,
    name: &GenerationName,
    manifest: &str,
    cancel: &Cancel,
) -> Result<Output> {
    if !directory.path_of(name, MANIFEST).exists() {
        staged_parent(directory, name)?;
        check_structure(directory, name, disk_sizes(directory, name, manifest)?, cancel)?;
        write_atomic(
            &directory.path_of(name, MANIFEST_SUM),
            sum_line(name, manifest).as_bytes(),
            MODE_PRIVATE,
        )?;
        write_atomic(&directory.path_of(name, MANIFEST), manifest.as_bytes(), MODE_PRIVATE)?;
    }
    remove_file(&directory.path_of(name, STAGED))?;
    directory.clear_suspicion(name)?;
    directory.sync()?;
    let mut empty_disks = Vec::new();
    for (size, index) in disk_sizes(directory, name, manifest)?.into_iter().zip(0_u8..) {
        if Chain::open(directory, name, usize::from(index), size)?.has_only_zeros(cancel)? {
            empty_disks.push(u32::from(index));
        }
    }
    Ok(Output {
        empty_disks,
        kept_is_damaged: directory.is_suspect(),
        path: Some(directory.path.display().to_string()),
        stored_bytes: Some(stored_bytes(directory, name)?),
        ..Output::default()
    })
}

/// Returns the space that a generation's own files take.
pub(super) fn stored_bytes(directory: &Directory, name: &GenerationName) -> Result<u64> {
    let files = directory.entries()?.into_iter().filter(|file| file.starts_with(name.as_str()));
    Ok(files
        .filter_map(|file| {
            Some(directory.path.join(file).symlink_metadata().ok()?.blocks() * STAT_BLOCK_BYTES)
        })
        .sum())
}

/// Verifies all of these generations, and names every one that cannot be restored.
pub(super) fn verify(directory: &Directory, names: &[GenerationName], task: Task<'_>) -> Result<()> {
    let (mut verified, mut defects) = (None, BTreeMap::<String, Vec<String>>::new());
    for (done, name) in names.iter().enumerate() {
        let number = name.parts().map_or(0, |(_, number)| number);
        (task.tell)(Progress {
            text: format!("reading generation {number}"),
            percent: u32::try_from(done * 100 / names.len()).ok(),
            copy: None,
        });
        match check_data(directory, name, verified, task) {
            Ok(()) => verified = Some(name),
            Err(error @ (BackupError::Damaged { .. } | BackupError::File(_))) => {
                defects.entry(error_chain(&error)).or_default().push(number.to_string())
            }
            Err(error) => return Err(error),
        }
    }
    if defects.is_empty() {
        return Ok(());
    }
    let lines =
        defects.iter().map(|(why, numbers)| format!("{GENERATIONS_DAMAGED}{} ({why})", numbers.join(", ")));
    let unmarked = directory.mark_suspect().err().map(|error| error_chain(&error));
    Err(BackupError::Refused(Vec::from_iter(lines.chain(unmarked)).join("; ")))
}
