//! Translates Ganeti's parameters, some of whose values mean something else in Muster. These are the only such rules, for
//! `config.data`, runtime files and exports alike; their readers only word the remedies.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Assessment, config::Values, extra};
use crate::params::{
    CdromType, Chipset, DiskType, HvParams, MachineLayout, Overrides, ParamChange, ParamSet, ParamValue,
    RESET, Support,
};

/// The limits that Ganeti has unless a site changes them. With these, a busy guest never finishes migrating.
const MIGRATION_DEFAULTS: [(&str, &str); 2] = [("migration_bandwidth", "32"), ("migration_downtime", "30")];

/// The values that dedicate nothing to a guest.
const UNSET: [(&str, &str); 2] = [("cpu_mask", "all"), ("mem_path", "")];

pub(crate) type Texts = BTreeMap<String, String>;

/// The reason why a parameter is not imported.
pub(crate) enum Omission {
    /// The instance works without it.
    Harmless { what: String, why: &'static str },
    /// Muster has no parameter of this name.
    Unknown { why: String },
    /// Muster cannot honour its value, but could the one in `instead`.
    Unsupported { why: String, instead: &'static str },
}

/// The parameters that have an effect in Muster, and the others by name.
pub(crate) struct Translated<T> {
    pub(crate) accepted: Overrides<T>,
    pub(crate) omitted: Vec<(String, Omission)>,
}

impl<T> Translated<T> {
    /// Reports the omissions for a cluster that still runs. `option` sets such a parameter in Ganeti.
    pub(super) fn assess(self, option: &str, found: &mut Assessment) -> Overrides<T> {
        for (name, omission) in self.omitted {
            let change = |value| format!("change it in Ganeti: gnt-instance modify {option}{name}={value}");
            match omission {
                Omission::Harmless { what, why } => found.note(format!("{what} is not imported"), why),
                Omission::Unknown { why } => found.refuse(why, change("VALUE")),
                Omission::Unsupported { why, instead } => found.refuse(why, change(instead)),
            }
        }
        self.accepted
    }
}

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

/// Translates the parameters of any family but the hypervisor's.
pub(crate) fn translate<T: ParamSet>(values: &Texts) -> Translated<T> {
    let (mut accepted, mut omitted) = (Overrides::default(), Vec::new());
    for (name, value) in values {
        let def = T::def(name);
        let mut omit = |omission| omitted.push((name.clone(), omission));
        if let Some(def) = def.filter(|def| def.support == Support::Ignored) {
            if value != def.default {
                omit(Omission::Harmless { what: format!("{name}={value}"), why: def.doc });
            }
            continue;
        }
        let fixed = def.filter(|def| def.support == Support::Fixed);
        match ParamChange::from_pairs([(name, value)]).and_then(|change| accepted.changed(&change)) {
            // The value may be a private one.
            Ok(_) if value == RESET => omit(Omission::Harmless {
                what: name.clone(),
                why: "in Muster, its value removes a parameter",
            }),
            Ok(_) if fixed.is_some() => {}
            Ok(more) => accepted = more,
            Err(why) if T::expand(name).is_err() => omit(Omission::Unknown { why: why.0 }),
            Err(why) => {
                omit(Omission::Unsupported { why: why.0, instead: fixed.map_or("VALUE", |def| def.default) })
            }
        }
    }
    Translated { accepted, omitted }
}

/// Translates hypervisor parameters, without pinning Ganeti's machine.
pub(super) fn hypervisor(mut values: Texts) -> Translated<HvParams> {
    let (given, mut omitted) = (values.clone(), Vec::new());
    let value = |name: &str| given.get(name).map_or("", String::as_str);
    let mut omit = |name: &str, omission| omitted.push((name.to_owned(), omission));
    values.retain(|name, own| {
        let is_unused = (name.starts_with("spice_") && name != "spice_bind")
            || (name.starts_with("vnc_")
                && name != "vnc_bind_address"
                && value("vnc_bind_address").is_empty())
            || (name == "kvm_path" && own.ends_with("/qemu-system-x86_64"));
        !is_unused && !MIGRATION_DEFAULTS.contains(&(name, own)) && !UNSET.contains(&(name, own))
    });
    if values.remove("kvm_extra").is_some_and(|extra| HvParams::canonical("kvm_extra", &extra).is_err()) {
        let why = extra::obstacle(value("kvm_extra")).to_owned();
        omit("kvm_extra", Omission::Unsupported { why, instead: "" });
    }
    // A URL may hold secrets.
    for name in
        ["cdrom_image_path", "cdrom2_image_path"].into_iter().filter(|name| value(name).contains("://"))
    {
        values.remove(name);
        omit(name, Omission::Unsupported { why: format!("{name} is a URL"), instead: "FILE" });
    }
    if values.remove("migration_mode").is_some_and(|mode| mode != "live") {
        omit(
            "migration_mode",
            Omission::Harmless { what: "migration_mode".to_owned(), why: "migrations are always live" },
        );
    }
    respell(&mut values);
    let rest = translate(&values);
    omitted.extend(rest.omitted);
    Translated { accepted: rest.accepted, omitted }
}

/// Translates the effective hypervisor parameters of an instance into those that give it the same machine.
pub(crate) fn of_instance(mut values: Texts) -> Translated<HvParams> {
    let (passed, rest) = extra::take_passed(values.get("kvm_extra").map_or("", String::as_str));
    if !passed.is_empty() {
        values.extend([("pci_devices".to_owned(), passed.join(":")), ("kvm_extra".to_owned(), rest)]);
    }
    pin_machine(&mut values);
    let Translated { accepted, omitted } = hypervisor(values);
    let accepted = accepted.without(|name| HvParams::def(name).is_some_and(|def| def.is_cluster_only));
    Translated { accepted, omitted }
}

/// Translates like [`of_instance`], and assesses whether the machine can be taken over in place.
pub(super) fn machine(values: Texts, found: &mut Assessment) -> Overrides<HvParams> {
    let value = |name: &str| values.get(name).map_or("", String::as_str);
    if value("kvm_extra").contains("virtio-rng-pci,") {
        found.reboot("the random number generator of kvm_extra has options", "import it with a reboot");
        found.note(
            "the options of the random number generator are not imported",
            "it gets the first free PCI slot, and no rate limit",
        );
    }
    let own = of_instance(values).assess("-H ", found);
    let hv = crate::params::resolve(&[&own]);
    if hv.machine_version.chipset() != Chipset::Pc {
        found.refuse(
            format!("machine_version={} is not a pc type", hv.machine_version.as_str()),
            "move it with an export and an import",
        );
    }
    if hv.locks_memory() {
        found.reboot(
            "it has huge pages or passed devices, which two processes cannot share",
            "import it with a reboot",
        );
    }
    for name in hv.pci_devices.names() {
        found.note(
            format!("a device of kvm_extra gets the name {name}, and a new address in the guest"),
            "first map that name under pci_devices in its node's noded.toml",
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
fn respell(values: &mut Texts) {
    let value = |name: &str| values.get(name).map_or("", String::as_str);
    for (applies, name, meaning) in [
        (value("disk_cache") == "default", "disk_cache", "writeback"),
        (value("disk_aio") == "native", "disk_cache", "none"),
        (value("disk_discard") == "default", "disk_discard", "ignore"),
        (value("vhost_net") == "False", "virtio_net_queues", "1"),
        (
            ["/dev/hugepages/", "/hugepages", "/mnt/hugepages"].contains(&value("mem_path")),
            "mem_path",
            "/dev/hugepages",
        ),
    ] {
        if applies {
            values.insert(name.to_owned(), meaning.to_owned());
        }
    }
}

/// Adds the hypervisor values that Ganeti's machine implies.
fn pin_machine(values: &mut Texts) {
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
