//! The hypervisor parameters that a generation saves, because the installed system needs them to boot and to find its devices.

use crate::{
    model::{Cluster, Export, Instance},
    params::{HvParams, Overrides, ParamError, Params},
};

const ALWAYS_SAVED: [&str; 7] = [
    "disk_type",
    "firmware",
    "kvm_pci_reservations",
    "machine_version",
    "nic_type",
    "scsi_controller_type",
    "use_localtime",
];
/// A generation that lacks one of these had it off.
const SAVED_IF_ON: [&str; 2] = ["secure_boot", "tpm"];

/// Returns the hardware that a new generation of an instance saves.
pub(super) fn of(cluster: &Cluster, instance: &Instance) -> Result<Overrides<HvParams>, ParamError> {
    let hv = cluster.hv_of(instance);
    let all = hv.entries().map(|(def, value)| (def.name, value));
    Overrides::from_pairs(all.filter(|(name, value)| {
        ALWAYS_SAVED.contains(name) || (SAVED_IF_ON.contains(name) && value == "True")
    }))
}

/// Returns the hardware of a backup that differs from an instance's. A plain export has none.
pub(in crate::ops) fn changed(
    cluster: &Cluster,
    instance: &Instance,
    export: &Export,
) -> Overrides<HvParams> {
    let Some(generation) = &export.generation else { return Overrides::default() };
    let off = Overrides::from_pairs(SAVED_IF_ON.map(|name| (name, "False"))).expect("both are booleans");
    let saved = off.under(&generation.hardware);
    let now = cluster.hv_of(instance);
    saved
        .without(|name| now.entries().any(|(def, value)| def.name == name && saved.get(name) == Some(&value)))
}
