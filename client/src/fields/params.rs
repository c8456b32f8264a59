//! Fields of hypervisor, backend and OS parameters.

use muster_core::params::{BeParams, HvParams, Layer, ParamDef, Params, Setting, Support, ValueKind};
use muster_proto::{
    convert::params::settings,
    v1::{InstanceInfo, Parameter},
};
use serde_json::{Map, Value as Json, json};

use super::{Kind, field::InstanceField as Field};

/// Parameters of Ganeti's Xen, LXC and chroot hypervisors. Clients that ask for every field expect them.
const FOREIGN: &str = "blockdev_prefix bootloader_args bootloader_path cpu_cap cpu_weight cpuid device_model devices \
    drop_capabilities extra_cgroups extra_config init_script num_ttys pae pci_pass startup_timeout use_bootloader \
    vif_script vif_type viridian";

/// The fields whose title in Ganeti is not their name.
const TITLES: [(&str, &str); 13] = [
    ("be/auto_balance", "Auto_balance"),
    ("be/minmem", "ConfigMinMem"),
    ("hv/acpi", "ACPI"),
    ("hv/boot_order", "Boot_order"),
    ("hv/cdrom_image_path", "CDROM_image_path"),
    ("hv/cpu_type", "cpu_type"),
    ("hv/disk_type", "Disk_type"),
    ("hv/initrd_path", "Initrd_path"),
    ("hv/kernel_path", "Kernel_path"),
    ("hv/nic_type", "NIC_type"),
    ("hv/pae", "PAE"),
    ("hv/pci_pass", "pci_pass"),
    ("hv/vnc_bind_address", "VNC_bind_address"),
];

fn title(name: &str) -> &str {
    TITLES.iter().find(|(field, _)| *field == name).map_or(name, |(_, title)| title)
}

/// Converts the text of a parameter to the JSON type of its row. An empty number or boolean is null.
pub fn param_json(def: &ParamDef, value: &str) -> Json {
    match def.kind {
        ValueKind::Bool => json!((!value.is_empty()).then(|| value == "True")),
        ValueKind::Number | ValueKind::Size => json!(value.parse::<u64>().ok()),
        ValueKind::Choice(_) | ValueKind::Path | ValueKind::Text => json!(value),
    }
}

/// Lists every accepted parameter of a family by name, including those of Ganeti that have no effect.
pub fn all_settings<T: Params>(params: &[Parameter]) -> Vec<Setting> {
    let mut all = settings::<T>(params);
    for def in T::OTHERS.iter().filter(|def| def.support != Support::Refused) {
        if all.iter().all(|setting| setting.def.name != def.name) {
            all.push(Setting { def, value: def.default.to_owned(), layer: Layer::BuiltIn });
        }
    }
    all.sort_by_key(|setting| setting.def.name);
    all
}

/// Returns the effective value of one parameter.
pub(super) fn effective<T: Params>(def: &ParamDef, params: &[Parameter]) -> Json {
    let setting = settings::<T>(params).into_iter().find(|setting| setting.def.name == def.name);
    param_json(def, setting.as_ref().map_or(def.default, |setting| &setting.value))
}

fn object(settings: impl IntoIterator<Item = Setting>) -> Map<String, Json> {
    let entry = |setting: Setting| (setting.def.name.to_owned(), param_json(setting.def, &setting.value));
    settings.into_iter().map(entry).collect()
}

/// Returns the parameters that the instance sets itself.
pub(super) fn custom<T: Params>(params: &[Parameter]) -> Json {
    if params.is_empty() {
        return json!({});
    }
    Json::Object(object(settings::<T>(params).into_iter().filter(|setting| setting.layer == Layer::Instance)))
}

pub(super) fn kind(def: &ParamDef) -> Kind {
    match def.kind {
        ValueKind::Bool => Kind::Bool,
        ValueKind::Number => Kind::Number,
        ValueKind::Size => Kind::Size,
        ValueKind::Choice(_) | ValueKind::Path | ValueKind::Text => Kind::Text,
    }
}

/// Returns the first sentence of a row's description, or the reason why it is not honoured.
pub(super) fn description(def: &ParamDef) -> String {
    match def.support {
        Support::Honoured(_) => {
            def.doc.split(". ").next().unwrap_or_default().trim_end_matches('.').to_owned()
        }
        Support::Ignored => format!("No effect: {}", def.doc),
        Support::Fixed | Support::Refused => format!("Cannot be changed: {}", def.doc),
    }
}

fn of_table<T: Params + 'static>(prefix: &str, params: fn(&InstanceInfo) -> &[Parameter]) -> Vec<Field> {
    let field = |def: &'static ParamDef| {
        let name = format!("{prefix}/{}", def.name);
        Field::new(&name, title(&name), kind(def), &description(def), move |it| {
            effective::<T>(def, params(it))
        })
    };
    T::TABLE.iter().chain(T::OTHERS).map(field).collect()
}

fn foreign(name: &str) -> Field {
    let name = format!("hv/{name}");
    Field::new(&name, title(&name), Kind::Other, "Not available: it belongs to another hypervisor", |_| {
        Json::Null
    })
}

fn os_params<'a>(params: impl Iterator<Item = &'a Parameter>) -> Json {
    Json::Object(params.map(|param| (param.name.clone(), json!(param.value))).collect())
}

pub(super) fn fields() -> Vec<Field> {
    let map = |name, title, description, getter: fn(&InstanceInfo) -> Json| {
        Field::new(name, title, Kind::Other, description, getter)
    };
    let mut fields = vec![
        map("hvparams", "HypervisorParameters", "Effective hypervisor parameters", |it| {
            Json::Object(object(all_settings::<HvParams>(&it.hv_params)))
        }),
        map("beparams", "BackendParameters", "Effective backend parameters", |it| {
            let mut params = object(all_settings::<BeParams>(&it.be_params));
            params.insert("memory".to_owned(), json!(it.memory_mib));
            Json::Object(params)
        }),
        map("osparams", "OpSysParameters", "Effective OS parameters", |it| os_params(it.os_params.iter())),
        map("custom_hvparams", "CustomHypervisorParameters", "Its own hypervisor parameters", |it| {
            custom::<HvParams>(&it.hv_params)
        }),
        map("custom_beparams", "CustomBackendParameters", "Its own backend parameters", |it| {
            custom::<BeParams>(&it.be_params)
        }),
        map("custom_osparams", "CustomOpSysParameters", "Its own OS parameters", |it| {
            os_params(it.os_params.iter().filter(|param| param.source == Layer::Instance.as_str()))
        }),
    ];
    fields.extend(of_table::<BeParams>("be", |it| &it.be_params));
    fields.extend(of_table::<HvParams>("hv", |it| &it.hv_params));
    fields.extend(FOREIGN.split_whitespace().map(foreign));
    fields
}
