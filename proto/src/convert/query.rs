//! Converts the configuration for queries and node daemons. Fields that exist only in the master's memory (states, ages,
//! epochs) are left empty for the master to fill in.

use muster_core::{
    devices::{Device, Slot},
    disk_template::DiskTemplate,
    model::{Client, Cluster, Disk, Export, Instance, InstancesByNode, Nic, Node},
    params::{HvParams, Layer, MachineLayout, NicParams, Overrides, ParamValue, Params, resolve, settings},
    placement::{committed, reserved_memory},
    spec::{GuestSpec, PendingChange},
};

use super::{backup, cloud_init, fields, params};
use crate::v1;

fn names<'a>(instances: impl Iterator<Item = &'a Instance>) -> Vec<String> {
    instances.map(|instance| instance.name.to_string()).collect()
}

/// The cluster's own part of an answer.
pub fn cluster_info(cluster: &Cluster) -> v1::ClusterInfo {
    fn inherited<T: Params>(defaults: &Overrides<T>) -> Vec<v1::Parameter> {
        params::to_wire(&settings(&[(Layer::Cluster, defaults)]))
    }
    let defaults = &cluster.defaults;
    let os_defaults = defaults.os.iter().map(|(os, own)| v1::OsDefaults {
        os: os.to_string(),
        hv_params: params::map(own.hv.iter()),
        os_params: params::map(own.params.iter()),
        os_params_private: own.private.iter().map(|(name, _)| name.to_owned()).collect(),
    });
    v1::ClusterInfo {
        volume_group: cluster
            .pools
            .default_for(DiskTemplate::Plain)
            .and_then(|pool| pool.param("vg"))
            .map(str::to_owned),
        disk_templates: cluster.pools.templates().map(|template| template.ganeti_name().to_owned()).collect(),
        name: cluster.name.to_string(),
        uuid: cluster.uuid.to_string(),
        master: cluster.master.to_string(),
        serial: cluster.serial,
        hooks: Some(cluster.hooks.clone().into()),
        nodes: u32::try_from(cluster.nodes.len()).unwrap_or(u32::MAX),
        instances: u32::try_from(cluster.instances.len()).unwrap_or(u32::MAX),
        tags: cluster.tags.to_texts(),
        groups: u32::try_from(cluster.groups.len()).unwrap_or(u32::MAX),
        networks: u32::try_from(cluster.networks.len()).unwrap_or(u32::MAX),
        clients: cluster.clients.values().map(|it| client_info(cluster, it)).collect(),
        hypervisor: cluster.hypervisor.as_str().to_owned(),
        accel: resolve::<HvParams>(&[&defaults.hv]).accelerator().show(),
        nic: resolve::<NicParams>(&[&defaults.nic]).short_form(),
        hv_params: inherited(&defaults.hv),
        be_params: inherited(&defaults.be),
        nic_params: inherited(&defaults.nic),
        disk_params: inherited(&defaults.disk),
        upkeep: inherited(&defaults.upkeep),
        os_defaults: os_defaults.collect(),
        ipolicy: defaults.ipolicy.to_pairs().into_iter().collect(),
        ganeti_compat: cluster.ganeti_compat,
        ganeti_move: cluster.transition.as_ref().map(|it| {
            format!("{}: {} of {} instances left", it.name, cluster.in_ganeti().count(), it.instances.len())
        }),
        allowed_paths: fields::all_texts(cluster.allowed.directories.iter().cloned()),
        ssh_keys: fields::all_texts(defaults.ssh_keys.iter().cloned()),
        fence_command: cluster.fence_command.clone(),
        copy_bandwidth: defaults.copy_bandwidth.map_or(0, Into::into),
        resume_limit_ms: cluster.resume_limit_ms,
        master_netdev: cluster.master_address.as_ref().map(|address| address.netdev.clone()),
        master_ip: cluster.master_address.as_ref().map(|address| address.ip.to_string()),
        allowed_commands: fields::all_texts(cluster.allowed.commands.iter().cloned()),
        allowed_files: fields::all_texts(cluster.allowed.files.iter().cloned()),
        ..v1::ClusterInfo::default()
    }
}

pub fn client_info(cluster: &Cluster, client: &Client) -> v1::ClientInfo {
    v1::ClientInfo {
        name: client.name.to_string(),
        role: client.role.as_str().to_owned(),
        fingerprint: client.fingerprint.clone(),
        created_ms: client.created_ms,
        gateway: client.is_gateway,
        project: client.project.map(|it| cluster.project_name(it).to_owned()),
    }
}

/// A node, without its state.
pub fn node_info(cluster: &Cluster, index: &InstancesByNode<'_>, node: &Node) -> v1::NodeInfo {
    let own = || index.on(&node.name).iter().copied();
    let primaries = Vec::from_iter(own().filter(|it| it.primary == node.name));
    let secondaries =
        Vec::from_iter(own().filter(|it| it.replicas().any(|replica| replica.node == node.name)));
    v1::NodeInfo {
        incompatible: false,
        copy: None,
        name: node.name.to_string(),
        uuid: node.uuid.to_string(),
        primary_ip: node.primary_ip.to_string(),
        secondary_ip: node.secondary_ip.to_string(),
        port: u32::from(node.port),
        offline: node.offline,
        drained: node.drained,
        master_candidate: node.master_candidate,
        group: cluster.group_of(&node.name).map(|group| group.name.to_string()).unwrap_or_default(),
        tags: node.tags.to_texts(),
        master: node.name == cluster.master,
        primary_instances: names(primaries.iter().copied()),
        secondary_instances: names(secondaries.iter().copied()),
        state: None,
        state_age_ms: None,
        not_reached: None,
        fingerprints: node.fingerprints.clone(),
        blocked_by: None,
        host: None,
        host_age_ms: None,
        hook_backlog: 0,
        hook_backlog_dropped: 0,
        committed: Some(committed(cluster, &node.name, primaries.iter().chain(&secondaries).copied()).into()),
        commit_limit: None,
        main_pool: None,
        load: None,
        starvation: Vec::new(),
        reserved_memory_mib: reserved_memory(cluster, secondaries.iter().copied()),
        mode: node.mode().map(|mode| mode.as_str().to_owned()).unwrap_or_default(),
    }
}

fn disk_info(cluster: &Cluster, instance: &Instance, index: usize, disk: &Disk) -> v1::DiskInfo {
    let mirror = |mirror: &muster_core::model::Mirror| v1::MirrorInfo {
        disk_id: mirror.id,
        volume: mirror.volume.id().to_string(),
        node: mirror.node.to_string(),
        uuid: mirror.volume.name.to_string(),
        state: mirror.state.as_str().to_owned(),
        mirror: v1::MirrorStatus::Unspecified.into(),
        percent: None,
        done_bytes: 0,
        total_bytes: 0,
        write_guard: instance.guard_of(mirror).is_some(),
    };
    let layout = cluster
        .defaults
        .hv_layers(instance)
        .into_iter()
        .rev()
        .find_map(|(_, hv)| MachineLayout::parse(hv.get("machine_layout")?));
    let has_serial = !layout.is_some_and(MachineLayout::is_ganeti);
    v1::DiskInfo {
        name: disk.label(index),
        uuid: disk.volume.name.to_string(),
        size_mib: disk.size_mib,
        mirrors: disk.mirrors.iter().map(mirror).collect(),
        id: disk.id.to_string(),
        given_name: disk.name.as_ref().map(ToString::to_string),
        pool: disk.volume.pool.to_string(),
        volume: disk.volume.id().to_string(),
        template: instance.template_of(disk).as_str().to_owned(),
        adopted: disk.is_adopted(),
        serial: if has_serial { disk.serial() } else { String::new() },
        slot: disk.slot.to_string(),
        params: params::sparse(&[(Layer::Cluster, &cluster.defaults.disk), (Layer::Instance, &disk.params)]),
    }
}

fn store_info(cluster: &Cluster, instance: &Instance, slot: Slot) -> Option<v1::DiskInfo> {
    let (index, store) = instance.disks.iter().enumerate().find(|(_, disk)| disk.slot == slot)?;
    Some(disk_info(cluster, instance, index, store))
}

fn nic_info(cluster: &Cluster, instance: &Instance, nic: &Nic) -> v1::NicInfo {
    let (layer, own) = cluster.connected_layer(instance, nic);
    v1::NicInfo {
        uuid: nic.id.to_string(),
        name: nic.name.as_ref().map(ToString::to_string),
        mac: nic.mac.to_string(),
        ip: nic.ip.map(|ip| ip.to_string()),
        network: cluster.network_of(nic).map(|network| network.name.to_string()),
        network_uuid: nic.network.map(|uuid| uuid.to_string()),
        params: params::sparse(&[
            (Layer::Cluster, &cluster.defaults.nic),
            (layer, &own),
            (Layer::Instance, &nic.params.spoof_filter_only()),
        ]),
        slot: nic.slot.to_string(),
    }
}

/// Returns the configured fields of an instance that `SummarizeInstances` has.
pub fn instance_summary(cluster: &Cluster, instance: &Instance) -> v1::InstanceInfo {
    let be = cluster.be_of(instance);
    let disk = |disk: &Disk| v1::DiskInfo { size_mib: disk.size_mib, ..v1::DiskInfo::default() };
    let nic = |nic: &Nic| v1::NicInfo { ip: nic.ip.map(|ip| ip.to_string()), ..v1::NicInfo::default() };
    v1::InstanceInfo {
        name: instance.name.to_string(),
        project: cluster.project_name(instance.project).to_owned(),
        uuid: instance.uuid.to_string(),
        primary: instance.primary.to_string(),
        secondaries: instance.secondaries().into_iter().map(Into::into).collect(),
        disk_template: instance.template_name(DiskTemplate::as_str).to_owned(),
        memory_mib: be.memory_mib(),
        vcpus: be.vcpus.0,
        tags: instance.tags.to_texts(),
        os: instance.os.to_string(),
        admin_up: instance.up,
        admin_offline: instance.offline,
        disks: instance.data_disks().iter().map(disk).collect(),
        nics: instance.nics.iter().map(nic).collect(),
        standby: instance.standby.as_deref().map(super::standby::state_info),
        uploaded_ms: cluster.offsite.uploaded_ms(instance.uuid),
        proven_ms: cluster.offsite.proof(instance.uuid).map(|it| it.at_ms),
        ..v1::InstanceInfo::default()
    }
}

/// An instance, without its status.
pub fn instance_info(cluster: &Cluster, instance: &Instance) -> v1::InstanceInfo {
    let (be, defaults) = (cluster.be_of(instance), &cluster.defaults);
    let mut be_params = params::sparse(&defaults.be_layers(instance));
    // The only derived value: it is capped at maxmem.
    if let Some(minmem) = be_params.iter_mut().find(|parameter| parameter.name == "minmem") {
        minmem.value = be.minmem.show();
    }
    let nics: Vec<v1::NicInfo> = instance.nics.iter().map(|nic| nic_info(cluster, instance, nic)).collect();
    let (_, private) = defaults.os_params(&instance.os, &instance.params);
    let mut os_params = params::sparse(&defaults.os_layers(instance));
    os_params.retain(|parameter| private.get(&parameter.name).is_none());
    v1::InstanceInfo {
        disks_active: instance.disks_active,
        notes: instance.notes.as_str().to_owned(),

        ganeti_way_back: cluster.tracked(instance.uuid).map(|it| {
            it.way_back(instance).map_or_else(|why| format!("closed: {why}"), |_| "open".to_owned())
        }),
        snapshots: instance.snapshots.iter().map(|it| backup::snapshot_info(it)).collect(),
        ip: nics.first().and_then(|nic| nic.ip.clone()),
        mac: nics.first().map(|nic| nic.mac.clone()).unwrap_or_default(),
        network: nics.first().and_then(|nic| nic.network.clone()),
        disks: instance
            .data_disks()
            .iter()
            .enumerate()
            .map(|(index, disk)| disk_info(cluster, instance, index, disk))
            .collect(),
        nics,
        hv_params: params::sparse(&defaults.hv_layers(instance)),
        be_params,
        os_params,
        os_params_private: private.iter().map(|(name, _)| name.to_owned()).collect(),
        cloud_init: instance.cloud_init.as_deref().map(cloud_init::info),
        firmware_store: store_info(cluster, instance, Slot::Firmware),
        tpm_store: store_info(cluster, instance, Slot::Tpm),
        hypervisor: cluster.hypervisor.as_str().to_owned(),
        created_ms: instance.created_ms,
        modified_ms: instance.modified_ms,
        serial: instance.serial,
        ..instance_summary(cluster, instance)
    }
}

/// Describes a running guest, with its differences from the guest that the next start would create.
pub fn running_guest(cluster: &Cluster, instance: &Instance, running: GuestSpec) -> v1::RunningGuest {
    let next = GuestSpec::of(cluster, instance);
    // Most guests have no pending changes, and comparing types is much cheaper than comparing texts.
    let is_same = (&running.be, &running.hv, &running.disks, &running.nics)
        == (&next.be, &next.hv, &next.disks, &next.nics)
        && match (&running.cloud_init, &next.cloud_init) {
            (Some(running), Some(next)) => running.id == next.id && !running.has_other_keys(next),
            (running, next) => running == next,
        };
    let pending = if is_same { Vec::new() } else { running.pending(&next) };
    let change =
        |PendingChange { field, running, configured }| v1::PendingChange { field, running, configured };
    v1::RunningGuest {
        memory_mib: running.be.memory_mib(),
        vcpus: running.be.vcpus.0,
        reaches_node: running.reaches_node(),
        machine: running.machine.map(Into::into),
        hv_params: params::map(running.once.hv.iter()),
        be_params: params::map(running.once.be.iter()),
        pending: pending.into_iter().map(change).collect(),
        ..v1::RunningGuest::default()
    }
}

pub fn export_info(export: &Export) -> v1::ExportInfo {
    v1::ExportInfo {
        uuid: export.uuid.to_string(),
        instance: export.instance.to_string(),
        node: export.node.to_string(),
        path: export.path.clone(),
        created_ms: export.created_ms,
        size_mib: export.disks.iter().fold(0, |sum, disk| sum.saturating_add(disk.size_mib)),
        did_shutdown: export.did_shutdown,
        generation: backup::generation_info(export),
        owner_uuid: export.owner.map(|uuid| uuid.to_string()),
        owner: None,
        missing: export.is_missing,
        sequence: export.sequence.unwrap_or(export.created_ms),
        state: export.state().as_str().to_owned(),
        consistency: export.consistency().as_str().to_owned(),
        project: Default::default(),
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn nodes_name_their_instances() {
        let cluster = examples::cluster();
        let nodes: Vec<v1::NodeInfo> = cluster
            .nodes
            .values()
            .map(|node| node_info(&cluster, &InstancesByNode::new(&cluster), node))
            .collect();
        let found: Vec<(bool, String, String)> = nodes
            .iter()
            .map(|node| (node.master, node.primary_instances.join(" "), node.secondary_instances.join(" ")))
            .collect();
        let expected = [(true, "db1 null1 web1", ""), (false, "mail1", ""), (false, "", "db1 mail1")];
        assert_eq!(found, expected.map(|(master, p, s)| (master, p.to_owned(), s.to_owned())));
    }

    #[test]
    fn the_reserve_is_what_the_largest_peer_has_committed() {
        let mut cluster = examples::cluster();
        cluster.hypervisor = muster_core::hypervisor::HypervisorKind::Qemu;
        cluster.instances.update(|it| {
            let memory = if it.name.as_str() == "mail1" { "900" } else { "100" };
            it.params.be = Overrides::from_pairs([("maxmem", memory)]).unwrap();
        });
        let nodes = Vec::from_iter(
            cluster.nodes.values().map(|node| node_info(&cluster, &InstancesByNode::new(&cluster), node)),
        );
        assert_eq!(nodes[2].reserved_memory_mib, nodes[1].committed.unwrap().memory_mib);
        assert!(nodes[2].reserved_memory_mib > 900, "QEMU's overhead counts");
    }

    #[test]
    fn instances_show_their_disk_ids() {
        let cluster = examples::cluster();
        let mail = cluster.instances.values().find(|instance| instance.name.as_str() == "mail1").unwrap();
        let info = instance_info(&cluster, mail);
        let ids: Vec<(&str, u32, &str)> = info
            .disks
            .iter()
            .flat_map(|disk| disk.mirrors.iter().map(|m| (disk.name.as_str(), m.disk_id, m.state.as_str())))
            .collect();
        assert_eq!(ids, [("sda", 1, "stale"), ("sdb", 2, "stale")]);
        assert_eq!((info.secondaries, info.admin_up), (vec!["node3".to_owned()], true));
    }

    #[test]
    fn instances_list_only_the_parameters_that_a_layer_sets() {
        let mut cluster = examples::cluster();
        cluster.defaults.be = Overrides::from_pairs([("vcpus", "4"), ("minmem", "1024")]).unwrap();
        let mut web =
            cluster.instances.get(&muster_core::names::InstanceName::parse("web1").unwrap()).unwrap().clone();
        web.params.be = Overrides::from_pairs([("maxmem", "256")]).unwrap();
        let info = instance_info(&cluster, &web);
        let shown = info.be_params.iter().map(|it| format!("{}={} {}", it.name, it.value, it.source));
        assert_eq!(
            shown.collect::<Vec<_>>(),
            ["maxmem=256 instance", "minmem=256 cluster", "vcpus=4 cluster"]
        );
        assert_eq!((info.memory_mib, info.vcpus, &info.mac), (256, 4, &info.nics[0].mac));
        web.nics.clear();
        let info = instance_info(&cluster, &web);
        assert_eq!((info.mac.as_str(), info.ip, info.network), ("", None, None));
        assert_eq!(cluster_info(&cluster).hv_params.len(), HvParams::TABLE.len());
    }

    #[test]
    fn a_running_guest_shows_its_pending_changes() {
        let cluster = examples::cluster();
        let mut web =
            cluster.instances.get(&muster_core::names::InstanceName::parse("web1").unwrap()).unwrap().clone();
        let running = GuestSpec::of(&cluster, &web);
        assert_eq!(running_guest(&cluster, &web, running.clone()).pending, []);
        web.params.be = web.params.be.under(&Overrides::from_pairs([("vcpus", "9")]).unwrap());
        let shown = running_guest(&cluster, &web, running.clone());
        assert_eq!(shown.vcpus, running.be.vcpus.0);
        let pending: Vec<_> =
            shown.pending.iter().map(|it| (it.field.as_str(), it.configured.as_str())).collect();
        assert_eq!(pending, [("be/vcpus", "9")]);
    }

    #[test]
    fn an_exports_size_is_that_of_all_its_disks() {
        let cluster = examples::cluster();
        let export = cluster.exports.values().next().unwrap();
        assert_eq!(export_info(export).size_mib, 192);
        assert_eq!(cluster_info(&cluster).clients[0].role, "reader");
    }
}
