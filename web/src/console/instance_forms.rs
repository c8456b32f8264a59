//! The forms that create and modify an instance. Their parameters come from the tables of `core`.

use muster_core::{
    cloud_init::SshKey,
    params::{BeParams, HvParams, NicParams, Params},
};
use muster_proto::v1::{CloudInitChange, DeviceSettings, InstanceAdd, InstanceModify, TextList};

use super::{
    forms::{Field, Kind},
    request::PageRequest,
};
use crate::answer::Refusal;

const fn table<T: Params>(name: &'static str, label: &'static str) -> Field {
    let hint = "An empty field changes nothing, and \"default\" selects the cluster's value.";
    Field { name, label, hint, kind: Kind::Parameters(T::TABLE) }
}

pub(super) const HYPERVISOR: Field = table::<HvParams>("hv", "Hypervisor parameters");
pub(super) const BACKEND: Field = table::<BeParams>("be", "Backend parameters");
pub(super) const NIC: Field = table::<NicParams>("nic", "NIC parameters");

/// Returns the cloud-init settings for the SSH key that was entered, if any.
fn cloud_init(form: &PageRequest) -> Result<Option<CloudInitChange>, Refusal> {
    let Some(line) = form.text("ssh_key") else { return Ok(None) };
    let key = SshKey::parse(&line).map_err(|why| Refusal::bad(why.to_string()))?;
    Ok(Some(CloudInitChange {
        ssh_keys: Some(TextList { items: vec![key.into()] }),
        ..CloudInitChange::default()
    }))
}

pub(super) fn creation(form: &PageRequest) -> Result<InstanceAdd, Refusal> {
    let (template, values) = (form.value("template"), form.parameters::<NicParams>(&NIC)?);
    Ok(InstanceAdd {
        name: form.value("name").to_owned(),
        primary: form.value("primary").to_owned(),
        secondary: form.text("secondary"),
        disk_template: if template.is_empty() { "mirror" } else { template }.to_owned(),
        disk_size_mib: form.number("disk")?.unwrap_or_default(),
        memory_mib: form.number("memory")?.unwrap_or_default(),
        vcpus: form.number("vcpus")?.unwrap_or_default(),
        ip: form.text("ip"),
        os: form.value("os").to_owned(),
        no_start: form.switch("no_start"),
        network: form.text("network"),
        nics: if values.is_empty() { Vec::new() } else { vec![DeviceSettings { values }] },
        hv_params: form.parameters::<HvParams>(&HYPERVISOR)?,
        be_params: form.parameters::<BeParams>(&BACKEND)?,
        cloud_init: cloud_init(form)?,
        ..InstanceAdd::default()
    })
}

pub(super) fn modification(instance: String, form: &PageRequest) -> Result<InstanceModify, Refusal> {
    let change = InstanceModify {
        memory_mib: form.number("memory")?,
        vcpus: form.number("vcpus")?,
        hv_params: form.parameters::<HvParams>(&HYPERVISOR)?,
        be_params: form.parameters::<BeParams>(&BACKEND)?,
        ..InstanceModify::default()
    };
    if change == InstanceModify::default() {
        return Err(Refusal::bad("nothing to change: enter a memory size, a number of vCPUs or a parameter"));
    }
    Ok(InstanceModify { instance, ..change })
}
