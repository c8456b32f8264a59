//! The stages of a move from the sample Ganeti cluster.

use crate::{
    ganeti::{AdminState, GanetiConfig, SourceGuest, sample},
    hypervisor::HypervisorKind,
    model::Cluster,
    ops::{
        GanetiClusterImport, GanetiFinish, GanetiGiveBack, GanetiInstanceImport, SubmitContext,
        examples::{self, committed, instance_name, node_name},
    },
};

fn config() -> GanetiConfig {
    GanetiConfig::parse(sample::config("/srv").to_string().as_bytes()).expect("the sample is valid")
}

pub(super) fn case<O>(cluster: Cluster, op: O) -> (Cluster, SubmitContext, O) {
    (cluster, examples::context(), op)
}

pub(super) fn empty() -> Cluster {
    Cluster { hypervisor: HypervisorKind::Qemu, instances: Default::default(), ..examples::cluster() }
}

pub(super) fn moving() -> Cluster {
    committed(&empty(), &cluster_import()).expect("the sample can be imported")
}

pub(super) fn imported(name: &str) -> Cluster {
    committed(&moving(), &import(name)).expect("the sample can be imported")
}

pub(super) fn cluster_import() -> GanetiClusterImport {
    GanetiClusterImport { node: None, found: Some(Box::new(config().cluster())) }
}

/// Imports `file1` live, and any other instance with a reboot. `file1` loses its NIC.
pub(super) fn import(name: &str) -> GanetiInstanceImport {
    let (instance, live, (runtime, line)) = (instance_name(name), name == "file1", sample::runtime());
    let mut source = config().instance_named(&instance).expect("the sample has it");

    source.set_guest(SourceGuest::parse(runtime.to_string().as_bytes(), &line).ok().filter(|_| live));
    source.nics.retain(|_| !live);
    GanetiInstanceImport { instance, live, shutdown_timeout_s: None, found: Some(Box::new(source)) }
}

pub(super) fn give_back(name: &str) -> GanetiGiveBack {
    GanetiGiveBack {
        instance: instance_name(name),
        shutdown_timeout_s: None,
        master: Some(node_name("node1")),
    }
}

pub(super) fn finish(name: &str) -> GanetiFinish {
    let mut source = config().cluster();
    source.instances.iter_mut().for_each(|it| it.state = AdminState::Offline);
    GanetiFinish { instances: vec![instance_name(name)], abandon: false, found: Some(Box::new(source)) }
}
