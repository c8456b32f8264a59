//! The model of snapshots, captures, chains of generations and their uploads.

use std::collections::BTreeMap;

use muster_core::{
    calls::{BackupCall, BackupImage, Output, RemoteTask},
    model::Export,
    names::GenerationName,
};
use uuid::Uuid;

use super::{Holdings, RunState};
use crate::storage::Content;

const NO_CAPTURE: &str = "the capture of the disks is lost";

#[derive(Debug)]
pub(crate) struct Generation {
    pub(super) published: bool,
    pub(super) parent: Option<GenerationName>,
    /// The disks that differ from the parent's, by index.
    pub(super) layers: BTreeMap<usize, Content>,
}

/// The volumes of an instance at one moment, each with its baseline.
#[derive(Debug)]
pub(crate) struct Capture(BTreeMap<Uuid, (Content, Content)>);

impl Holdings {
    pub(super) fn apply_backup(&mut self, call: &BackupCall) -> Result<Output, String> {
        let mut output = Output::default();
        match call {
            BackupCall::Snapshot { copies, .. } | BackupCall::Restore { copies, .. } => {
                for copy in copies {
                    let content = self.content(copy.from.name)?;
                    self.storage.borrow_mut().create(&self.node, &copy.to, copy.size_mib).content = content;
                }
            }
            BackupCall::Discard { copies, .. } => copies.iter().try_for_each(|copy| self.remove(&copy.to))?,
            BackupCall::Capture { instance, volumes, .. } => {
                let held = volumes.iter().map(|it| Ok((*it, (self.content(*it)?, Content::default()))));
                self.captures.insert(*instance, Capture(held.collect::<Result<_, String>>()?));
            }
            BackupCall::Release { instance } => drop(self.captures.remove(instance)),
            BackupCall::Stage { name, parent, .. } => {
                let parent = parent.clone().filter(|parent| self.restored(parent, 0).is_ok());
                output.continues_chain = parent.is_some();
                let staged = Generation { published: false, parent, layers: BTreeMap::new() };
                self.generations.entry(name.clone()).or_insert(staged);
            }
            BackupCall::Publish { directory, name, kept, .. } => {
                output.kept_is_damaged = kept.iter().any(|it| self.restored(&it.name, 0).is_err());
                self.generations.get_mut(name).ok_or("the generation is not staged")?.published = true;
                (output.path, output.stored_bytes) = (Some(format!("/srv/{directory}")), Some(1));
            }
            BackupCall::Prune { names, .. } => names.iter().for_each(|name| self.prune(name)),
            BackupCall::Remote { task: RemoteTask::Upload { name, label, .. }, .. } => {
                let disks = self.flattened(name)?;
                self.storage.borrow_mut().uploads.entry(label.id).or_insert(disks);
            }
            BackupCall::Remote { task, .. } => return Err(format!("{task:?} is not simulated")),
            BackupCall::AwaitAgent { instance, .. } => {
                if self.guest(*instance)?.state != RunState::Running {
                    return Err("the guest agent does not answer".to_owned());
                }
            }
            BackupCall::StageUpdate { .. }
            | BackupCall::SettleStandby { .. }
            | BackupCall::ForgetStandby { .. } => {
                return Err("standby instances are not simulated".to_owned());
            }
            // The simulated guests have no logs.
            BackupCall::DropLogs { .. } => {}
            BackupCall::Verify { names, .. } => {
                names.iter().try_for_each(|it| self.restored(it, 0).map(drop))?
            }
        }
        Ok(output)
    }

    /// Merges a generation into its successors.
    fn prune(&mut self, name: &GenerationName) {
        let Some(pruned) = self.generations.remove(name) else { return };
        for child in self.generations.values_mut().filter(|it| it.parent.as_ref() == Some(name)) {
            child.parent.clone_from(&pruned.parent);
            for (index, content) in &pruned.layers {
                child.layers.entry(*index).or_insert(*content);
            }
        }
    }

    /// Reads the disks of a published generation, which needs its whole chain.
    fn flattened(&self, name: &GenerationName) -> Result<BTreeMap<usize, Content>, String> {
        let found = self.generations.get(name).filter(|it| it.published);
        let found = found.ok_or_else(|| format!("{} has no generation {name}", self.node))?;
        let mut disks = found.parent.as_ref().map_or(Ok(BTreeMap::new()), |parent| self.flattened(parent))?;
        disks.extend(&found.layers);
        Ok(disks)
    }

    fn restored(&self, name: &GenerationName, index: usize) -> Result<Content, String> {
        Ok(self.flattened(name)?.remove(&index).unwrap_or_default())
    }

    fn inherited(&self, generation: &Generation, index: usize) -> Result<Content, String> {
        generation.parent.as_ref().map_or(Ok(Content::default()), |parent| self.restored(parent, index))
    }

    /// Reads a disk of a generation or a plain export, as an import would.
    pub(crate) fn exported(&self, export: &Export, index: usize) -> Result<Content, String> {
        if let Some(name) = export.generation_name() {
            return self.restored(&name, index);
        }
        let directory = self.exports.get(&export.uuid).filter(|it| it.published);
        let image = directory.and_then(|it| it.images.get(&Export::image(index)));
        image.copied().ok_or_else(|| format!("{} has no export {}", self.node, export.uuid))
    }

    pub(super) fn read_backup(&self, image: &BackupImage) -> Result<Option<Content>, String> {
        match image {
            BackupImage::Layer { name, index, .. } => self.restored(name, *index).map(Some),
            BackupImage::Checksums { name, index, .. } => self
                .inherited(self.generations.get(name).ok_or("the generation is not staged")?, *index)
                .map(Some),
            BackupImage::Changes { instance, disk, parent_mib, .. } => {
                let (content, baseline) =
                    self.captures.get(instance).and_then(|it| it.0.get(&disk.name)).ok_or(NO_CAPTURE)?;
                Ok((content != baseline || *parent_mib == Some(0)).then_some(*content))
            }
            BackupImage::Remote { snapshot, index, .. } => {
                let backup = Uuid::try_parse(snapshot.as_str()).map_err(|error| error.to_string())?;
                self.storage.borrow().download(backup, *index).map(Some)
            }
            BackupImage::Baseline { .. } | BackupImage::External { .. } | BackupImage::Dump { .. } => {
                Err(format!("cannot read {image:?}"))
            }
        }
    }

    pub(super) fn write_backup(&mut self, image: &BackupImage, content: Content) -> Result<(), String> {
        match image {
            BackupImage::Layer { name, index, .. } => {
                let staged = self.generations.get_mut(name).filter(|it| !it.published);
                staged.ok_or("the generation is not staged")?.layers.insert(*index, content);
            }
            BackupImage::Baseline { instance, volume } => {
                self.captures.get_mut(instance).and_then(|it| it.0.get_mut(volume)).ok_or(NO_CAPTURE)?.1 =
                    content;
            }
            BackupImage::Checksums { .. }
            | BackupImage::Changes { .. }
            | BackupImage::External { .. }
            | BackupImage::Remote { .. }
            | BackupImage::Dump { .. } => {
                return Err(format!("cannot write {image:?}"));
            }
        }
        Ok(())
    }
}
