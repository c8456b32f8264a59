//! The actions on storage pools and images.

use muster_core::{
    ops::{self, Operation as _},
    storage::KINDS,
};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Kind, Suggest, optional, required},
};
use crate::console::ui::Tab;

pub(crate) const ALL: &[&Action] = &[&ADD_POOL, &REMOVE_POOL, &REMOVE_IMAGE];

const POOL_KINDS: [(&str, &str); KINDS.len()] = {
    let (mut choices, mut index) = ([("", ""); KINDS.len()], 0);
    while index < KINDS.len() {
        choices[index] = (KINDS[index].name, KINDS[index].name);
        index += 1;
    }
    choices
};

pub(crate) const ADD_POOL: Action = Action {
    scope: Scope::Cluster(Tab::POOLS),
    name: "new-pool",
    title: "Add pool",
    about: "Registers storage that already exists on the nodes.",
    is_harsh: false,
    row: &ops::StorageAdd::ROW,
    fields: &[
        required("name", "Name", "", Kind::Text),
        optional("kind", "Kind", "", Kind::Choice(&POOL_KINDS)),
        optional(
            "params",
            "Parameters",
            "One on each line, such as dir=/srv/disks or vg=guests",
            Kind::Lines,
        ),
        optional("groups", "Node groups", "Leave empty for all", Kind::Name(Suggest::Groups)),
    ],
    operation: |_, form| {
        Ok(Operation::StorageAdd(v1::StorageAdd {
            name: form.value("name").to_owned(),
            kind: form.value("kind").to_owned(),
            params: form.pairs("params")?,
            groups: form.words("groups"),
            ..Default::default()
        }))
    },
};

pub(crate) const REMOVE_POOL: Action = Action {
    scope: Scope::Object(Tab::POOLS),
    name: "remove",
    title: "Remove",
    about: "The cluster stops using the pool. The storage itself stays.",
    is_harsh: true,
    row: &ops::StorageRemove::ROW,
    fields: &[],
    operation: |name, _| Ok(Operation::StorageRemove(v1::StorageRemove { name, abandon: false })),
};

pub(crate) const REMOVE_IMAGE: Action = Action {
    scope: Scope::Cluster(Tab::IMAGES),
    name: "remove-image",
    title: "Remove image",
    about: "Deletes the image from all nodes. Instances that were installed from it are not affected.",
    is_harsh: true,
    row: &ops::OsRemove::ROW,
    fields: &[required("name", "Image", "", Kind::Fixed)],
    operation: |_, form| {
        Ok(Operation::OsRemove(v1::OsRemove { name: form.value("name").to_owned(), project: None }))
    },
};
