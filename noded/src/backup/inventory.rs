//! Tells the master which exports and generations are really on this node.

use std::{collections::BTreeSet, fs::File, iter::successors, path::Path};

use muster_core::{
    calls::GenerationRef,
    devices::VOLUMES_MAX,
    model::{Export, backup::GENERATIONS_MAX},
    names::GenerationName,
};
use muster_host::{error_chain, failed};
use muster_proto::v1::{BackupDirectory, ListBackupsRequest, ListBackupsResponse, backup_directory::Entry};

use super::{
    Result,
    chain::Chain,
    directory::{Directory, IMAGE, MANIFEST, SUMS},
    error::check_cancel,
    generations::{check_structure, read_manifest},
    layer::Layer,
};
use crate::{
    cancel::Cancel,
    disk_data::{image::is_zero, sparse::SparseFile},
    storage::{EXPORT_MANIFEST, file_uuid, names},
};

/// A page ends once it has so many directories and entries, which keeps it well below the limit of a message.
const PAGE_ITEMS: usize = 5000;

/// Lists a page of the export directory. It opens no file and takes no lock.
pub(crate) fn list(root: &Path, request: &ListBackupsRequest) -> Result<ListBackupsResponse> {
    let skipped = BTreeSet::from_iter(&request.skipped);
    let is_wanted =
        |name: &String| file_uuid(name).is_some() && *name > request.after && !skipped.contains(name);
    let all = names(root).map_err(failed("list", root))?;
    let (mut directories, mut items) = (Vec::new(), 0);
    for uuid in BTreeSet::from_iter(all.into_iter().filter(is_wanted)) {
        if items >= PAGE_ITEMS {
            return Ok(ListBackupsResponse { directories, has_more: true });
        }
        let path = root.join(&uuid);
        let (entries, error) = match entries(&path) {
            Ok(entries) => (entries, None),
            Err(_) if matches!(path.try_exists(), Ok(false)) => continue,
            Err(error) => (Vec::new(), Some(error_chain(&error))),
        };
        items += 1 + entries.len();
        directories.push(BackupDirectory { uuid, path: path.display().to_string(), entries, error });
    }
    Ok(ListBackupsResponse { directories, has_more: false })
}

fn entries(path: &Path) -> Result<Vec<Entry>> {
    let directory = Directory::own(path)?;
    let files = BTreeSet::from_iter(directory.entries()?);
    // A listing may skip a file that pruning replaces meanwhile.
    let exists = |file: String| files.contains(&file) || path.join(file).exists();
    let entry = |name: Option<GenerationName>| {
        let has_disk = |index: &usize| match &name {
            Some(name) => exists(name.file(*index, IMAGE)) && exists(name.file(*index, SUMS)),
            None => exists(Export::image(*index)),
        };
        let disks = (0..VOLUMES_MAX).take_while(has_disk).map(|_| 1).sum();
        Entry { name: name.map(String::from), disks }
    };
    let plain = files.contains(EXPORT_MANIFEST).then_some(None);
    Ok(directory.generations(MANIFEST)?.into_iter().map(Some).chain(plain).map(entry).collect())
}

/// Returns the positions of the images of a plain export that have only zeros.
pub(crate) fn empty_images(path: &Path) -> Result<Vec<u32>> {
    let images = (0..VOLUMES_MAX).map(|index| path.join(Export::image(index))).take_while(|it| it.exists());
    let mut empty = Vec::new();
    'images: for (image, index) in images.zip(0..) {
        let file = File::open(&image).map_err(failed("open", &image))?;
        let length = file.metadata().map_err(failed("inspect", &image))?.len();
        let mut pieces = SparseFile::new(file).pieces(0..length, 1);
        while let Some((_, data)) = pieces.next().map_err(failed("read", &image))? {
            if !is_zero(data) {
                continue 'images;
            }
        }
        empty.push(index);
    }
    Ok(empty)
}

/// Checks everything but the data of the generations that are to outlast a pruning.
///
/// Publishing has just checked the tables of `new` and its ancestors, so for those it is enough that their files open.
pub(super) fn confirm(
    root: &Path,
    new: (&Directory, &GenerationName),
    kept: &[GenerationRef],
    cancel: &Cancel,
) -> Result<()> {
    let chain = successors(Some(new.1.clone()), |name| Layer::open(new.0, name, 0).ok()?.parent);
    let checked = BTreeSet::from_iter(chain.take(GENERATIONS_MAX));
    kept.iter().try_for_each(|GenerationRef { directory, name }| {
        check_cancel(cancel)?;
        let directory = Directory::own(&root.join(directory.to_string()))?;
        let sizes = read_manifest(&directory, name)?.1;
        if !checked.contains(name) {
            return check_structure(&directory, name, sizes, cancel);
        }
        sizes
            .into_iter()
            .enumerate()
            .try_for_each(|(index, size)| Chain::open(&directory, name, index, size).map(drop))
    })
}
