//! The complete description of a guest.
//!
//! The master builds a [`GuestSpec`] for each start ([`GuestSpec::for_start`]). The node saves it with the running guest, and derives QEMU's
//! command line from it alone. A migration sends the saved one, so the target builds the same machine whatever the
//! configuration says by then. Its differences from the configuration are the pending changes.

mod check;
mod layout;
mod pending;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use layout::{Layout, Medium, Placement};
pub use pending::PendingChange;

use crate::{
    cloud_init::CloudInit,
    devices::{BUS_SLOT_FIRST, Device, DeviceName, Mac, Slot, VolumeRef},
    hypervisor::HypervisorKind,
    names::{InstanceName, NetworkName, OsName},
    networks::{MacPrefix, Subnet, Subnet6},
    node_access::FilePath,
    params::{Accel, BeParams, CdromImage, DiskParams, HvParams, NicMode, NicParams, OsParams, Overrides},
    tags::Tags,
};

/// Root ports that a guest has beyond those in use, for devices that are plugged in while it runs.
pub const SPARE_PORTS: u8 = 4;
/// The times that memory can be added to a running guest. QEMU reserves 1 GiB of address space for each.
pub const DIMM_SLOTS: usize = 16;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A guest, with every parameter resolved and a fixed address for every device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestSpec {
    pub uuid: Uuid,
    pub name: InstanceName,
    /// Grows each time that the instance changes its primary: of two guests of one instance, the lower one is stale.
    pub generation: u64,
    pub hypervisor: HypervisorKind,
    pub os: OsName,
    /// Whether `os` names an uploaded image, for which the node has no definition.
    #[serde(default, skip_serializing_if = "is_default")]
    pub os_is_image: bool,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub os_params: Overrides<OsParams>,
    pub be: BeParams,
    /// As requested: `auto` and unversioned machine types are resolved in [`GuestSpec::machine`].
    pub hv: HvParams,
    /// The overrides of this start, which `be` and `hv` include.
    #[serde(default, skip_serializing_if = "is_default")]
    pub once: StartParams,
    /// Number of root ports.
    pub ports: u8,
    /// The [data disks](GuestSpec::data_disks), and its [stores](Slot::is_store).
    pub disks: Vec<DiskSpec>,
    /// Without NICs whose mode is `none`.
    pub nics: Vec<NicSpec>,
    /// `None` if the guest has no cloud-init seed. It may hold secrets: see [`GuestSpec::public`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_init: Option<CloudInit>,
    /// For the site's script that sets up tap devices.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tags: Tags,
    /// The allowed directories, if `hv` has a path. The node checks that no symbolic link leads out of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub path_roots: Vec<FilePath>,
    /// The UUID of the uploaded image that `hv` names for each CD-ROM drive.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cdrom_images: [Option<Uuid>; 2],
    /// Set with the parameter `vmgenid`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vm_generation_id: Option<Uuid>,
    /// Set by the node that first starts the guest, and kept through migrations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
    /// Set like `machine`, and changed by hotplug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<Box<Layout>>,
}

/// Parameters that apply to one start (`gnt-instance start -H`, `-B`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartParams {
    pub hv: Overrides<HvParams>,
    pub be: Overrides<BeParams>,
}

/// The properties of a guest that depend on the node that started it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// `kvm` or `tcg`.
    pub accel: Accel,
    /// The versioned machine type, such as `pc-q35-7.2`.
    pub machine_type: String,
    /// QEMU's CPU model, with its flags.
    pub cpu: String,
    /// The model name of the node's CPU, if the guest's CPU mirrors it.
    pub host_cpu: Option<String>,
}

/// A disk of a guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpec {
    pub id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DeviceName>,
    /// `None` for a disk that is not plugged in. Its volume is open, so that it is mirrored, exported and migrated like the
    /// others, but the guest has no device for it.
    pub slot: Option<Slot>,
    /// Empty for a guest that a release before 0.2.0 started.
    pub serial: String,
    pub volume: VolumeRef,
    pub size_mib: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub params: DiskParams,
}

/// A NIC of a guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NicSpec {
    pub id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DeviceName>,
    pub slot: Slot,
    pub mac: Mac,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// The UUID of its network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Uuid>,
    /// The description of that network when the guest was started; `None` if a release before 0.2.0 started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_info: Option<Box<NetworkSpec>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub params: NicParams,
}

/// The properties of a network that OS scripts and cloud-init need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    pub name: NetworkName,
    pub subnet: Subnet,
    pub gateway: Option<Ipv4Addr>,
    pub subnet6: Option<Subnet6>,
    pub gateway6: Option<Ipv6Addr>,
    pub mac_prefix: Option<MacPrefix>,
    pub dns: Vec<IpAddr>,
    pub tags: Tags,
}

impl Device for NicSpec {
    const KIND: &'static str = "NIC";

    fn id(&self) -> Uuid {
        self.id
    }

    fn name(&self) -> Option<&DeviceName> {
        self.name.as_ref()
    }

    fn slot(&self) -> Slot {
        self.slot
    }
}

impl DiskSpec {
    /// Whether it is the UEFI variable store. A store that was added while the guest runs has no slot, so it is not one yet.
    pub fn is_firmware_store(&self) -> bool {
        self.slot == Some(Slot::Firmware)
    }
}

impl GuestSpec {
    /// Iterates over the disks without the stores.
    pub fn data_disks(&self) -> impl Iterator<Item = &DiskSpec> {
        self.disks.iter().filter(|disk| !disk.slot.is_some_and(Slot::is_store))
    }

    /// Returns the volume for the UEFI variables, which the guest uses if its `firmware` is `uefi`. Without one, such a guest
    /// loses its variables when it stops.
    pub fn firmware_store(&self) -> Option<&DiskSpec> {
        self.disks.iter().find(|disk| disk.is_firmware_store())
    }

    /// Returns the volume with the state of its TPM, if it has a TPM.
    pub fn tpm_store(&self) -> Option<&DiskSpec> {
        self.disks.iter().find(|disk| self.hv.tpm && disk.slot == Some(Slot::Tpm))
    }

    /// Whether a user-mode NIC lets the guest connect to the loopback addresses of its node.
    pub fn reaches_node(&self) -> bool {
        self.nics.iter().any(|nic| nic.params.mode == NicMode::User && !nic.params.restrict)
    }

    /// Returns the specification without the content of its seed, which is secret and too large for a node's state report.
    #[must_use]
    pub fn public(&self) -> GuestSpec {
        let summary = |seed: &CloudInit| CloudInit {
            reported_keys: Some(seed.keys_digest()),
            ..CloudInit::new(seed.id)
        };
        GuestSpec { cloud_init: self.cloud_init.as_ref().map(summary), ..self.clone() }
    }

    /// Returns the sizes of the memory modules that were added since the start.
    pub fn dimms(&self) -> &[u64] {
        self.layout.as_ref().map_or(&[], |layout| &layout.dimms)
    }

    /// Returns the present content of each CD-ROM drive.
    pub fn cdroms(&self) -> [Option<CdromImage>; 2] {
        let mut images = [self.hv.cdrom_image_path.clone(), self.hv.cdrom2_image_path.clone()];
        for medium in self.layout.iter().flat_map(|layout| &layout.media) {
            images[medium.drive()] = medium.image.clone().map(|(name, _)| CdromImage::Uploaded(name));
        }
        images
    }

    /// Returns the memory with which it was started.
    pub fn boot_memory_mib(&self) -> u64 {
        self.dimms().iter().fold(self.be.memory_mib(), |rest, mib| rest.saturating_sub(*mib))
    }

    /// Iterates over the addresses of all devices.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.disks.iter().filter_map(|disk| disk.slot).chain(self.nics.iter().map(|nic| nic.slot))
    }

    /// Returns the root bus slot of the random number generator: after all disks and NICs on that bus, where QEMU put it
    /// when releases before 0.2.0 gave no addresses.
    pub fn rng_slot(&self) -> u8 {
        let after = |slot| if let Slot::Bus(number) = slot { Some(number + 1) } else { None };
        self.slots().filter_map(after).max().unwrap_or(BUS_SLOT_FIRST)
    }

    /// Turns the specification that was planned for a migration's target into that of the running guest. Only the parts that
    /// belong to the node remain: the generation, the volumes, and the links that networks have in its group.
    pub fn continue_from(&mut self, running: &GuestSpec) {
        let planned = std::mem::replace(self, running.clone());
        self.generation = planned.generation;
        // Releases before 0.2.0 did not record the OS, whose kernel the guest needs at its next reset.
        if self.os.is_none() {
            self.os = planned.os;
        }
        for disk in &mut self.disks {
            if let Some(there) = planned.disks.iter().find(|there| there.id == disk.id) {
                disk.volume = there.volume.clone();
            }
        }
        for nic in &mut self.nics {
            // They may have changed since the start.
            if let Some(there) = planned.nics.iter().find(|it| (it.id, it.network) == (nic.id, nic.network)) {
                nic.params.security_groups = there.params.security_groups.clone();
            }
        }
        for nic in self.nics.iter_mut().filter(|nic| nic.network.is_some()) {
            let is_same = |there: &&NicSpec| {
                (there.id, there.network, there.params.mode) == (nic.id, nic.network, nic.params.mode)
            };
            if let Some(there) = planned.nics.iter().find(is_same) {
                nic.params = there.params.clone();
            }
        }
    }
}
