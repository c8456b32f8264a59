//! Builds the instance, and the running guest, that an instance of Ganeti becomes.

use std::{collections::BTreeSet, sync::Arc};

use uuid::Uuid;

use super::common;
use crate::{
    calls::GanetiVolume,
    devices::Slot,
    disk_template::DiskTemplate,
    ganeti::{AdminState, SourceDisk, SourceGuest, SourceInstance, SourceNic, SourceVolume},
    model::{Cluster, CopyState, Disk, Instance, InstanceParams, Layers, Leftover, Nic, Origin},
    ops::{
        CheckInput, Refusal,
        common::{addresses, allocation, plan_parts, volumes},
    },
    params::{NicParams, Overrides, ParamSet, ParamValue, Params, resolve},
    spec::{GuestSpec, Layout, NicSpec, Placement},
    storage::{VolumeId, VolumeInfo, VolumeRef},
    tags::Tags,
};

/// Builds the instance, which is down, and records where its volumes came from.
pub(super) fn instance(
    given: CheckInput<'_>,
    source: &SourceInstance,
) -> Result<(Instance, Origin), Refusal> {
    let (cluster, slots) = (given.cluster, source.slots());
    let mut instance = Instance {
        uuid: source.record.uuid,
        name: source.record.name.clone(),
        primary: source.primary.clone(),
        template: if source.secondary().is_some() { DiskTemplate::Mirror } else { DiskTemplate::Diskless },
        disks: Vec::new(),
        nics: Vec::new(),
        params: InstanceParams::default(),
        tags: Tags::default().with(&source.tags).map_err(|why| Refusal::other(why.to_string()))?,
        os: source.os.clone(),
        os_is_image: false,
        cloud_init: None,
        up: false,
        offline: source.state == AdminState::Offline,
        disks_active: false,
        had_unclean_stop: false,
        standby: None,
        created_ms: source.created_ms.min(given.context.now_ms),
        modified_ms: given.context.now_ms,
        serial: 1,
        next_mirror_id: plan_parts::MIRROR_ID_FIRST,
        generation: 0,
        recovered_ms: Vec::new(),
        notes: Default::default(),
        snapshots: Vec::new(),
        project: Default::default(),
    };
    let (inherited, os) = (cluster.os_params_of(&instance), &source.params.os);
    instance.params = InstanceParams {
        hv: own(&source.params.hv, &cluster.defaults.hv_layers(&instance), &source.explicit),
        be: own(&source.params.be, &cluster.defaults.be_layers(&instance), &source.explicit),
        os: os.without(|name| !source.explicit.contains(name) && inherited.get(name) == os.get(name)),
        os_private: Overrides::default(),
    };
    let mut origin = Origin { primary: source.primary.clone(), volumes: Vec::new(), leftovers: Vec::new() };
    for disk in &source.disks {
        add_disk(given, &mut instance, &mut origin, disk, Slot::Port(slots[&disk.id]))?;
    }
    instance.derive_template();
    for (index, nic) in source.nics.iter().enumerate() {
        add_nic(cluster, &mut instance, nic, Slot::Port(slots[&nic.id]))
            .map_err(|why| why.reworded(format!("NIC {index}: {why}")))?;
    }
    Ok((instance, origin))
}

/// Returns the values that were explicit in Ganeti, and those that would not be inherited.
fn own<T: Params>(
    effective: &Overrides<T>,
    layers: &Layers<'_, T>,
    explicit: &BTreeSet<String>,
) -> Overrides<T> {
    let inherited = |name: &str| {
        layers.iter().rev().find_map(|(_, layer)| layer.get(name)).or(T::def(name).map(|def| def.default))
    };
    effective.without(|name| !explicit.contains(name) && inherited(name) == effective.get(name))
}

fn add_disk(
    given: CheckInput<'_>,
    instance: &mut Instance,
    origin: &mut Origin,
    disk: &SourceDisk,
    slot: Slot,
) -> Result<(), Refusal> {
    let (cluster, index, owner) = (given.cluster, instance.disks.len(), instance.name.clone());
    let uuid = |part: usize| plan_parts::fresh_uuid(given, plan_parts::FILES + 5 * index + part);
    let adopt = |source: &SourceVolume, name: Uuid| {
        let missing = || {
            Refusal::not_found(format!(
                "no storage pool has {}={}: gnt import ganeti cluster adds one",
                source.pool.key(),
                source.pool.place
            ))
        };
        let pool = common::pool_of(&cluster.pools, &source.pool, source.path.as_ref()).ok_or_else(missing)?;
        let id = if source.path.is_some() {
            VolumeId::generate(pool.kind, cluster.uuid, name, index)
        } else {
            source.id.clone()
        };
        let info = VolumeInfo {
            kind: pool.kind,
            id,
            size_mib: disk.size_mib,
            adopted: true,
            origin: owner.clone(),
            serial: disk.id,
            label: disk.label.clone(),
            params: source.params.clone(),
        };
        Ok::<_, Refusal>(VolumeRef { pool: pool.name.clone(), name, info: Some(Arc::new(info)) })
    };
    let (volume, mut mirrors) = (adopt(&disk.volume, uuid(0))?, Vec::new());
    volumes::check_unused(cluster, instance, &volume)?;
    if let Some(drbd) = &disk.drbd {
        // DRBD's copy is left alone: it is the only other one until the replica is in sync.
        mirrors.push(plan_parts::new_mirror(
            instance,
            &drbd.secondary,
            volume.sibling(cluster.uuid, uuid(1), index),
            CopyState::Inconsistent,
        ));
        for (part, (node, source)) in (2..).zip([
            (&instance.primary, &drbd.metadata),
            (&drbd.secondary, &drbd.metadata),
            (&drbd.secondary, &disk.volume),
        ]) {
            origin.leftovers.push(Leftover { node: node.clone(), volume: adopt(source, uuid(part))? });
        }
    }
    origin.volumes.push(GanetiVolume {
        volume: volume.clone(),
        link: disk.volume.path.clone(),
        drbd_minor: disk.drbd.as_ref().map(|it| it.minor),
    });
    instance.disks.push(Disk {
        origin: None,
        was_recreated: false,
        id: disk.id,
        name: disk.name.clone(),
        slot,
        volume,
        size_mib: disk.size_mib,
        params: Overrides::default(),
        mirrors,
    });
    Ok(())
}

fn add_nic(
    cluster: &Cluster,
    instance: &mut Instance,
    source: &SourceNic,
    slot: Slot,
) -> Result<(), Refusal> {
    let network = source.network.as_ref().map(|name| allocation::network(cluster, name)).transpose();
    let network = network
        .map_err(|why| why.reworded(format!("{why}: gnt import ganeti cluster adds Ganeti's networks")))?;
    source.ip.iter().try_for_each(|ip| addresses::instance_address_free(cluster, *ip, instance))?;
    let SourceNic { id, name, mac, ip, params, network: _ } = source.clone();
    let params = if network.is_some() { Overrides::default() } else { params };
    let nic = Nic { id, name, slot, mac, ip, network: network.map(|it| it.uuid), params };
    network.iter().try_for_each(|network| allocation::reaches(cluster, network, &instance.primary))?;
    let connection =
        |it: NicParams| format!("mode={},link={},vlan={}", it.mode.as_str(), it.link_text(), it.vlan.show());
    let wanted = connection(resolve(&[&source.params]));
    let actual =
        NicSpec::of(cluster, instance, &nic).map_or("mode=none".to_owned(), |it| connection(it.params));
    if actual != wanted {
        return Err(Refusal::invalid(format!(
            "it has {wanted} in Ganeti, but would get {actual}: correct the network's connection, or the cluster's NIC mode with gnt cluster modify -N"
        )));
    }
    instance.nics.push(nic);
    Ok(())
}

/// Describes the guest as Ganeti started it. Its differences from the configuration become pending changes.
pub(super) fn running(cluster: &Cluster, instance: &Instance, guest: &SourceGuest) -> GuestSpec {
    let mut started = instance.clone();
    // The guest cannot tell how its disks are opened.
    started.params.hv =
        instance.params.hv.under(&guest.hv.without(|name| ["disk_cache", "disk_aio"].contains(&name)));
    started.params.be = instance.params.be.under(&guest.be);
    let (mut spec, mut layout) = (GuestSpec::of(cluster, &started), Layout::default());
    for (id, rank) in
        spec.disks.iter().map(|it| it.id).zip(0_u8..).chain(spec.nics.iter().map(|it| it.id).zip(0..))
    {
        let unit = guest.scsi_ids.get(&id).copied().unwrap_or(rank);
        layout.devices.insert(id, Placement { boot_rank: rank.into(), unit, ..Placement::default() });
    }
    spec.layout = Some(Box::new(layout));
    spec
}
