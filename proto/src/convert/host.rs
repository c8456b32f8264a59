//! Converts node facts between protobuf and core types. The result is within bounds, whatever the node sent.

use muster_core::{
    cpu::{CpuModel, HostCpu, UNAVAILABLE_MAX},
    facts::{HostDisk, NodeFacts},
    params::{Accel, ParamValue},
};
use muster_host::tasks;
use prost::Message;

use crate::v1;

/// More CPU features or models than QEMU has.
const CPU_ITEMS_MAX: usize = 1024;
const CPU_NAME_BYTES_MAX: usize = 64;

fn is_cpu_name(name: &str) -> bool {
    name.len() <= CPU_NAME_BYTES_MAX
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-=".contains(&it))
}

/// Leaves out what cannot be the name of a CPU feature.
pub(super) fn cpu_features(wire: Vec<String>) -> impl Iterator<Item = String> {
    wire.into_iter().filter(|name| is_cpu_name(name)).take(CPU_ITEMS_MAX)
}

/// Encodes `NodeState.cpu`.
pub fn encode_cpu(HostCpu { accel, features, models }: HostCpu) -> Vec<u8> {
    let model = |(name, model): (String, CpuModel)| v1::CpuModel {
        name,
        feature_count: u32::try_from(model.feature_count).unwrap_or(u32::MAX),
        unavailable: Vec::from_iter(model.unavailable),
    };
    let models = models.into_iter().map(model).collect();
    v1::HostCpu { accel: accel.show(), features: Vec::from_iter(features), models }.encode_to_vec()
}

/// Decodes `NodeState.cpu`; `None` if it is empty or invalid.
pub fn decode_cpu(bytes: &[u8]) -> Option<HostCpu> {
    let v1::HostCpu { accel, features, models } = v1::HostCpu::decode(bytes).ok()?;
    let models =
        models.into_iter().filter(|it| is_cpu_name(&it.name) && it.unavailable.len() <= UNAVAILABLE_MAX);
    let model = |v1::CpuModel { name, feature_count, unavailable }| {
        let feature_count = usize::try_from(feature_count).unwrap_or_default();
        (name, CpuModel { feature_count, unavailable: cpu_features(unavailable).collect() })
    };
    let models = models.take(CPU_ITEMS_MAX).map(model).collect();
    Some(HostCpu { accel: Accel::parse(&accel)?, features: cpu_features(features).collect(), models })
}

/// Facts from the wire, bounded; an address that is none is left out.
pub fn node_facts(wire: v1::HostFacts) -> NodeFacts {
    let disks = wire.disks.into_iter();
    NodeFacts {
        cpus: wire.cpus,
        cpu_model: wire.cpu_model,
        memory_mib: wire.memory_mib,
        disks: disks.map(|disk| HostDisk { name: disk.name, size_mib: disk.size_mib }).collect(),
        addresses: wire.addresses.iter().filter_map(|address| address.parse().ok()).collect(),
        os_name: wire.os_name,
        os_version: wire.os_version,
        os_sp: wire.os_sp,
        os_string: wire.os_string,
        kernel: wire.kernel,
        hypervisors: wire.hypervisors,
        qemu_version: wire.qemu_version,
        missing_programs: wire.missing_programs,
        hugepages: wire.hugepages,
        pci_devices: wire.pci_devices,
    }
    .bounded()
}

/// Facts for the wire.
pub fn host_facts(facts: &NodeFacts, collected_ms: u64) -> v1::HostFacts {
    let disks = facts.disks.iter();
    v1::HostFacts {
        collected_ms,
        cpus: facts.cpus,
        cpu_model: facts.cpu_model.clone(),
        memory_mib: facts.memory_mib,
        disks: disks.map(|disk| v1::HostDisk { name: disk.name.clone(), size_mib: disk.size_mib }).collect(),
        addresses: facts.addresses.iter().map(ToString::to_string).collect(),
        os_name: facts.os_name.clone(),
        os_version: facts.os_version.clone(),
        os_sp: facts.os_sp.clone(),
        os_string: facts.os_string.clone(),
        kernel: facts.kernel.clone(),
        hypervisors: facts.hypervisors.clone(),
        qemu_version: facts.qemu_version.clone(),
        missing_programs: facts.missing_programs.clone(),
        hugepages: facts.hugepages.clone(),
        pci_devices: facts.pci_devices.clone(),
    }
}

/// Reports the background tasks of this process.
pub fn task_states() -> Vec<v1::TaskState> {
    let state = |report: tasks::Report| v1::TaskState {
        name: report.name.to_owned(),
        pass_age_ms: u64::try_from(report.pass_age.as_millis()).unwrap_or(u64::MAX),
        disabled: report.disabled,
    };
    tasks::reports().into_iter().map(state).collect()
}

#[cfg(test)]
mod tests {
    use muster_core::{facts::FACT_BYTES_MAX, ops::examples};

    use super::*;

    #[test]
    fn facts_come_back_as_they_were_sent() {
        let mut facts = examples::node_facts();
        facts.disks = vec![HostDisk { name: "vda".to_owned(), size_mib: 10 }];
        facts.hypervisors = vec!["fake".to_owned()];
        facts.missing_programs = vec!["qemu-storage-daemon".to_owned()];
        assert_eq!(node_facts(host_facts(&facts, 5)), facts);
    }

    #[test]
    fn a_cpu_comes_back_without_names_that_are_none() {
        let model = CpuModel { feature_count: 70, unavailable: ["hle".to_owned()].into() };
        let models = [("Haswell".to_owned(), model)].into();
        let cpu = HostCpu { accel: Accel::Kvm, features: ["sse4.2".to_owned()].into(), models };
        let mut noisy = cpu.clone();
        noisy.features.extend(["a,+b".to_owned(), "\u{1b}[2J".to_owned(), "x".repeat(65)]);
        assert_eq!(decode_cpu(&encode_cpu(noisy)), Some(cpu));
        assert_eq!((decode_cpu(b""), decode_cpu(b"\xff")), (None, None));
    }

    #[test]
    fn what_is_too_much_is_cut() {
        let wire = v1::HostFacts {
            os_name: "x".repeat(10_000),
            addresses: vec!["192.0.2.1".to_owned(), "no address".to_owned()],
            ..v1::HostFacts::default()
        };
        let facts = node_facts(wire);
        assert_eq!((facts.os_name.len(), facts.addresses.len()), (FACT_BYTES_MAX, 1));
    }
}
