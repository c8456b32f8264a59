//! The actions on an instance's name, SSH keys and operating system.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    creation::ssh_keys,
    forms::{CONFIRM, Kind, Suggest, optional, required},
};
use crate::{answer::Refusal, console::ui::Tab};

pub(crate) const ALL: &[&Action] = &[&RENAME, &EDIT_KEYS, &REINSTALL, &MAKE_IMAGE];

pub(crate) const RENAME: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "rename",
    title: "Rename",
    about: "The instance keeps its addresses, snapshots and backups. It must be shut down.",
    is_harsh: false,
    row: &ops::InstanceRename::ROW,
    fields: &[required("name", "New name", "", Kind::Text)],
    operation: |instance, form| {
        Ok(Operation::InstanceRename(v1::InstanceRename {
            instance,
            new_name: form.value("name").to_owned(),
        }))
    },
};

pub(crate) const EDIT_KEYS: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "ssh-keys",
    title: "Edit SSH keys",
    about: "cloud-init installs new keys at the next start. It deletes none, so remove an old key in the guest too.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[optional("ssh_keys", "SSH public keys", "One on each line", Kind::Document)],
    operation: |instance, form| {
        if !form.has("ssh_keys") {
            return Err(Refusal::bad("the field ssh_keys is missing; an empty one removes the keys"));
        }
        let keys = ssh_keys(form.value("ssh_keys"))?;
        let enabled = (!keys.items.is_empty()).then_some(true);
        let cloud_init = Some(v1::CloudInitChange { enabled, ssh_keys: Some(keys), ..Default::default() });
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, cloud_init, ..Default::default() }))
    },
};

pub(crate) const REINSTALL: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "reinstall",
    title: "Reinstall",
    about: "Shuts the guest down, overwrites its system disk with a new installation, and starts it.",
    is_harsh: true,
    row: &ops::InstanceRebuild::ROW,
    fields: &[optional("os", "Image", "Leave empty for the present one", Kind::Name(Suggest::Oses)), CONFIRM],
    operation: |instance, form| {
        form.confirmed(&instance)?;
        let reinstall = Some(v1::InstanceReinstall { instance, os: form.text("os"), ..Default::default() });
        Ok(Operation::InstanceRebuild(v1::InstanceRebuild { reinstall, start: true }))
    },
};

pub(crate) const MAKE_IMAGE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "make-image",
    title: "Make image",
    about: "Copies the first disk into an image for new instances, with all the secrets on it. A running guest is shut down \
            for the copy, and started again.",
    is_harsh: false,
    row: &ops::OsCapture::ROW,
    fields: &[
        required("name", "Name of the image", "A project's image is named PROJECT.NAME", Kind::Text),
        optional(
            "project",
            "Project",
            "The only project that may use the image; empty for all",
            Kind::Name(Suggest::Projects),
        )
        .privileged(),
    ],
    operation: |instance, form| {
        Ok(Operation::OsCapture(v1::OsCapture {
            instance,
            name: form.image_name(),
            project: form.text("project"),
        }))
    },
};
