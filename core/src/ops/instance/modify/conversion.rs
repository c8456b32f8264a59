//! Changes the storage of an instance's disks on its primary node: moves them to other pools, and adds or removes their
//! replicas.
//!
//! A running guest is paused once its new volumes are in sync, and resumed after the commit. The old and the new volumes
//! are therefore identical when the configuration changes, whichever process dies.

use crate::{
    calls::{DiskMove, VolumeCall},
    devices::{DeviceChange, DiskSettings},
    disk_template::DiskTemplate,
    model::{Cluster, CopyState, Instance},
    ops::{
        InstanceModify, Plan, Refusal,
        common::{lookup, mirroring, plan_parts, volumes},
        instance::parts::draft::Draft,
        mirror,
    },
    storage::VolumeRequest,
};

/// Whether a modification changes the storage of existing disks.
pub(crate) fn is_requested(op: &InstanceModify) -> bool {
    let moves = |change: &DeviceChange<DiskSettings>| matches!(change, DeviceChange::Modify { settings, .. } if settings.volume.selects_pool());
    op.template.is_some() || op.pool.is_some() || op.disks.iter().any(moves)
}

/// Checks `-t`, `-n` and `--pool` of a modification.
pub(crate) fn check(op: &InstanceModify, cluster: &Cluster, before: &Instance) -> Result<(), Refusal> {
    let (name, to_mirror) = (&before.name, op.template.is_some_and(DiskTemplate::has_copies));
    if op.secondary.is_some() && !to_mirror {
        return Err(Refusal::invalid(
            "only a conversion to the disk template mirror takes a secondary node".to_owned(),
        ));
    }
    if !is_requested(op) {
        return Ok(());
    }
    let (from, to) = (before.template.as_str(), op.template.unwrap_or(before.template));
    if op.template == Some(before.template)
        && (to_mirror || (op.pool.is_none() && before.template_name(DiskTemplate::as_str) == from))
    {
        return Err(Refusal::wrong_state(format!("instance {name} already has the disk template {from}")));
    }
    if !before.template.has_disks() || !to.has_disks() {
        return Err(Refusal::invalid(format!(
            "conversion from the disk template {from} to {} is not supported: both must have disks",
            to.as_str()
        )));
    }
    if op.disks.iter().any(|change| !matches!(change, DeviceChange::Modify { .. })) {
        return Err(Refusal::invalid(
            "convert or move disks, and add or remove disks, in separate commands".to_owned(),
        ));
    }
    if to_mirror && op.secondary.is_none() {
        return Err(Refusal::invalid(
            "the disk template mirror needs a secondary node: specify one with -n NODE".to_owned(),
        ));
    }
    op.secondary.iter().try_for_each(|node| mirror::add::check_node(cluster, before, node))?;
    // Without its primary, the replicas that a conversion removes may be all that is left.
    plan_parts::instance_reachable(cluster, name).map(drop)
}

impl Draft<'_> {
    /// Refuses the template `mirror` for an instance that has no local disk.
    pub(crate) fn check_mirrorable(&self) -> Result<(), Refusal> {
        let disks = &self.instance.disks;
        match disks
            .first()
            .filter(|_| self.instance.template.has_copies() && !disks.iter().any(|disk| disk.is_local()))
        {
            Some(disk) => Err(Refusal::invalid(format!(
                "the disk template mirror needs a local pool, but pool {} is shared",
                disk.volume.pool
            ))),
            None => Ok(()),
        }
    }

    /// Returns the storage that a modification requests for the disk at an index, if it may have to move.
    fn destination(&self, op: &InstanceModify, index: usize) -> Option<VolumeRequest> {
        let (data, disk) = (self.instance.data_disks(), &self.instance.disks[index]);
        if disk.slot.is_store() {
            // A store does not stay behind alone.
            return data
                .iter()
                .all(|it| it.volume.pool != disk.volume.pool)
                .then(|| VolumeRequest::beside(&data[0].volume));
        }
        let own = op
            .disks
            .iter()
            .map(DeviceChange::parts)
            .filter(|(_, device, _)| device.find(data) == Some(index));
        let own = own
            .filter_map(|(_, _, settings)| Some(&settings?.volume))
            .rfind(|request| request.selects_pool());
        let leaves = op.template.is_some() && self.instance.template_of(disk) != self.instance.template;
        own.cloned()
            .or_else(|| (op.pool.is_some() || leaves).then(|| VolumeRequest::in_pool(op.pool.clone())))
    }

    /// Gives the disks their new volumes and replicas. `state` is that of a new replica of a disk that stays.
    pub(crate) fn convert(&mut self, op: &InstanceModify, state: CopyState) -> Result<(), Refusal> {
        let before = self.instance.clone();
        self.instance.template = op.template.unwrap_or(before.template);
        // In Ganeti, `-t plain` is the way to remove a mirror.
        if before.template.has_copies()
            && op.template == Some(DiskTemplate::Plain)
            && self.cluster.pools.iter().all(|it| it.kind.template != DiskTemplate::Plain)
        {
            self.warn(
                "there is no storage pool for the disk template plain, so the disks stay files".to_owned(),
            );
            self.instance.template = DiskTemplate::File;
        }
        for (index, old) in before.disks.iter().enumerate() {
            let (request, name) = (self.destination(op, index), self.fresh_uuid());
            let new = request
                .map(|it| volumes::allocate(self.cluster, &self.instance, index, &it, name))
                .transpose()?;
            let new = new.filter(|new| VolumeRequest::beside(new) != VolumeRequest::beside(&old.volume));
            // QEMU can mirror a moved disk only once the guest uses it.
            let is_late = new.is_some() && mirroring::follows_now(self.cluster, &before);
            if new.is_some() || op.template.is_some() {
                let disk = &mut self.instance.disks[index];
                (disk.volume, disk.mirrors) = (new.unwrap_or_else(|| old.volume.clone()), Vec::new());
                self.add_replica(index, if is_late { CopyState::Inconsistent } else { state });
            }
            if is_late && !self.instance.disks[index].mirrors.is_empty() {
                self.warn(format!("a moved disk has no usable replica until the master has synchronized it; to wait for that: gnt-instance sync-mirrors --wait {}", before.name));
            }
        }
        self.secondary.iter().try_for_each(|node| lookup::node_with_disks(self.cluster, node).map(drop))?;
        match op.template {
            Some(_) => self.check_mirrorable(),
            None if self.instance == before => {
                Err(Refusal::wrong_state("nothing to move: the disks are already in that pool".to_owned()))
            }
            None => Ok(()),
        }
    }
}

/// Creates and fills the volumes that the instance gains, and removes those that it loses.
pub(crate) fn plan(mut plan: Plan, cluster: &Cluster, before: &Instance, after: &Instance) -> Plan {
    let (node, moved, is_live) =
        (&before.primary, volumes::moved(before, after), mirroring::follows_now(cluster, before));
    let only_in = |one, other: &Instance| {
        mirroring::copies(one, |replica| other.replicas().all(|it| it.id != replica.id))
    };
    let (added, removed) = (only_in(after, before), only_in(before, after));
    for (_, new) in &moved {
        plan = volumes::plan_create(plan, node, &new.volume, new.size_mib);
    }
    if !before.up && !moved.is_empty() {
        // A guest may run although the instance is marked down.
        plan = plan_parts::plan_stop(plan, cluster, before, plan_parts::SHUTDOWN_TIMEOUT_MS);
    }
    for (old, new) in moved.iter().filter(|_| !is_live) {
        plan = plan.harmless(plan_parts::copy(
            (node, volumes::image(&old.volume)),
            (node, volumes::image(&new.volume)),
        ));
    }
    plan = mirroring::plan_added(plan, cluster, after, &added);
    if before.up && !moved.is_empty() {
        if let Some(release) = mirroring::release(&removed).filter(|_| is_live) {
            // The release comes first: from then on, the secondary does not vouch for the replicas in a failover.
            let is_online = lookup::node_online(cluster, &removed[0].mirror.node).is_ok();
            plan = is_online
                .then_some(release)
                .into_iter()
                .fold(plan, Plan::harmless)
                .harmless(mirroring::stop(before, &removed));
        }
        let volumes = moved.iter().map(|(old, new)| (old.volume.name, new.volume.clone())).collect();
        let disks = DiskMove { instance: before.uuid, volumes };
        let call = |action: fn(DiskMove) -> VolumeCall| volumes::call(node, action(disks.clone()));
        plan = plan
            .step(call(VolumeCall::MoveStart), call(VolumeCall::MoveAbort))
            .cleanup(call(VolumeCall::MoveCommit));
    }
    let old = moved.iter().map(|(old, _)| volumes::remove(node, &old.volume));
    old.fold(mirroring::plan_removed(plan, cluster, before, &removed), Plan::cleanup)
}
