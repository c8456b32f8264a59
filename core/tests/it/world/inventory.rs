//! Lists what a world holds, so that two states of it can be compared.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::calls::{Call, NodeCall};
use uuid::Uuid;

use super::World;

/// Something that holds data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    Volume(Uuid),
    /// One image of an export or a generation.
    Backup(String, String),
}

impl World {
    pub(crate) fn running(&self) -> BTreeSet<Uuid> {
        self.guests.iter().map(|(_, guest)| *guest).collect()
    }

    pub(crate) fn data(&self) -> BTreeMap<Holder, String> {
        let volumes = self.disks.iter().map(|((_, name), file)| (name, file)).chain(&self.returned);
        let mut data =
            BTreeMap::from_iter(volumes.map(|(name, file)| (Holder::Volume(*name), file.content.clone())));
        let exports = self.exports.iter().map(|((_, uuid), directory)| (uuid.to_string(), directory));
        let generations =
            self.backups.generations.iter().map(|(name, directory)| (name.to_string(), directory));
        for (backup, directory) in exports.chain(generations) {
            for (image, content) in &directory.images {
                data.insert(Holder::Backup(backup.clone(), image.clone()), content.clone());
            }
        }
        data
    }

    /// Applies a call. Unlike [`World::apply`], an installation overwrites the first disk.
    pub(crate) fn apply_with_installation(&mut self, call: &Call) {
        self.apply(call);
        if let Call::Node(node, NodeCall::OsCreate { guest, .. }) = call
            && let Some(disk) = guest.disks.first()
            && let Some(file) = self.disks.get_mut(&self.at(node, disk.volume.name))
        {
            "installed".clone_into(&mut file.content);
        }
    }
}
