//! The actions on an instance's disks and NICs. They identify a device by its UUID, because indexes shift.

use muster_core::{
    ops::{self, Operation as _},
    params::NicParams,
};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{CONFIRM, Field, Kind, NIC, SIZE_HINT, Suggest, optional, required},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] =
    &[&CDROM, &ADD_DISK, &GROW_DISK, &REMOVE_DISK, &MOVE_DISKS, &ADD_NIC, &EDIT_NIC, &REMOVE_NIC];

const DEVICE: Field = required("device", "Device", "", Kind::Hidden);
const NAME: Field = optional("name", "Name", "Optional", Kind::Text);
const NETWORK: Field = optional(
    "network",
    "Network",
    "With \"none\", the NIC parameters set the connection",
    Kind::Name(Suggest::Networks),
);
const IP: Field =
    optional("ip", "IP address", "\"pool\" for the network's first free address, or \"none\"", Kind::Text);
const MAC: Field = optional("mac", "MAC address", "Optional", Kind::Text).privileged();

/// Describes a change of the form's device, with those of the named fields that are filled in.
fn change(action: &str, form: &PageRequest, fields: &[&str]) -> v1::DeviceChange {
    let values = fields.iter().filter_map(|name| Some(((*name).to_owned(), form.text(name)?))).collect();
    v1::DeviceChange { action: action.to_owned(), device: form.value(DEVICE.name).to_owned(), values }
}

fn change_nic(instance: String, action: &str, form: &PageRequest) -> Result<Operation, Refusal> {
    let mut nic = change(action, form, &["network", "ip", "mac", "name"]);
    nic.values.extend(form.parameters::<NicParams>(&NIC)?);
    if action == "modify" && nic.values.is_empty() {
        return Err(Refusal::bad("nothing to change: fill in a field"));
    }
    Ok(Operation::InstanceModify(v1::InstanceModify {
        instance,
        nics: vec![nic],
        hotplug: "if-possible".to_owned(),
        ..Default::default()
    }))
}

pub(crate) const ADD_DISK: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "add-disk",
    title: "Add disk",
    about: "Adds an empty disk. A running guest gets it at once, if it can.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[required("size", "Size", SIZE_HINT, Kind::Text), NAME],
    operation: |instance, form| {
        let disks = vec![change("add", form, &["size", "name"])];
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, disks, ..Default::default() }))
    },
};

pub(crate) const GROW_DISK: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "grow-disk",
    title: "Grow disk",
    about: "Afterwards, grow the partition and the file system in the guest. A disk cannot shrink.",
    is_harsh: false,
    row: &ops::DiskGrow::ROW,
    fields: &[DEVICE, required("size", "New size", SIZE_HINT, Kind::Text)],
    operation: |instance, form| {
        Ok(Operation::DiskGrow(v1::DiskGrow {
            instance,
            disk: form.value(DEVICE.name).to_owned(),
            by_mib: form.size("size")?.unwrap_or_default(),
            absolute: true,
            ..Default::default()
        }))
    },
};

pub(crate) const REMOVE_DISK: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "remove-disk",
    title: "Remove disk",
    about: "Removes the disk. The trash keeps it, if it has room. Unmount it in the guest first.",
    is_harsh: true,
    row: &ops::InstanceModify::ROW,
    fields: &[DEVICE, CONFIRM],
    operation: |instance, form| {
        form.confirmed(&instance)?;
        let disks = vec![change("remove", form, &[])];
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, disks, ..Default::default() }))
    },
};

pub(crate) const MOVE_DISKS: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "move-disks",
    title: "Move disks",
    about: "Copies all disks into another storage pool, and deletes the old volumes.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[required("pool", "Pool", "", Kind::Name(Suggest::Pools))],
    operation: |instance, form| {
        Ok(Operation::InstanceModify(v1::InstanceModify {
            instance,
            pool: form.text("pool"),
            ..Default::default()
        }))
    },
};

pub(crate) const ADD_NIC: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "add-nic",
    title: "Add NIC",
    about: "A running guest gets the NIC at once, if it can.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[NETWORK, IP, MAC, NAME, NIC],
    operation: |instance, form| change_nic(instance, "add", form),
};

pub(crate) const EDIT_NIC: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "edit-nic",
    title: "Edit NIC",
    about: "Empty fields keep their values. A running guest is reconnected at once, but keeps its own \
            network settings.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[DEVICE, NETWORK, IP, MAC, NAME, NIC],
    operation: |instance, form| change_nic(instance, "modify", form),
};

pub(crate) const REMOVE_NIC: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "remove-nic",
    title: "Remove NIC",
    about: "Unplugs the NIC, and releases its addresses.",
    is_harsh: true,
    row: &ops::InstanceModify::ROW,
    fields: &[DEVICE],
    operation: |instance, form| change_nic(instance, "remove", form),
};

pub(crate) const CDROM: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "cdrom",
    title: "Change CD-ROM",
    about: "A running guest gets the disc at once, if it has a drive. The boot order applies from its next start.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[
        optional("iso", "ISO image", "Leave empty to eject the disc", Kind::Name(Suggest::Isos)),
        optional(
            "boot",
            "Boot from",
            "",
            Kind::Choice(&[("disk", "disk"), ("cdrom", "CD-ROM"), ("network", "network")]),
        ),
    ],
    operation: |instance, form| {
        let image = ("cdrom_image_path".to_owned(), form.value("iso").to_owned());
        // An empty drive cannot be booted from.
        let boot = form
            .text("boot")
            .map(|device| if device == "cdrom" && image.1.is_empty() { "disk".to_owned() } else { device });
        let boot = boot.map(|device| ("boot_order".to_owned(), device));
        let hv_params = boot.into_iter().chain([image]).collect();
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, hv_params, ..Default::default() }))
    },
};
