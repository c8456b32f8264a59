//! Node facts: a node daemon's description of its host. They are untrusted, so every string and list is bounded, and no
//! string contains control characters.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use serde::{Deserialize, Serialize};

use crate::{hooks::Env, hypervisor::HypervisorNeeds, params::Accel};

/// The longest text, in bytes: kernels and processors have names of up to a line.
pub const FACT_BYTES_MAX: usize = 256;
/// The longest list: hosts with more disks or addresses show the first ones.
pub const FACT_ITEMS_MAX: usize = 64;

/// A disk of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostDisk {
    /// For example `nvme0n1`.
    pub name: String,
    pub size_mib: u64,
}

/// The description of a host. Texts are empty where it does not tell.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub cpus: Option<u32>,
    /// What the processors call themselves.
    pub cpu_model: String,
    pub memory_mib: Option<u64>,
    /// Disks of the host, those of instances left out.
    pub disks: Vec<HostDisk>,
    /// Addresses of the host, those of loopback devices left out.
    pub addresses: Vec<IpAddr>,
    /// The operating system's identifier, for example `debian`.
    pub os_name: String,
    /// Its version, for example `12`.
    pub os_version: String,
    /// Its service pack or patch level, for example `5` of SLES 15.5.
    pub os_sp: String,
    /// All of that in a line for people.
    pub os_string: String,
    pub kernel: String,
    /// What can run instances: `fake`, `qemu`, `kvm`.
    pub hypervisors: Vec<String>,
    pub qemu_version: String,
    /// Programs that virtual machines need and that are not installed. Empty where no instances run (hooks only).
    pub missing_programs: Vec<String>,
    /// The number of reserved huge pages, by their size: `2M` or `1G`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hugepages: BTreeMap<String, u32>,
    /// The number of devices that guests can get, by the name that the node's configuration gives them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pci_devices: BTreeMap<String, u32>,
}

/// Control characters as blanks, and no longer than allowed.
fn bounded_text(text: &str) -> String {
    text[..text.floor_char_boundary(FACT_BYTES_MAX)].replace(char::is_control, " ").trim().to_owned()
}

impl NodeFacts {
    /// The same within the bounds.
    #[must_use]
    pub fn bounded(self) -> Self {
        let mut seen = BTreeSet::new();
        let disks = self.disks.into_iter().take(FACT_ITEMS_MAX);
        let hypervisors = self.hypervisors.iter().take(FACT_ITEMS_MAX);
        let missing_programs = self.missing_programs.iter().take(FACT_ITEMS_MAX);
        let counts = |all: BTreeMap<String, u32>| {
            all.into_iter().take(FACT_ITEMS_MAX).map(|(name, count)| (bounded_text(&name), count)).collect()
        };
        NodeFacts {
            cpus: self.cpus,
            cpu_model: bounded_text(&self.cpu_model),
            memory_mib: self.memory_mib,
            disks: disks.map(|disk| HostDisk { name: bounded_text(&disk.name), ..disk }).collect(),
            addresses: self
                .addresses
                .into_iter()
                .filter(|address| seen.insert(*address))
                .take(FACT_ITEMS_MAX)
                .collect(),
            os_name: bounded_text(&self.os_name),
            os_version: bounded_text(&self.os_version),
            os_sp: bounded_text(&self.os_sp),
            os_string: bounded_text(&self.os_string),
            kernel: bounded_text(&self.kernel),
            hypervisors: hypervisors.map(|name| bounded_text(name)).collect(),
            qemu_version: bounded_text(&self.qemu_version),
            missing_programs: missing_programs.map(|name| bounded_text(name)).collect(),
            hugepages: counts(self.hugepages),
            pci_devices: counts(self.pci_devices),
        }
    }

    /// What instances need and this host lacks, as far as it is known, and what to do.
    #[must_use]
    pub fn lacks(&self, hypervisor: &HypervisorNeeds) -> Option<String> {
        if !hypervisor.kind.needs_qemu() {
            return None;
        }
        if !self.missing_programs.is_empty() {
            let programs = self.missing_programs.join(" and ");
            return Some(format!("{programs} (on Debian: apt install qemu-system-x86 qemu-utils)"));
        }
        let has_qemu = self.hypervisors.iter().any(|name| name == "qemu");
        let has_kvm = self.hypervisors.iter().any(|name| name == "kvm");
        let wants_kvm = hypervisor.accel == Accel::Kvm && has_qemu && !has_kvm;
        wants_kvm.then(|| "KVM (gnt-cluster modify --accel auto makes it optional)".to_owned())
    }
}

/// What scripts of node operations see of the node's facts; always set, empty where nobody knows.
pub fn facts_env(facts: Option<&NodeFacts>) -> Env {
    let nothing = NodeFacts::default();
    let facts = facts.unwrap_or(&nothing);
    Env::new()
        .set("NODE_OS_NAME", facts.os_name.as_str())
        .set("NODE_OS_VERSION", facts.os_version.as_str())
        .set("NODE_OS_SP", facts.os_sp.as_str())
        .set("NODE_OS_STRING", facts.os_string.as_str())
        .list("NODE_IPS", &facts.addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hypervisor::HypervisorKind;

    #[test]
    fn facts_from_outside_are_cut_and_hold_no_control_characters() {
        let facts = NodeFacts {
            os_name: format!("{}é", "a".repeat(FACT_BYTES_MAX - 1)),
            kernel: "6.1\n\u{1b}[2J\0x ".to_owned(),
            addresses: vec![IpAddr::from([192, 0, 2, 1]); 200],
            hypervisors: vec!["fake\n".to_owned(); 200],
            disks: vec![HostDisk { name: "sd\na".to_owned(), size_mib: u64::MAX }; 200],
            ..NodeFacts::default()
        };
        let bounded = facts.bounded();
        assert_eq!(bounded.os_name, "a".repeat(FACT_BYTES_MAX - 1));
        assert_eq!(bounded.kernel, "6.1  [2J x");
        assert_eq!(bounded.addresses.len(), 1);
        assert_eq!((bounded.hypervisors.len(), bounded.disks.len()), (FACT_ITEMS_MAX, FACT_ITEMS_MAX));
        assert_eq!((bounded.hypervisors[0].as_str(), bounded.disks[0].name.as_str()), ("fake", "sd a"));
        assert_eq!(bounded.clone().bounded(), bounded);
    }

    #[test]
    fn a_host_says_what_its_hypervisor_lacks() {
        let host = |hypervisors: &[&str], missing: &[&str]| NodeFacts {
            hypervisors: hypervisors.iter().map(|name| (*name).to_owned()).collect(),
            missing_programs: missing.iter().map(|name| (*name).to_owned()).collect(),
            ..NodeFacts::default()
        };
        let qemu = |accel| HypervisorNeeds { kind: HypervisorKind::Qemu, accel };
        let check = |host: &NodeFacts, params: &HypervisorNeeds, expected: Option<&str>| {
            let said = host.lacks(params);
            assert_eq!(said.is_some(), expected.is_some(), "{said:?}");
            assert!(said.unwrap_or_default().contains(expected.unwrap_or_default()));
        };
        let bare = host(&["fake"], &["qemu-system-x86_64", "qemu-storage-daemon"]);
        check(&bare, &qemu(Accel::Auto), Some("qemu-system-x86_64 and qemu-storage-daemon ("));
        check(&bare, &HypervisorNeeds { kind: HypervisorKind::Fake, accel: Accel::Auto }, None);
        let without_kvm = host(&["fake", "qemu"], &[]);
        check(&without_kvm, &qemu(Accel::Auto), None);
        check(&without_kvm, &qemu(Accel::Kvm), Some("KVM ("));
        check(&host(&["fake", "qemu", "kvm"], &[]), &qemu(Accel::Kvm), None);
        // One that runs hooks only says nothing of hypervisors.
        check(&host(&[], &[]), &qemu(Accel::Kvm), None);
    }

    #[test]
    fn e1_facts_are_always_set() {
        let facts = NodeFacts {
            os_name: "debian".to_owned(),
            addresses: vec![IpAddr::from([192, 0, 2, 1]), "2001:db8::1".parse().unwrap()],
            ..NodeFacts::default()
        };
        let env = facts_env(Some(&facts));
        assert_eq!((env.get("NODE_OS_NAME"), env.get("NODE_OS_SP")), (Some("debian"), Some("")));
        assert_eq!(env.get("NODE_IPS"), Some("192.0.2.1 2001:db8::1"));
        let names = |env: &Env| env.iter().map(|(name, _)| name.to_owned()).collect::<Vec<_>>();
        assert_eq!(names(&facts_env(None)), names(&env));
        assert_eq!(facts_env(None).get("NODE_IPS"), Some(""));
    }
}
