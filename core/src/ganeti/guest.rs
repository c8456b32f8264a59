//! Translates the runtime file of a guest that Ganeti runs. Only that file has the addresses of its devices, and the
//! parameters with which it was started.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::Value;
use uuid::Uuid;

use super::{
    AdminState, Assessment, SourceInstance, SourceNic, Verdict,
    config::{self, Values},
    params,
};
use crate::params::{BeParams, HvParams, Overrides, resolve};

const REMEDY: &str = "import it with a reboot, which applies Ganeti's configuration";
/// The options that Ganeti appends to the saved command line, beside the devices of disks and NICs.
const APPENDED: [&str; 11] = [
    "-blockdev",
    "-boot",
    "-chroot",
    "-drive",
    "-incoming",
    "-k",
    "-net",
    "-netdev",
    "-qmp",
    "-run-with",
    "-runas",
];

/// The command line, the NICs, the hypervisor parameters, and the disks with their links and URIs.
type Runtime = (Vec<Value>, Vec<config::Nic>, Values, Vec<(config::Disk, IgnoredAny, IgnoredAny)>);

/// A guest that Ganeti runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceGuest {
    pub uuid: Option<Uuid>,
    pub hv: Overrides<HvParams>,
    /// The memory and the number of vCPUs.
    pub be: Overrides<BeParams>,
    pub disks: BTreeSet<Uuid>,
    pub nics: Vec<SourceNic>,
    pub pci_slots: BTreeMap<Uuid, u8>,
    pub scsi_ids: BTreeMap<Uuid, u8>,
    assessment: Assessment,
}

impl SourceGuest {
    /// Parses a runtime file, and compares it with the command line of the process.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn parse(runtime: &[u8], process: &[String]) -> Result<Self, String> {
        let (line, nics, hv, disks): Runtime = config::decode(runtime)?;
        let (line, mut found) = (Vec::from_iter(line.iter().map(params::text_of)), Assessment::default());
        let option = |name: &str| {
            let value =
                line.windows(2).find(|pair| pair[0] == name).and_then(|pair| pair[1].split(',').next());
            value.map(str::to_owned).ok_or(format!("its command line lacks {name}"))
        };
        let mut hv = params::merge([&hv]);
        hv.insert("machine_version".to_owned(), option("-machine")?);
        let addresses = || {
            nics.iter()
                .map(|it| (it.uuid, &it.hvinfo))
                .chain(disks.iter().map(|(it, ..)| (it.uuid, &it.hvinfo)))
        };
        let slot = |address: &config::BusAddress| {
            u8::from_str_radix(address.addr.as_ref()?.strip_prefix("0x")?, 16).ok()
        };
        let mut guest = SourceGuest {
            uuid: option("-uuid").ok().and_then(|text| text.parse().ok()),
            hv: params::machine(hv, &mut found),
            be: Overrides::from_pairs([("maxmem", option("-m")?), ("vcpus", option("-smp")?)])
                .map_err(|why| why.0)?,
            disks: disks.iter().map(|(disk, ..)| disk.uuid).collect(),
            nics: nics
                .iter()
                .enumerate()
                .filter_map(|(index, nic)| SourceNic::of(index, nic, &Values::new(), &mut found))
                .collect(),
            pci_slots: addresses().filter_map(|(id, it)| Some((id, slot(it)?))).collect(),
            scsi_ids: addresses().filter_map(|(id, it)| Some((id, it.scsi_id?))).collect(),
            assessment: Assessment::default(),
        };
        for obstacle in found.0.iter().filter(|it| it.allows > Verdict::Live) {
            guest.assessment.reboot(&obstacle.reason, REMEDY);
        }
        if !is_as_saved(process, line.get(1..).unwrap_or_default()) {
            guest.assessment.reboot("QEMU runs with arguments that Ganeti did not give it", REMEDY);
            guest.assessment.note(
                "the QEMU arguments that a wrapper in kvm_path adds are not imported",
                "make sure that the guest can do without them",
            );
        }
        Ok(guest)
    }
}

/// Whether a process has the saved arguments, followed only by those that Ganeti appends.
fn is_as_saved(process: &[String], saved: &[String]) -> bool {
    let counts = |word: &&String| !["-S", "-enable-kvm"].contains(&word.as_str());
    let (process, saved) =
        (Vec::from_iter(process.iter().skip(1).filter(counts)), Vec::from_iter(saved.iter().filter(counts)));
    let is_known = |pair: &[&String]| match pair {
        [option, value] if *option == "-device" => {
            value.contains(",drive=disk-") || value.contains(",netdev=nic-")
        }
        [option, _] => APPENDED.contains(&option.as_str()),
        _ => false,
    };
    process.strip_prefix(&saved[..]).is_some_and(|rest| rest.chunks(2).all(is_known))
}

impl SourceInstance {
    /// Completes the assessment with what the primary node has found.
    pub fn set_guest(&mut self, guest: Option<SourceGuest>) {
        let found = &mut self.assessment;
        let Some(guest) = guest else {
            if self.state == AdminState::Up {
                found.reboot("it is marked up, but does not run", REMEDY);
            }
            return;
        };
        if self.state != AdminState::Up {
            found.refuse("it runs, but is not marked up", "start it or shut it down in Ganeti");
        }
        let is_new = |new: &&super::Reason| found.0.iter().all(|known| known.reason != new.reason);
        let new = Vec::from_iter(guest.assessment.0.iter().filter(is_new).cloned());
        found.0.extend(new);
        let nics = |nics: &[SourceNic]| {
            BTreeMap::from_iter(nics.iter().map(|it| (it.id, (it.mac, it.ip, resolve(&[&it.params])))))
        };
        if nics(&guest.nics) != nics(&self.nics)
            || guest.disks != self.disks.iter().map(|disk| disk.id).collect()
        {
            found.reboot("its disks or NICs were changed without --hotplug since it started", REMEDY);
        }
        let configured = resolve(&[&self.params.hv]);
        let first = configured.kvm_pci_reservations;
        let is_placed = |id: &Uuid| {
            guest.scsi_ids.contains_key(id)
                || guest.pci_slots.get(id).is_some_and(|slot| u32::from(*slot) >= first.0)
        };
        if resolve(&[&guest.hv]).kvm_pci_reservations != first
            || !guest.disks.iter().chain(guest.nics.iter().map(|it| &it.id)).all(is_placed)
        {
            found.reboot("its PCI slots do not agree with kvm_pci_reservations", REMEDY);
            found.note(
                "its devices may get other PCI slots, as at a restart in Ganeti",
                "check that the guest does not depend on interface names",
            );
        }
        if guest.uuid != Some(self.record.uuid) {
            found.reboot("it was started without its UUID", REMEDY);
        }
        if !configured.machine_version.is_versioned() {
            self.params.hv = self.params.hv.under(&guest.hv.without(|name| name != "machine_version"));
        }
        self.guest = Some(guest);
    }
}
