//! Translates Ganeti's parameters, some of whose values mean something else in Muster.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Assessment, config::Values};
use crate::params::{
    CdromType, Chipset, DiskType, HvParams, MachineLayout, Overrides, ParamChange, ParamSet, ParamValue,
    RESET, Support,
};

/// The limits that Ganeti has unless a site changes them. With these, a busy guest never finishes migrating.
const MIGRATION_DEFAULTS: [(&str, &str); 2] = [("migration_bandwidth", "32"), ("migration_downtime", "30")];

pub(super) type Texts = BTreeMap<String, String>;

pub(super) fn text_of(value: &Value) -> String {
    if value.is_null() {
        return String::new();
    }
    value
        .as_str()
        .map(str::to_owned)
        .or(value.as_bool().map(|it| it.show()))
        .unwrap_or_else(|| value.to_string())
}

/// Merges layers, of which later ones take precedence.
pub(super) fn merge<'a>(layers: impl IntoIterator<Item = &'a Values>) -> Texts {
    layers.into_iter().flatten().map(|(name, value)| (name.clone(), text_of(value))).collect()
}

/// Returns the values that have an effect in Muster, and reports the others. `option` sets one in Ganeti.
pub(super) fn translate<T: ParamSet>(values: &Texts, option: &str, found: &mut Assessment) -> Overrides<T> {
    let mut accepted = Overrides::default();
    for (name, value) in values {
        let def = T::def(name);
        if let Some(def) = def.filter(|def| def.support == Support::Ignored) {
            if value != def.default {
                found.note(format!("{name}={value} is not imported"), def.doc);
            }
            continue;
        }
        match ParamChange::from_pairs([(name, value)]).and_then(|change| accepted.changed(&change)) {
            Ok(_) if value == RESET => found.note(
                format!("{name}={value} is not imported"),
                "in Muster, that value removes the parameter",
            ),
            Ok(_) if def.is_some_and(|def| def.support == Support::Fixed) => {}
            Ok(more) => accepted = more,
            Err(why) => {
                let value =
                    def.filter(|def| def.support == Support::Fixed).map_or("VALUE", |def| def.default);
                found.refuse(
                    why.0,
                    format!("change it in Ganeti: gnt-instance modify {option}{name}={value}"),
                );
            }
        }
    }
    accepted
}

/// Translates hypervisor parameters, without pinning Ganeti's machine.
pub(super) fn hypervisor(mut values: Texts, found: &mut Assessment) -> Overrides<HvParams> {
    let given = values.clone();
    let value = |name: &str| given.get(name).map_or("", String::as_str);
    values.retain(|name, own| {
        let is_unused = (name.starts_with("spice_") && name != "spice_bind")
            || (name.starts_with("vnc_")
                && name != "vnc_bind_address"
                && value("vnc_bind_address").is_empty())
            || (name == "kvm_path" && own.ends_with("/qemu-system-x86_64"));
        !is_unused && !MIGRATION_DEFAULTS.contains(&(name, own))
    });
    // The arguments may hold secrets.
    if values.remove("kvm_extra").is_some_and(|extra| HvParams::canonical("kvm_extra", &extra).is_err()) {
        found.refuse(
            "kvm_extra has other QEMU arguments than -device virtio-rng-pci",
            "change it in Ganeti: gnt-instance modify -H kvm_extra=",
        );
    }
    // So may a URL.
    for name in
        ["cdrom_image_path", "cdrom2_image_path"].into_iter().filter(|name| value(name).contains("://"))
    {
        values.remove(name);
        found.refuse(
            format!("{name} is a URL"),
            format!("change it in Ganeti: gnt-instance modify -H {name}=FILE"),
        );
    }
    if values.remove("migration_mode").is_some_and(|mode| mode != "live") {
        found.note("migration_mode is not imported", "migrations are always live");
    }
    respell(&mut values);
    translate(&values, "-H ", found)
}

/// Translates the effective hypervisor parameters of an instance into those that give it the same machine.
pub(super) fn machine(mut values: Texts, found: &mut Assessment) -> Overrides<HvParams> {
    let value = |name: &str| values.get(name).map_or("", String::as_str);
    if value("kvm_extra").contains("virtio-rng-pci,") {
        found.reboot("the random number generator of kvm_extra has options", "import it with a reboot");
        found.note(
            "the options of the random number generator are not imported",
            "it gets the first free PCI slot, and no rate limit",
        );
    }
    pin_machine(&mut values);
    let own =
        hypervisor(values, found).without(|name| HvParams::def(name).is_some_and(|def| def.is_cluster_only));
    let hv = crate::params::resolve(&[&own]);
    if hv.machine_version.chipset() != Chipset::Pc {
        found.refuse(
            format!("machine_version={} is not a pc type", hv.machine_version.as_str()),
            "move it with an export and an import",
        );
    }
    if hv.disk_type == DiskType::Ide {
        found.reboot("it has IDE disks", "import it with a reboot");
    }
    if hv.cdrom_types() != [None; 2] {
        found.reboot("it has a CD-ROM image", "import it with a reboot");
    }
    if hv.cdrom_types().iter().flatten().any(|model| *model != CdromType::Ide) {
        found.note(
            "its CD-ROM drive gets an address after the disks, whose names may change",
            "make sure that the guest mounts by UUID or label",
        );
    }
    own
}

/// Replaces the hypervisor values that Ganeti reads differently with what they mean there.
pub(crate) fn respell(values: &mut Texts) {
    let value = |name: &str| values.get(name).map_or("", String::as_str);
    for (applies, name, meaning) in [
        (value("disk_cache") == "default", "disk_cache", "writeback"),
        (value("disk_aio") == "native", "disk_cache", "none"),
        (value("disk_discard") == "default", "disk_discard", "ignore"),
        (value("vhost_net") == "False", "virtio_net_queues", "1"),
    ] {
        if applies {
            values.insert(name.to_owned(), meaning.to_owned());
        }
    }
}

/// Adds the hypervisor values that Ganeti's machine implies.
pub(crate) fn pin_machine(values: &mut Texts) {
    let value = |name: &str| values.get(name).map_or("", String::as_str);
    let layout =
        if value("kvm_extra").trim().is_empty() { MachineLayout::Ganeti } else { MachineLayout::GanetiRng };
    let has_cdrom = !(value("cdrom_image_path").is_empty() && value("cdrom2_image_path").is_empty());
    let cdrom = if has_cdrom && value("disk_type") == "paravirtual" { "paravirtual" } else { "" };
    for (name, implied) in [
        ("machine_layout", layout.as_str()),
        ("machine_version", "pc"),
        ("cpu_type", "qemu64"),
        ("firmware", "bios"),
        ("cdrom_disk_type", cdrom),
        // Files that cfgupgrade has converted may lack these.
        ("use_guest_agent", "False"),
        ("kvm_pci_reservations", "12"),
        ("scsi_controller_type", "lsi"),
    ] {
        let value = values.entry(name.to_owned()).or_default();
        if value.is_empty() {
            implied.clone_into(value);
        }
    }
}
