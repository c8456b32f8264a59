//! The actions on entries of the trash. Their object is the entry's UUID.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Kind, required},
};
use crate::console::ui::Tab;

pub(crate) const ALL: &[&Action] = &[&RESTORE, &REVERT, &PURGE];

pub(crate) const RESTORE: Action = Action {
    scope: Scope::Object(Tab::TRASH),
    name: "restore",
    title: "Restore as an instance",
    about: "Brings a removed instance back, or makes a new instance of other disks. The instance stays down.",
    is_harsh: false,
    row: &ops::TrashRestore::ROW,
    fields: &[required("name", "Name", "", Kind::Text)],
    operation: |entry, form| {
        Ok(Operation::TrashRestore(v1::TrashRestore {
            entry,
            name: form.value("name").to_owned(),
            placement: None,
        }))
    },
};

pub(crate) const REVERT: Action = Action {
    scope: Scope::Object(Tab::TRASH),
    name: "put-back",
    title: "Put back",
    about: "Gives the instance this data back. For disks it must be down, and those that they replace go to the trash.",
    is_harsh: true,
    row: &ops::TrashRevert::ROW,
    fields: &[required("instance", "Instance", "", Kind::Fixed)],
    operation: |entry, form| {
        Ok(Operation::TrashRevert(v1::TrashRevert {
            entry,
            instance: form.value("instance").to_owned(),
            placement: None,
        }))
    },
};

pub(crate) const PURGE: Action = Action {
    scope: Scope::Object(Tab::TRASH),
    name: "purge",
    title: "Purge",
    about: "Permanently deletes the data.",
    is_harsh: true,
    row: &ops::TrashPurge::ROW,
    fields: &[],
    operation: |entry, _| Ok(Operation::TrashPurge(v1::TrashPurge { entry })),
};
