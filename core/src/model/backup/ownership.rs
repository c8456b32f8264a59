//! Decides which backups belong to an instance. Names are reused, so retention, chains and schedules go by UUID.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::sort_by_age;
use crate::{
    model::{Cluster, Export, Instance},
    names::{InstanceName, NodeName},
};

/// A change of an export's record that needs no lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExportChange {
    /// Applies only while the owner is `from`, so the first of two concurrent restores inherits the backups.
    Owner {
        from: Option<Uuid>,
        to: Uuid,
    },
    Missing(bool),
    Damaged(bool),
    Project(Uuid),
    Uploaded,
    /// Its upload was denied or canceled, and is not tried again.
    UploadWithdrawn,
}

impl Export {
    /// Whether it is a backup of this instance. One with an unknown owner belongs to none, so nothing prunes it.
    pub fn belongs_to(&self, instance: &Instance) -> bool {
        self.owner == Some(instance.uuid)
    }

    pub(crate) fn change(&mut self, change: ExportChange) {
        match change {
            ExportChange::Owner { from, to } if self.owner == from => self.owner = Some(to),
            ExportChange::Owner { .. } => {}
            ExportChange::Project(project) => self.project = Some(project),
            ExportChange::Uploaded | ExportChange::UploadWithdrawn => {
                self.generation
                    .iter_mut()
                    .for_each(|it| (it.pending_upload, it.upload_requester) = (None, None));
            }
            ExportChange::Damaged(is_damaged) => self.is_damaged = is_damaged,
            ExportChange::Missing(is_missing) => self.is_missing = is_missing,
        }
    }
}

impl Cluster {
    fn exports_on(&self, node: &NodeName, is_wanted: impl Fn(&Export) -> bool) -> Vec<&Export> {
        let mut found = Vec::from_iter(self.exports.values().filter(|it| it.node == *node && is_wanted(it)));
        sort_by_age(&mut found);
        found
    }

    /// Lists an instance's own exports on a node, from the oldest.
    pub fn exports_of(&self, instance: &Instance, node: &NodeName) -> Vec<&Export> {
        self.exports_on(node, |export| export.belongs_to(instance))
    }

    /// Lists the exports on a node that a user can mean by a name, from the oldest: those that were made under it, and
    /// those of the instance that has it now.
    pub fn exports_named(&self, name: &str, node: &NodeName) -> Vec<&Export> {
        let instance = InstanceName::parse(name).ok().and_then(|name| self.instances.get(&name));
        self.exports_on(node, |export| {
            export.instance.as_str() == name || instance.is_some_and(|it| export.belongs_to(it))
        })
    }

    /// Returns the instance to which an export belongs, unless that is unknown or was removed.
    pub fn owner_of(&self, export: &Export) -> Option<&Instance> {
        // Most have kept their name.
        let namesake = self.instances.get(&export.instance).into_iter();
        namesake.chain(self.instances.values()).find(|instance| export.belongs_to(instance))
    }
}
