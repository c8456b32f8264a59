//! The parts of a specification that older nodes refuse.

use super::Defaults;
use crate::{
    devices::Slot,
    params::{Params, resolve},
    spec::GuestSpec,
};

/// A release that adds parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParamRelease {
    pub version: &'static str,
    /// The parameters that it adds or begins to honour, and its new values of older ones.
    added: &'static str,
}

impl ParamRelease {
    const V0_3_0: Self = ParamRelease {
        version: "0.3.0",
        added: "allowed_addresses balloon bandwidth_limit cpu_mask hugepages hyperv iops_limit mem_path memory_ceiling \
                pci_devices secure_boot spoof_filter tpm vcpus_ceiling vmgenid nic_type=e1000e nic_type=vmxnet3 \
                scsi_controller_type=pvscsi",
    };
    pub const ALL: [Self; 2] = [
        Self::V0_3_0,
        ParamRelease {
            version: "0.4.0",
            added: "cdrom_drive disk_iothreads secure_boot_2023 security_groups tag_scope",
        },
    ];
}

fn added(release: ParamRelease, params: &impl Params) -> Option<String> {
    params.to_map().into_iter().find_map(|(name, value)| {
        let setting = format!("{name}={value}");
        release.added.split(' ').any(|word| word == name || word == setting).then_some(setting)
    })
}

impl GuestSpec {
    /// Names something in it that needs a node of a release.
    pub fn new_in(&self, release: ParamRelease) -> Option<String> {
        let tpm = self.disks.iter().any(|disk| disk.slot == Some(Slot::Tpm));
        let tpm = (tpm && release == ParamRelease::V0_3_0).then(|| "a TPM".to_owned());
        let (disks, nics) = (
            self.disks.iter().map(|it| added(release, &it.params)),
            self.nics.iter().map(|it| added(release, &it.params)),
        );
        [tpm, added(release, &self.hv), added(release, &self.be)]
            .into_iter()
            .chain(disks)
            .chain(nics)
            .flatten()
            .next()
    }
}

impl Defaults {
    /// Names a default that needs nodes of a release.
    pub fn new_in(&self, release: ParamRelease) -> Option<String> {
        let hv = self
            .os
            .values()
            .map(|os| &os.hv)
            .chain([&self.hv])
            .map(|layer| added(release, &resolve(&[layer])));
        hv.chain([
            added(release, &resolve(&[&self.be])),
            added(release, &resolve(&[&self.disk])),
            added(release, &resolve(&[&self.nic])),
        ])
        .flatten()
        .next()
    }
}
