//! The guest specification of an instance, as it is sent to the hypervisor.

use crate::{
    calls::Guest,
    hypervisor::{HypervisorParams, NicMode},
    model::{Cluster, Instance},
    networks::LinkMode,
};

/// The cluster's parameters; where guests have bridges, an instance of a network has that network's there.
fn parameters(cluster: &Cluster, instance: &Instance) -> HypervisorParams {
    let mut parameters = cluster.hypervisor.clone();
    if let (NicMode::Bridge(bridge), Some(connection)) =
        (&mut parameters.nic, cluster.connection_of(instance))
    {
        match connection.mode {
            LinkMode::Bridged => bridge.clone_from(&connection.link),
            // The site's scripts see to its routes.
            LinkMode::Routed => {}
        }
    }
    parameters
}

/// An instance as its hypervisor sees it.
pub(super) fn spec(cluster: &Cluster, instance: &Instance) -> Guest {
    Guest {
        uuid: instance.uuid,
        name: instance.name.clone(),
        memory_mib: instance.memory_mib,
        vcpus: instance.vcpus,
        disks: instance.disks.iter().map(|disk| (disk.name, disk.uuid, disk.size_mib)).collect(),
        ip: instance.ip,
        mac: instance.mac.clone(),
        os: instance.os.clone(),
        hypervisor: parameters(cluster, instance),
        generation: instance.generation,
    }
}
