//! Translates an instance of Ganeti, and assesses it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{AdminState, Assessment, GanetiConfig, SourceDisk, SourceGuest, config, params};
use crate::{
    calls::GanetiRecord,
    devices::{DISKS_MAX, DeviceName, Mac, NICS_MAX, PORTS_MAX},
    disk_template::DiskTemplate,
    model::InstanceParams,
    names::{self, InstanceName, NetworkName, NodeName, OsName},
    params::{DiskType, NicParams, Overrides, resolve},
    shared_map::SharedMap,
    tags::Tags,
};

/// An instance of Ganeti. If it is refused, the values and devices that are the cause are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceInstance {
    pub record: GanetiRecord,
    /// Ganeti's master node.
    pub master: NodeName,
    pub primary: NodeName,
    pub state: AdminState,
    pub disks_active: bool,
    pub os: OsName,
    /// The effective values.
    pub params: InstanceParams,
    /// The names of the parameters that it sets itself.
    pub explicit: BTreeSet<String>,
    pub tags: Tags,
    pub created_ms: u64,
    pub disks: Vec<SourceDisk>,
    pub nics: Vec<SourceNic>,
    /// Set if its guest was found running.
    pub guest: Option<SourceGuest>,
    pub assessment: Assessment,
}

/// A NIC of an instance or of its running guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceNic {
    pub id: Uuid,
    pub name: Option<DeviceName>,
    pub mac: Mac,
    pub ip: Option<IpAddr>,
    pub network: Option<NetworkName>,
    /// The effective values.
    pub params: Overrides<NicParams>,
}

impl SourceNic {
    /// Translates a NIC, without its network.
    pub(super) fn of(
        index: usize,
        nic: &config::Nic,
        defaults: &config::Values,
        found: &mut Assessment,
    ) -> Option<Self> {
        let option = format!("--net {index}:modify,");
        let params = params::translate(&params::merge([defaults, &nic.nicparams])).assess(&option, found);
        let mac = Mac::try_from(nic.mac.clone()).map_err(|why| {
            found.refuse(why, format!("change it in Ganeti: gnt-instance modify {option}mac=generate"))
        });
        Some(SourceNic {
            id: nic.uuid,
            name: found.device_name(nic.name.as_deref()),
            mac: mac.ok()?,
            ip: nic.ip,
            network: None,
            params,
        })
    }
}

/// Iterates over the entries of an OS, and then of its variant.
pub(super) fn of_os<'a, T>(all: &'a BTreeMap<String, T>, os: &'a str) -> impl Iterator<Item = &'a T> {
    os.split_once('+').map(|(base, _)| base).into_iter().chain([os]).filter_map(|name| all.get(name))
}

impl GanetiConfig {
    /// Translates all instances, ordered by name.
    pub fn instances(&self) -> Vec<SourceInstance> {
        let mut all = Vec::from_iter(self.instances.keys().filter_map(|uuid| self.instance(*uuid)));
        all.sort_by(|a, b| a.record.name.cmp(&b.record.name));
        all
    }

    /// Translates the instance with a full or short name.
    ///
    /// # Errors
    /// If there is none.
    pub fn instance_named(&self, name: &InstanceName) -> Result<SourceInstance, String> {
        let known: SharedMap<InstanceName, Uuid> =
            self.instances.iter().map(|(uuid, it)| (it.name_or(*uuid), *uuid)).collect();
        let found = name.meant(&known).and_then(|name| self.instance(known[name]));
        found.ok_or_else(|| {
            names::unknown("Ganeti instance", name.as_str(), known.keys().map(InstanceName::as_str))
        })
    }

    pub fn instance(&self, uuid: Uuid) -> Option<SourceInstance> {
        let (instance, mut found) = (self.instances.get(&uuid)?, Assessment::default());
        let master = &self.nodes[&self.cluster.master_node];
        let primary = self.nodes.get(&instance.primary_node).unwrap_or(master);
        if instance.forthcoming {
            found.refuse(
                "it is forthcoming, and so only a reservation",
                "remove it in Ganeti, and create it in Muster",
            );
        }
        let os = OsName::parse(&instance.os).unwrap_or_else(|why| {
            found.note(
                format!("not imported: {why}"),
                "set another one afterwards with gnt instance modify -o",
            );
            OsName::parse("none").expect("it is a valid name")
        });
        let disks = instance.disks.iter().flatten().copied().enumerate();
        let disks =
            Vec::from_iter(disks.filter_map(|disk| self.disk(disk, instance.primary_node, &mut found)));
        let nics = Vec::from_iter(
            instance.nics.iter().flatten().enumerate().filter_map(|nic| self.nic(nic, &mut found)),
        );
        let hardware =
            (self.cluster.uuid, &primary.name, &disks, Vec::from_iter(nics.iter().map(|nic| nic.mac)));
        let digest =
            Uuid::new_v5(&uuid, &serde_json::to_vec(&hardware).expect("its maps have keys that are text"));
        let created = Duration::try_from_secs_f64(instance.ctime).unwrap_or_default();
        let mut source = SourceInstance {
            record: GanetiRecord { uuid, name: instance.name_or(uuid), digest },
            master: master.name.clone(),
            primary: primary.name.clone(),
            state: instance.admin_state.unwrap_or_default(),
            disks_active: instance.disks_active,
            os,
            params: self.params(instance, &disks, &mut found),
            explicit: [&instance.hvparams, &instance.beparams, &instance.osparams]
                .into_iter()
                .flat_map(|it| it.keys().cloned())
                .collect(),
            tags: found.tags(&instance.tags),
            created_ms: u64::try_from(created.as_millis()).unwrap_or_default(),
            disks,
            nics,
            guest: None,
            assessment: found,
        };
        self.assess_nodes(&mut source);
        source.assess_devices();
        Some(source)
    }

    fn nic(&self, (index, nic): (usize, &config::Nic), found: &mut Assessment) -> Option<SourceNic> {
        let remedy = "change the network in Ganeti, or take the NIC out of it";
        let network = nic.network.and_then(|uuid| {
            self.network(uuid)
                .map_err(|why| {
                    found.refuse(format!("the network of NIC {index} cannot be imported: {why}"), remedy)
                })
                .ok()
        });
        Some(SourceNic {
            network: network.map(|it| it.name.clone()),
            ..SourceNic::of(index, nic, &self.cluster.nicparams.default, found)?
        })
    }

    /// Returns the `kvm` parameters that the instances of an OS inherit. Ganeti does not apply those of a base OS to its variants.
    pub(super) fn inherited_hv(&self, os: &str) -> params::Texts {
        params::merge(
            std::iter::once(&self.cluster.hvparams)
                .chain(self.cluster.os_hvp.get(os))
                .filter_map(|it| it.get("kvm")),
        )
    }

    fn params(
        &self,
        instance: &config::Instance,
        disks: &[SourceDisk],
        found: &mut Assessment,
    ) -> InstanceParams {
        let (cluster, mut own) = (&self.cluster, InstanceParams::default());
        if instance.hypervisor == "kvm" {
            let mut values = self.inherited_hv(&instance.os);
            values.extend(params::merge([&instance.hvparams]));
            // Ganeti bypasses the page cache for these, whatever the parameter says.
            if disks.iter().any(|it| {
                [DiskTemplate::SharedFile, DiskTemplate::Ext].contains(&it.volume.pool.kind.template)
            }) {
                values.insert("disk_cache".to_owned(), "none".to_owned());
            }
            own.hv = params::machine(values, found);
            if self.version >= 3_010_000 && own.hv.get("disk_type") == Some("ide") {
                found.note("its IDE disks get the positions of Ganeti 3.0, and so other serial numbers and by-path names", "make sure that the guest mounts by UUID or label");
            }
        } else {
            found.refuse(
                format!("its hypervisor is {:?}, but Muster runs only KVM guests", instance.hypervisor),
                "convert the guest to KVM, or install it again",
            );
        }
        own.be = params::translate(&params::merge([&cluster.beparams.default, &instance.beparams]))
            .assess("-B ", found);
        own.os = params::translate(&params::merge(
            of_os(&cluster.osparams, &instance.os).chain([&instance.osparams]),
        ))
        .assess("-O ", found);
        if own.be.get("minmem") != own.be.get("maxmem") {
            found.note(
                "Muster does not balloon guests to make room: minmem only bounds --runtime-memory",
                "leave room for maxmem on its nodes",
            );
        }
        for name in instance.osparams_private.iter().flat_map(|it| it.keys()) {
            found.note(
                format!("the private OS parameter {name} is not imported"),
                "set it afterwards with gnt instance modify --os-parameters-private",
            );
        }
        if let Some(port) = instance.network_port.filter(|_| resolve(&[&own.hv]).vnc_bind_address.is_some()) {
            found.note(
                format!("its VNC port {port} is not kept"),
                "gnt instance list -o +network_port shows the new one",
            );
        }
        own
    }

    fn assess_nodes(&self, source: &mut SourceInstance) {
        for node in self.nodes.values().filter(|node| node.offline) {
            if source.nodes().any(|own| *own == node.name) {
                source.assessment.refuse(
                    format!("its node {} is offline", node.name),
                    "bring the node back, or evacuate it in Ganeti",
                );
            }
        }
    }
}

impl SourceInstance {
    pub fn secondary(&self) -> Option<&NodeName> {
        self.nodes().nth(1)
    }

    /// Iterates over the primary node, and the secondary node of each DRBD disk.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        std::iter::once(&self.primary)
            .chain(self.disks.iter().filter_map(|disk| Some(&disk.drbd.as_ref()?.secondary)))
    }

    fn assess_devices(&mut self) {
        let (secondary, slots) = (self.secondary().cloned(), self.slots());
        let found = &mut self.assessment;
        let first = resolve(&[&self.params.hv]).kvm_pci_reservations.0;
        if self.disks.len() > DISKS_MAX
            || self.nics.len() > NICS_MAX
            || slots.values().any(|port| first + u32::from(*port) > 31)
        {
            found.refuse("it has too many disks or NICs for one PCI bus", "remove some in Ganeti");
        }
        let mut local = self.disks.iter().filter(|disk| !disk.volume.pool.kind.is_shared());
        if local.any(|disk| disk.drbd.as_ref().map(|it| &it.secondary) != secondary.as_ref()) {
            found.refuse(
                "its local disks do not all have the same secondary node",
                "give them one template in Ganeti",
            );
        }
        if secondary.is_some() && !self.disks_active {
            found.refuse(
                "its DRBD devices are down, so it is unknown which side is up to date",
                "in Ganeti, run gnt-instance activate-disks --wait-for-sync",
            );
        }
        if self.state != AdminState::Up {
            let state = if self.state == AdminState::Offline { "offline" } else { "down" };
            found.note(format!("it is marked {state} in Ganeti"), "an import does not start it");
        }
    }

    /// Returns the [`crate::devices::Slot::Port`] of each device: that in the running guest, or else the one that Ganeti would
    /// assign. IDE disks use up a PCI slot there, and SCSI disks do not.
    pub fn slots(&self) -> BTreeMap<Uuid, u8> {
        let hv = resolve(&[&self.params.hv]);
        let mut devices =
            Vec::from_iter(self.disks.iter().map(|it| it.id).chain(self.nics.iter().map(|it| it.id)));
        if hv.disk_type == DiskType::ScsiHd {
            devices.rotate_left(self.disks.len());
        }
        let running = |id: &Uuid| {
            let port =
                u32::from(*self.guest.as_ref()?.pci_slots.get(id)?).checked_sub(hv.kvm_pci_reservations.0)?;
            Some((*id, u8::try_from(port).ok()?))
        };
        let mut slots = BTreeMap::from_iter(devices.iter().filter_map(running));
        for id in devices {
            let free = (0..PORTS_MAX).find(|port| slots.values().all(|taken| taken != port));
            slots.entry(id).or_insert(free.unwrap_or(PORTS_MAX));
        }
        slots
    }
}
