//! Reads a node's export directory: which backups it has, and their manifests.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    model::{Export, backup::manifest},
    names::{GenerationName, NodeName},
    text::visible_line,
};
use muster_proto::v1;
use tonic::Code;
use uuid::Uuid;

use crate::{leader::cluster_handle::ClusterHandle, nodes::CallError};

/// Enough for a million generations.
const PAGES_MAX: usize = 200;

/// The directory of an export, and the prefix of its files if it is a generation.
pub(super) type Location = (Uuid, Option<GenerationName>);

pub(super) fn location(export: &Export) -> Location {
    (export.directory(), export.generation_name())
}

/// The content of a node's export directory.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// Each export that has a manifest, with the number of disks whose files exist.
    pub(super) found: BTreeMap<Location, usize>,
    pub(super) paths: BTreeMap<Uuid, String>,
    pub(super) errors: Vec<String>,
    /// The directories that were skipped or could not be read.
    unknown: BTreeSet<Uuid>,
}

impl Listing {
    /// Asks a node about all its directories but the `skipped` ones.
    pub(super) async fn read(
        handle: &ClusterHandle,
        node: &NodeName,
        skipped: BTreeSet<Uuid>,
    ) -> Result<Self, CallError> {
        let client = handle.nodes.node(node)?;
        let mut request = v1::ListBackupsRequest {
            skipped: skipped.iter().map(Uuid::to_string).collect(),
            ..Default::default()
        };
        let mut listing = Listing { unknown: skipped, ..Listing::default() };
        for _ in 0..PAGES_MAX {
            let page = client.list_backups(request.clone()).await?;
            for directory in page.directories {
                request.after.clone_from(&directory.uuid);
                listing.add(directory);
            }
            if !page.has_more {
                return Ok(listing);
            }
        }
        Err(unusable(format!("its list of backups has more than {PAGES_MAX} pages")))
    }

    fn add(&mut self, directory: v1::BackupDirectory) {
        let Ok(uuid) = Uuid::try_parse(&directory.uuid) else { return };
        if let Some(error) = directory.error {
            self.unknown.insert(uuid);
            self.errors.push(visible_line(&error));
        }
        self.paths.insert(uuid, directory.path);
        self.found.extend(directory.entries.into_iter().filter_map(|entry| {
            let name = entry.name.as_deref().map(GenerationName::parse).transpose().ok()?;
            Some(((uuid, name), usize::try_from(entry.disks).ok()?))
        }));
    }

    /// Whether the node lacks a file of an export; `None` if that is unknown.
    pub(super) fn lacks(&self, export: &Export) -> Option<bool> {
        let is_there = self.found.get(&location(export)).is_some_and(|disks| *disks >= export.disks.len());
        (!self.unknown.contains(&export.directory())).then_some(!is_there)
    }
}

fn unusable(message: String) -> CallError {
    CallError::Refused { code: Code::FailedPrecondition, message, newer_epoch: None }
}

/// Rebuilds the record of an export from its manifest, which has neither its schedule nor whether the guest was frozen.
pub(super) async fn read_export(
    handle: &ClusterHandle,
    node: &NodeName,
    path: &str,
    at: &Location,
) -> Result<Export, CallError> {
    let (directory, name) = at;
    let request = v1::ReadManifestRequest {
        context: None,
        path: path.to_owned(),
        roots: vec![path.to_owned()],
        generation: name.as_ref().and_then(GenerationName::parts).map(|(_, number)| number),
        name: name.as_ref().map(ToString::to_string),
    };
    let read = handle.nodes.node(node)?.read_manifest(request).await?;
    let invalid = |why: &str| unusable(format!("invalid manifest in {path}: {why}"));
    let mut export = manifest::parse(&read.manifest, node, path).map_err(|why| invalid(&why))?;
    if let Some(generation) = &mut export.generation {
        generation.directory = *directory;
        (generation.is_incremental, generation.stored_bytes) = (read.is_incremental, read.stored_bytes);
    }
    if location(&export) == *at { Ok(export) } else { Err(invalid("it describes another export")) }
}
