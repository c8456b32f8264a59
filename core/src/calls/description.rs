//! The properties of a node call that code other than its executor needs.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    spec::GuestSpec,
    storage::{PoolName, VolumeRef},
};

/// The effect of a call on a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuestEffect {
    /// Makes it run. A stopping node refuses the call.
    Start,
    /// Ends it. A host shutdown lets the call finish, because a guest that it stops must stay down.
    Stop,
    /// Changes its devices, mirrors or run state. A host shutdown cancels the call unless it ends quickly.
    Change,
    /// Copies its disks; any lasting change is up to a later call. A host shutdown cancels it at once.
    Copy,
}

/// The properties of a node call.
#[derive(Debug, Clone, Default)]
pub struct Description<'a> {
    /// A few words for logs and progress.
    pub text: String,
    /// The volume, export or guest that the call is about; the first if there are several.
    pub object: Option<Uuid>,
    /// The volumes that it describes. It names others only by UUID, because the node has them attached.
    pub volumes: Vec<VolumeRef>,
    /// A pool that it uses without a volume.
    pub(super) pool: Option<&'a PoolName>,
    /// The instance whose guest it affects, and how.
    pub guest: Option<(Uuid, GuestEffect)>,
    /// The specification that it carries.
    pub spec: Option<&'a GuestSpec>,
    /// Whether, as a cleanup, it deletes or overwrites a volume or a backup.
    pub destroys_data: bool,
    /// Whether its duration depends on the size of a disk. A cancel then interrupts it, instead of waiting for it.
    pub is_copy: bool,
    /// Whether it reports progress only while it waits, and then says for what.
    pub explains_waits: bool,
    /// Whether it leaves a running guest paused until a later call that `resumes`.
    pub pauses: bool,
    pub resumes: bool,
}

impl<'a> Description<'a> {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Description { text: text.into(), ..Description::default() }
    }

    pub(super) fn about(self, object: impl Into<Option<Uuid>>) -> Self {
        Description { object: object.into(), ..self }
    }

    /// Sets the volumes, and makes the first the object.
    pub(super) fn about_volumes<'v>(self, volumes: impl IntoIterator<Item = &'v VolumeRef>) -> Self {
        let this = self.using(volumes);
        Description { object: this.volumes.first().map(|volume| volume.name), ..this }
    }

    /// Sets the specification and its volumes, and makes its guest the object.
    pub(super) fn about_spec(self, spec: &'a GuestSpec) -> Self {
        let volumes = spec.disks.iter().map(|disk| &disk.volume);
        Description { spec: Some(spec), ..self.about(spec.uuid).using(volumes) }
    }

    pub(super) fn using<'v>(self, volumes: impl IntoIterator<Item = &'v VolumeRef>) -> Self {
        Description { volumes: volumes.into_iter().cloned().collect(), ..self }
    }

    /// Sets the effect on a guest, which becomes the object unless there is one.
    pub(super) fn affects(self, instance: Uuid, effect: GuestEffect) -> Self {
        Description { object: self.object.or(Some(instance)), guest: Some((instance, effect)), ..self }
    }

    pub(super) fn copying(self, is_copy: bool) -> Self {
        Description { is_copy, ..self }
    }

    pub(super) fn destructive(self) -> Self {
        Description { destroys_data: true, ..self }
    }

    /// Lists the pools whose definitions the node needs for the call.
    pub fn pools(&self) -> BTreeSet<PoolName> {
        self.volumes.iter().map(|volume| &volume.pool).chain(self.pool).cloned().collect()
    }

    /// Whether the node's last report of its guests and mirrors is outdated after the call.
    pub fn changes_guest(&self) -> bool {
        self.guest.is_some_and(|(_, effect)| effect != GuestEffect::Copy)
    }
}
