//! Removes generations without breaking their descendants.
//!
//! A generation is first marked as pruned. Its child's chunks are then written into its image, which the child cannot notice
//! because it covers them, and that image is renamed to the child's. The cost follows the size of the child, and every kept
//! generation is readable after an interruption at any point. What is left to do is read from the directory alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use muster_core::{devices::VOLUMES_MAX, model::Export, names::GenerationName};
use muster_host::{failed, remove_dir, remove_file};

use super::{
    CHUNK_LEN, Result,
    directory::{Directory, IMAGE, LOCK, MANIFEST, PRUNED, STAGED, SUMS},
    layer::{Layer, data_of, windows},
    layer_writer::{LayerWriter, l1_clusters},
    sums::{END, SumsReader, SumsWriter},
    suspicion::SUSPECT,
};
use crate::backup::BackupError;

/// A function that is called before each change, and fails to interrupt the work.
type Proceed<'a> = &'a dyn Fn() -> Result<()>;

/// Whether a generation is published, and not pruned.
pub(crate) fn has_generation(path: &Path, name: &GenerationName) -> Result<bool> {
    Ok(path.exists() && Directory::own(path)?.generations(MANIFEST)?.contains(name))
}

/// Removes generations, and the directory with the last one.
pub(super) fn prune(path: &Path, names: &[GenerationName], proceed: Proceed<'_>) -> Result<()> {
    if !path.try_exists().map_err(failed("inspect", path))? {
        return Ok(());
    }
    let directory = Directory::own(path)?;
    remove(&directory, names, proceed)?;
    if directory.entries()?.iter().all(|file| [LOCK, SUSPECT].contains(&file.as_str())) {
        remove_dir(path)?;
    }
    Ok(())
}

/// Removes generations, and completes earlier removals. A merge that fails does not hold up the others.
pub(super) fn remove(directory: &Directory, names: &[GenerationName], proceed: Proceed<'_>) -> Result<()> {
    let _lock = directory.lock_exclusive()?;
    for name in names {
        proceed()?;
        // The manifest goes first, which also makes room on a full file system.
        remove_file(&directory.path_of(name, MANIFEST))?;
        remove_file(&directory.path_of(name, STAGED))?;
        directory.create(&format!("{name}.{PRUNED}"))?;
    }
    directory.sync()?;
    let pruned = directory.generations(PRUNED)?;
    let mut result = Ok(());
    for index in 0..VOLUMES_MAX {
        result = result.and(compact(directory, &pruned, index, proceed));
    }
    let entries = directory.entries()?;
    for name in &pruned {
        // Temporary files have the name inside theirs.
        let mut files = Vec::from_iter(entries.iter().filter(|file| file.contains(&format!("{name}."))));
        // An image that could not be merged is still the parent of a generation.
        if files.iter().any(|file| file.ends_with(IMAGE)) {
            continue;
        }
        // The marker goes last, so that the next run finds whatever an interruption leaves.
        files.sort_by_key(|file| file.ends_with(PRUNED));
        for file in files {
            proceed()?;
            remove_file(&directory.path.join(file))?;
        }
    }
    result.and(directory.sync())
}

/// The images of one disk, each with its parent.
struct Chain(BTreeMap<GenerationName, Option<GenerationName>>);

impl Chain {
    fn read(directory: &Directory, index: usize) -> Result<Self> {
        let mut parents = BTreeMap::new();
        for name in directory.generations(&format!("{}.{IMAGE}", Export::disk_name(index)))? {
            let parent = match Layer::open(directory, &name, index) {
                Ok(layer) => layer.parent,
                // The checksums stand in for a damaged header, which could still be repaired.
                Err(BackupError::Damaged { .. }) => {
                    SumsReader::open(directory, &name, index).ok().and_then(|sums| sums.parent)
                }
                Err(error) => return Err(error),
            };
            parents.insert(name, parent);
        }
        Ok(Chain(parents))
    }

    fn children(&self, name: &GenerationName) -> usize {
        self.0.values().flatten().filter(|parent| *parent == name).count()
    }

    /// Whether a generation has an image on which no other builds.
    fn is_leaf(&self, name: &GenerationName) -> bool {
        self.0.contains_key(name) && self.children(name) == 0
    }

    /// Returns the parent of an image, if it exists and has no other child that a merge would change.
    fn exclusive_parent(&self, child: &GenerationName) -> Option<GenerationName> {
        let parent = self.0.get(child)?.as_ref()?;
        if !self.0.contains_key(parent) || self.children(parent) > 1 {
            return None;
        }
        Some(parent.clone())
    }
}

/// Deletes the pruned images of a disk that have no child, and merges those that have one. Several children exist only while
/// the files of a failed backup do.
fn compact(
    directory: &Directory,
    pruned: &BTreeSet<GenerationName>,
    index: usize,
    proceed: Proceed<'_>,
) -> Result<()> {
    let mut chain = Chain::read(directory, index)?;
    while let Some(leaf) = pruned.iter().find(|name| chain.is_leaf(name)) {
        proceed()?;
        remove_file(&directory.path.join(leaf.file(index, IMAGE)))?;
        chain.0.remove(leaf);
    }
    // The first failure is reported once all generations were tried.
    let mut result = Ok(());
    for child in directory.generations(MANIFEST)? {
        while let Some(parent) = chain.exclusive_parent(&child)
            && pruned.contains(&parent)
        {
            let merged = merge_sums(directory, &parent, &child, index, proceed)
                .and_then(|()| merge_images(directory, &parent, &child, index, proceed));
            if merged.is_err() {
                result = result.and(merged);
                break;
            }
            let grandparent = chain.0.remove(&parent).flatten();
            chain.0.insert(child.clone(), grandparent);
        }
    }
    result
}

fn merge_sums(
    directory: &Directory,
    parent: &GenerationName,
    child: &GenerationName,
    index: usize,
    proceed: Proceed<'_>,
) -> Result<()> {
    let mut newer = SumsReader::open(directory, child, index)?;
    // An interrupted run has merged them already.
    if newer.parent.as_ref() != Some(parent) {
        return Ok(());
    }
    proceed()?;
    let mut older = SumsReader::open(directory, parent, index)?;
    let temporary = parent.file(index, &format!("{SUMS}.new"));
    let mut merged = SumsWriter::new(directory.create(&temporary)?, child, index, older.parent.as_ref())?;
    loop {
        let next = newer.next_before(END)?;
        while let Some(record) = older.next_before(next.map_or(END, |(chunk, _)| chunk))? {
            merged.put(record)?;
        }
        let Some(record) = next else { break };
        let _replaced = older.next_before(record.0 + 1)?;
        merged.put(record)?;
    }
    merged.finish()?;
    proceed()?;
    directory.rename(&directory.path.join(temporary), &newer.path)
}

fn merge_images(
    directory: &Directory,
    parent: &GenerationName,
    child: &GenerationName,
    index: usize,
    proceed: Proceed<'_>,
) -> Result<()> {
    let older = Layer::open(directory, parent, index)?;
    let newer = Layer::open(directory, child, index)?;
    let path;
    let mut merged;
    if l1_clusters(older.size) == l1_clusters(newer.size) {
        let size = newer.size.max(older.size);
        path = older.path.clone();
        merged = LayerWriter::reopen(older)?;
        merged.set_size(index, size)?;
    } else {
        // The disk has outgrown the L1 table, so both go into a new image.
        let file = directory.create(&parent.file(index, &format!("{IMAGE}.new")))?;
        path = file.1.clone();
        merged = LayerWriter::create(file, index, newer.size, older.parent.clone())?;
        copy_chunks(&older, &mut merged, proceed)?;
    }
    copy_chunks(&newer, &mut merged, proceed)?;
    merged.finish()?;
    proceed()?;
    directory.rename(&path, &newer.path)?;
    Ok(remove_file(&directory.path.join(parent.file(index, IMAGE)))?)
}

fn copy_chunks(from: &Layer, to: &mut LayerWriter, proceed: Proceed<'_>) -> Result<()> {
    let mut data = vec![0; CHUNK_LEN];
    for window in 0..windows(from.size) {
        for (chunk, entry) in from.entries(window)? {
            proceed()?;
            let read = data_of(entry).map(|offset| from.read(offset, &mut data)).transpose()?;
            to.put(chunk, read.map(|()| &data[..]))?;
        }
        crate::system::page_cache::evict_all(&from.file);
    }
    Ok(())
}
