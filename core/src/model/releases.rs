//! The parts of a specification that nodes before 0.3.0 refuse.

use super::Defaults;
use crate::{
    devices::Slot,
    params::{Params, resolve},
    spec::GuestSpec,
};

/// The parameters that 0.3.0 adds or begins to honour, and its new values of older ones.
const ADDED: &str = "allowed_addresses balloon bandwidth_limit cpu_mask hugepages hyperv iops_limit mem_path memory_ceiling \
                     pci_devices secure_boot spoof_filter tpm vcpus_ceiling vmgenid nic_type=e1000e nic_type=vmxnet3 \
                     scsi_controller_type=pvscsi";

fn added(params: &impl Params) -> Option<String> {
    params.to_map().into_iter().find_map(|(name, value)| {
        let setting = format!("{name}={value}");
        ADDED.split(' ').any(|word| word == name || word == setting).then_some(setting)
    })
}

impl GuestSpec {
    /// Names something in it that needs a node of 0.3.0.
    pub fn new_in_0_3_0(&self) -> Option<String> {
        let tpm = self.disks.iter().any(|disk| disk.slot == Some(Slot::Tpm)).then(|| "a TPM".to_owned());
        let (disks, nics) =
            (self.disks.iter().map(|it| added(&it.params)), self.nics.iter().map(|it| added(&it.params)));
        [tpm, added(&self.hv), added(&self.be)].into_iter().chain(disks).chain(nics).flatten().next()
    }
}

impl Defaults {
    /// Names a default that needs nodes of 0.3.0.
    pub fn new_in_0_3_0(&self) -> Option<String> {
        let hv = self.os.values().map(|os| &os.hv).chain([&self.hv]).map(|layer| added(&resolve(&[layer])));
        hv.chain([
            added(&resolve(&[&self.be])),
            added(&resolve(&[&self.disk])),
            added(&resolve(&[&self.nic])),
        ])
        .flatten()
        .next()
    }
}
