//! Builds the specification of a guest, and the context of its OS definition, from the configuration.

use uuid::Uuid;

use super::{Cluster, Disk, Instance, Nic};
use crate::{
    calls::OsContext,
    cloud_init::{CloudInit, SshKey},
    devices::{PORTS_MAX, Slot},
    networks::Network,
    params::{Layer, NicMode, NicParams, Overrides, TagScope, resolve},
    spec::{DiskSpec, GuestSpec, NetworkSpec, NicSpec, SPARE_PORTS, StartParams},
};

impl DiskSpec {
    /// Describes a configured disk.
    pub fn of(cluster: &Cluster, disk: &Disk) -> Self {
        DiskSpec {
            id: disk.id,
            name: disk.name.clone(),
            slot: Some(disk.slot),
            serial: disk.serial(),
            volume: disk.volume.clone(),
            size_mib: disk.size_mib,
            params: resolve(&[&cluster.defaults.disk, &disk.params]),
        }
    }
}

impl Cluster {
    /// Returns the layer above the cluster's with which the node connects a NIC. It is [`Cluster::nic_layer`], except where
    /// releases before 0.2.0 put the cluster's mode before the network's: guests must not lose their connection in an
    /// upgrade. Those releases had no cloud-init, whose seed configures the network's address and so needs the network's link.
    pub fn connected_layer(&self, instance: &Instance, nic: &Nic) -> (Layer, Overrides<NicParams>) {
        let (layer, own) = self.nic_layer(instance, nic);
        if nic.network.is_none() {
            return (layer, own);
        }
        let mode = |layers: &[&Overrides<NicParams>]| resolve(layers).mode;
        let is_routed_by_hooks =
            mode(&[&self.defaults.nic, &own]) == NicMode::Routed && nic.slot.port().is_none();
        let is_unused = !mode(&[&self.defaults.nic]).has_tap() && instance.cloud_init.is_none();
        if !is_unused && !is_routed_by_hooks {
            return (layer, own);
        }
        // Otherwise a network would be a team's way to an unrestricted NIC in user mode.
        let restrict = (instance.project != crate::access::DEFAULT_PROJECT).then_some(("restrict", "true"));
        (
            layer,
            Overrides::from_pairs(restrict)
                .expect("it is a valid value")
                .under(&self.filter_layer(instance, nic)),
        )
    }
}

impl NicSpec {
    /// Describes a configured NIC; `None` if the guest does not get it.
    pub fn of(cluster: &Cluster, instance: &Instance, nic: &Nic) -> Option<Self> {
        let params: NicParams = resolve(&[&cluster.defaults.nic, &cluster.connected_layer(instance, nic).1]);
        let network_info = cluster.network_of(nic).map(|network| Box::new(NetworkSpec::of(network)));
        let Nic { id, name, slot, mac, ip, network, params: _ } = nic.clone();
        (params.mode != NicMode::None).then_some(NicSpec {
            id,
            name,
            slot,
            mac,
            ip,
            network,
            network_info,
            params,
        })
    }
}

impl NetworkSpec {
    fn of(network: &Network) -> Self {
        NetworkSpec {
            name: network.name.clone(),
            subnet: network.subnet,
            gateway: network.gateway,
            subnet6: network.subnet6,
            gateway6: network.gateway6,
            mac_prefix: network.mac_prefix.clone(),
            dns: network.dns.clone(),
            tags: network.tags.clone(),
        }
    }
}

impl GuestSpec {
    /// Describes the guest that the instance gets at its next start.
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        GuestSpec::for_start(cluster, instance, &StartParams::default())
    }

    /// Describes the guest of one start.
    pub fn for_start(cluster: &Cluster, instance: &Instance, once: &StartParams) -> Self {
        let hv_layers = cluster.defaults.hv_layers(instance);
        let hv_layers: Vec<_> = hv_layers.iter().map(|(_, layer)| *layer).chain([&once.hv]).collect();
        let slots =
            instance.disks.iter().map(|disk| disk.slot).chain(instance.nics.iter().map(|nic| nic.slot));
        let ports_used = slots.filter_map(Slot::port).max().map_or(0, |last| last + 1);
        let mut spec = GuestSpec {
            uuid: instance.uuid,
            name: instance.name.clone(),
            generation: instance.generation,
            hypervisor: cluster.hypervisor,
            os: instance.os.clone(),
            os_is_image: instance.os_is_image,
            cloud_init: instance.cloud_init.as_deref().map(|own| CloudInit {
                ssh_keys: SshKey::unique(own.ssh_keys.iter().chain(&cluster.defaults.ssh_keys)),
                ..own.clone()
            }),
            os_params: cluster.os_params_of(instance),
            be: resolve(&[&cluster.defaults.be, &instance.params.be, &once.be]),
            hv: resolve(&hv_layers),
            once: once.clone(),
            ports: (ports_used + SPARE_PORTS).min(PORTS_MAX),
            disks: instance.disks.iter().map(|disk| DiskSpec::of(cluster, disk)).collect(),
            nics: instance.nics.iter().filter_map(|nic| NicSpec::of(cluster, instance, nic)).collect(),
            tags: instance.tags.clone(),
            path_roots: Vec::new(),
            cdrom_images: [None; 2],
            vm_generation_id: None,
            machine: None,
            layout: None,
        };
        // They do not concern the guest.
        (spec.be.protected, spec.be.tag_scope) = (false, TagScope::Cluster);
        spec.be.write_guard = true;
        let iso = |name| cluster.images.get(name).filter(|image| image.is_iso()).map(|image| image.uuid);
        spec.cdrom_images = spec.hv.uploaded_cdroms().map(|name| name.and_then(iso));
        spec.vm_generation_id = spec.hv.vmgenid.then(|| vm_generation_id(instance));
        if !cluster.allowed.directories.is_empty() && !spec.paths().is_empty() {
            spec.path_roots = cluster.allowed.directories.iter().cloned().collect();
        }
        spec
    }
}

/// Returns an ID that changes when the first disk gets new volumes, as in a rollback or an import, but not when its copies
/// swap roles.
fn vm_generation_id(instance: &Instance) -> Uuid {
    let first = instance.disks.iter().find(|disk| !disk.slot.is_store());
    first.map_or(instance.uuid, |disk| {
        disk.mirrors.iter().map(|it| it.volume.name).fold(disk.volume.name, Uuid::min)
    })
}

impl OsContext {
    /// Describes an instance, without an image or secret parameters.
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        OsContext {
            private: cluster.defaults.os_params(&instance.os, &instance.params).1,
            nodes: std::iter::once(instance.primary.clone()).chain(instance.secondaries()).collect(),
            created_ms: instance.created_ms,
            modified_ms: instance.modified_ms,
            ..OsContext::default()
        }
    }
}
