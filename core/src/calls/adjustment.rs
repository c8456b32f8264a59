//! Changes of the resources that a running guest may use.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    names::InstanceName,
    params::{CdromType, DiskParams},
    spec::{DIMM_SLOTS, GuestSpec, Medium},
    text::{counted, size},
};

/// The smallest block in which Linux adds memory.
const MEMORY_STEP_MIB: u64 = 128;

/// A change of a running guest's resources. Each names the amount that it reaches, so it can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adjustment {
    /// Sets the I/O limits of the disk with this UUID.
    DiskLimits { disk: Uuid, params: DiskParams },
    /// Adds vCPUs up to this number, and waits until the guest uses them.
    Vcpus(u32),
    /// Adds memory up to so many MiB, and waits until the guest uses it.
    Memory(u64),
    /// Waits until the balloon leaves the guest so many MiB.
    Balloon(u64),
    /// Replaces the medium in a CD-ROM drive.
    Cdrom(Medium),
}

impl Medium {
    fn check(&self, guest: &GuestSpec) -> Result<(), String> {
        match guest.hv.cdrom_types()[self.drive()] {
            Some(CdromType::Ide | CdromType::ScsiCd) => Ok(()),
            None if self.image.is_none() => Ok(()),
            None => Err(
                "the guest was started without this drive; with cdrom_drive=true, it always has the first"
                    .to_owned(),
            ),
            Some(CdromType::Paravirtual) => {
                Err("a drive with cdrom_disk_type=paravirtual has no tray".to_owned())
            }
        }
    }
}

impl Adjustment {
    pub(super) fn text(&self, name: &InstanceName) -> String {
        match self {
            Adjustment::DiskLimits { .. } => format!("set the I/O limits of a disk of {name}"),
            Adjustment::Vcpus(count) => format!("give {name} {}", counted(*count, "vCPU")),
            Adjustment::Memory(mib) => format!("give {name} {} of memory", size(*mib)),
            Adjustment::Balloon(mib) => format!("balloon {name} to {}", size(*mib)),
            Adjustment::Cdrom(Medium { image: Some((image, _)), .. }) => {
                format!("insert {image} into {name}")
            }
            Adjustment::Cdrom(Medium { image: None, .. }) => format!("eject the CD-ROM of {name}"),
        }
    }

    /// Checks it against the machine of a running guest.
    ///
    /// # Errors
    /// If that would need a restart.
    pub fn check(&self, guest: &GuestSpec) -> Result<(), String> {
        let (be, has) = (&guest.be, guest.be.memory_mib());
        let step = guest.hv.hugepages.map_or(0, |pages| pages.mib()).max(MEMORY_STEP_MIB);
        Err(match *self {
            Adjustment::Cdrom(ref medium) => return medium.check(guest),
            Adjustment::Vcpus(count) if count < be.vcpus.0 => {
                format!("the guest runs with {} vCPUs, and none can be removed", be.vcpus.0)
            }
            Adjustment::Vcpus(count) if count > be.vcpus_max() => {
                format!(
                    "the guest was started for at most {}: raise vcpus_ceiling",
                    counted(be.vcpus_max(), "vCPU")
                )
            }
            Adjustment::Memory(mib) if mib < has => {
                format!("the guest runs with {has}M of memory, and only --runtime-memory can take some back")
            }
            Adjustment::Memory(mib) if mib > be.memory_mib_max() => {
                format!(
                    "the guest was started for at most {}M of memory: raise memory_ceiling",
                    be.memory_mib_max()
                )
            }
            Adjustment::Memory(mib) if !(mib - has).is_multiple_of(step) => {
                format!(
                    "the guest runs with {has}M of memory, and takes more in multiples of {step}M, not {}M",
                    mib - has
                )
            }
            Adjustment::Memory(mib) if mib > has && guest.dimms().len() >= DIMM_SLOTS => {
                format!("the guest has filled its {DIMM_SLOTS} memory slots since it was started")
            }
            Adjustment::Balloon(mib) if mib < has && guest.hv.locks_memory() => {
                "a guest with huge pages or passed devices cannot return memory to its node".to_owned()
            }
            Adjustment::Balloon(_) if !guest.hv.has_balloon() => {
                "the guest has no balloon: start it with the hypervisor parameter balloon=true".to_owned()
            }
            Adjustment::Balloon(mib) if mib > has => {
                format!("the guest runs with maxmem={has}, which is less than {mib}M")
            }
            Adjustment::DiskLimits { .. }
            | Adjustment::Vcpus(_)
            | Adjustment::Memory(_)
            | Adjustment::Balloon(_) => {
                return Ok(());
            }
        })
    }

    /// Records the change in the specification of the guest.
    pub fn apply(&self, guest: &mut GuestSpec) {
        match self {
            Adjustment::DiskLimits { disk, params } => {
                guest.disks.iter_mut().filter(|it| it.id == *disk).for_each(|it| it.params = params.clone());
            }
            Adjustment::Vcpus(count) => guest.be.vcpus.0 = *count,
            Adjustment::Memory(mib) => {
                let added = mib.saturating_sub(std::mem::replace(&mut guest.be.maxmem.0, *mib));
                guest.layout.iter_mut().filter(|_| added > 0).for_each(|layout| layout.dimms.push(added));
            }
            // The parameters stay, because the machine is built from them.
            Adjustment::Cdrom(medium) => {
                guest.cdrom_images[medium.drive()] = medium.image.as_ref().map(|(_, uuid)| *uuid);
                let media = &mut guest.layout.get_or_insert_default().media;
                media.retain(|it| it.drive() != medium.drive());
                media.push(medium.clone());
            }
            // It is a part of the device's state, which a migration carries.
            Adjustment::Balloon(_) => {}
        }
    }
}
