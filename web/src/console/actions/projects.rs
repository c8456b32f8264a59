//! The actions on projects.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Field, Kind, SIZE_HINT, Suggest, optional, required, row},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[&ADD, &MODIFY, &REMOVE, &MOVE_INSTANCE];

const NAMES_HINT: &str = "Names, \"all\" or \"none\"";
const DESCRIPTION: Field = optional("description", "Description", "", Kind::Text);
const COUNTS: Field = row(&[
    optional("instances", "Instance quota", "", Kind::Text),
    optional("vcpus", "vCPU quota", "", Kind::Text),
]);
const SIZES: Field = row(&[
    optional("memory", "Memory quota", SIZE_HINT, Kind::Text),
    optional("disk", "Disk quota", "Snapshots count too", Kind::Text),
]);
const RESOURCES: Field = row(&[
    optional("networks", "Networks", NAMES_HINT, Kind::Name(Suggest::Networks)),
    optional("pools", "Storage pools", NAMES_HINT, Kind::Text),
]);
const PLACES: Field = row(&[
    optional("images", "Images and OS definitions", NAMES_HINT, Kind::Text),
    optional("node_groups", "Node groups", NAMES_HINT, Kind::Name(Suggest::Groups)),
]);

const STORED: Field = row(&[
    optional("image", "Image quota", "The project's own images", Kind::Text),
    optional("backup", "Backup quota", "Backups that no schedule made", Kind::Text),
]);
const RIGHTS: Field = row(&[
    optional("remotes", "Remotes", NAMES_HINT, Kind::Name(Suggest::Remotes)),
    optional(
        "abilities",
        "Members may also use",
        "\"drills\", \"images\" of their own, \"all\" or \"none\"",
        Kind::Text,
    ),
]);

/// Writes a list as the form reads it.
pub(crate) fn allowed_text(allowed: Option<&v1::AllowedNames>) -> String {
    match allowed {
        Some(allowed) if allowed.all => "all".to_owned(),
        Some(allowed) if !allowed.names.is_empty() => allowed.names.join(", "),
        Some(_) | None => "none".to_owned(),
    }
}

fn settings(form: &PageRequest) -> Result<Option<v1::ProjectSettings>, Refusal> {
    let allowed = |field| match form.value(field) {
        "" => None,
        word @ ("all" | "none") => Some(v1::AllowedNames { all: word == "all", names: Vec::new() }),
        _ => Some(v1::AllowedNames { all: false, names: form.words(field) }),
    };
    let mut settings = v1::ProjectSettings {
        description: form.text("description").map(|text| if text == "none" { String::new() } else { text }),
        networks: allowed("networks"),
        pools: allowed("pools"),
        images: allowed("images"),
        node_groups: allowed("node_groups"),
        remotes: allowed("remotes"),
        abilities: allowed("abilities"),
        ..Default::default()
    };
    for key in ["instances", "vcpus", "memory_mib", "disk_mib", "image_mib", "backup_mib"] {
        let field = key.trim_end_matches("_mib");
        let limit = match form.value(field) {
            "none" => form.text(field),
            _ if field == key => form.number::<u64>(field)?.map(|count| count.to_string()),
            _ => form.size(field)?.map(|mib| mib.to_string()),
        };
        settings.quota.extend(limit.map(|limit| (key.to_owned(), limit)));
    }
    Ok(Some(settings))
}

pub(crate) const ADD: Action = Action {
    scope: Scope::Cluster(Tab::PROJECTS),
    name: "new-project",
    title: "Add project",
    about: "By default a project has no quota, and may use everything except networks, remotes, drills and its own images.",
    is_harsh: false,
    row: &ops::ProjectAdd::ROW,
    fields: &[
        required("name", "Name", "", Kind::Text),
        DESCRIPTION,
        COUNTS,
        SIZES,
        STORED,
        RESOURCES,
        PLACES,
        RIGHTS,
    ],
    operation: |_, form| {
        Ok(Operation::ProjectAdd(v1::ProjectAdd {
            name: form.value("name").to_owned(),
            settings: settings(form)?,
        }))
    },
};

pub(crate) const MODIFY: Action = Action {
    scope: Scope::Object(Tab::PROJECTS),
    name: "modify",
    title: "Modify",
    about: "An empty field keeps its value, and \"none\" removes it.",
    is_harsh: false,
    row: &ops::ProjectModify::ROW,
    fields: &[DESCRIPTION, COUNTS, SIZES, STORED, RESOURCES, PLACES, RIGHTS],
    operation: |name, form| {
        Ok(Operation::ProjectModify(v1::ProjectModify { name, settings: settings(form)? }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::PROJECTS),
    name: "remove",
    title: "Remove",
    about: "Deletes the project, which must be empty.",
    is_harsh: true,
    row: &ops::ProjectRemove::ROW,
    fields: &[],
    operation: |name, _| Ok(Operation::ProjectRemove(v1::ProjectRemove { name })),
};

pub(crate) const MOVE_INSTANCE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "change-project",
    title: "Change project",
    about: "Moves the instance to another project, with its snapshots and backups. It needs the role admin.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[required("project", "Project", "", Kind::Name(Suggest::Projects))],
    operation: |instance, form| {
        Ok(Operation::InstanceModify(v1::InstanceModify {
            instance,
            project: form.text("project"),
            ..Default::default()
        }))
    },
};
