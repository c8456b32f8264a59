//! Describes an existing instance as a creation, for the scripts that are shown the present state.

use super::{Checked, InstanceAdd};
use crate::{
    change::{Change, IpChange},
    devices::{DiskSettings, MacRequest, NicSettings},
    model::{Cluster, Disk, Instance, Nic},
    ops::{CheckInput, Hooks, Operation},
    storage::VolumeRequest,
};

impl InstanceAdd {
    /// Returns a request for an instance like this one. It has neither private OS parameters nor cloud-init data.
    pub(crate) fn of_existing(cluster: &Cluster, instance: &Instance) -> Self {
        InstanceAdd {
            primary: Some(instance.primary.clone()),
            secondary: instance.secondaries().into_iter().next(),
            disks: instance.data_disks().iter().map(disk_settings).collect(),
            nics: instance.nics.iter().map(|nic| nic_settings(cluster, nic)).collect(),
            no_nics: instance.nics.is_empty(),
            os: Some(instance.os.clone()),
            hv: instance.params.hv.clone().into(),
            be: instance.params.be.clone().into(),
            os_params: instance.params.os.clone().into(),
            no_start: !instance.up,
            tags: instance.tags.clone(),
            project: cluster.project(instance.project).map(|project| project.name.clone()),
            notes: instance.notes.clone(),
            ..InstanceAdd::new(instance.name.clone(), instance.template, 0)
        }
    }

    /// Returns the nodes and the variables that the creation of this instance would have. Nothing is checked.
    pub(crate) fn hooks_of_existing(&self, given: CheckInput<'_>, instance: &Instance) -> Hooks {
        let checked =
            Checked { instance: instance.clone(), export: None, original: None, warnings: Vec::new() };
        self.hooks(given, &checked)
    }
}

fn disk_settings(disk: &Disk) -> DiskSettings {
    DiskSettings {
        size_mib: Some(disk.size_mib),
        name: disk.name.clone().map(Change::Set),
        params: disk.params.clone().into(),
        volume: VolumeRequest::in_pool(Some(disk.volume.pool.clone())),
    }
}

fn nic_settings(cluster: &Cluster, nic: &Nic) -> NicSettings {
    NicSettings {
        mac: Some(MacRequest::Address(nic.mac)),
        ip: nic.ip.map(IpChange::Set),
        network: cluster.network_of(nic).map(|network| Change::Set(network.name.clone())),
        name: nic.name.clone().map(Change::Set),
        params: nic.params.clone().into(),
    }
}
