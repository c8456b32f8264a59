//! The actions on snapshots, clones and backups.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    creation::{PRIMARY, TEMPLATE},
    forms::{CONFIRM, Field, Kind, Placeholders, Suggest, optional, required},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[
    &SNAPSHOT,
    &CLONE,
    &ROLL_BACK,
    &REMOVE_SNAPSHOT,
    &BACK_UP,
    &RESTORE,
    &VERIFY,
    &DRILL,
    &REMOVE,
    &RESTORE_IN_PLACE,
];

const SAVED: Field = required("name", "Snapshot", "", Kind::Fixed);
const STORE: Field = optional("node", "Node that stores the backups", "", Kind::Name(Suggest::Nodes));
const STORED_ON: Field = required("node", "Stored on", "", Kind::Fixed);
const GENERATION: Field = optional("generation", "Generation", "", Kind::Fixed);
const TAKEN: Field = optional("taken", "Taken (UTC)", "", Kind::Fixed);
const BACKUP: Field = required("export", "Backup", "", Kind::Hidden);
const REMOTE: Field = optional("remote", "Remote", "", Kind::Fixed);

/// Returns the node for an instance's backup: the one that has the last, or else one that does not run the instance.
pub(super) async fn defaults(form: &PageRequest, instance: &str) -> Result<Placeholders, Refusal> {
    let (data, instance) = (&form.data, form.data.instance(instance).await?);
    let nodes = data.project(&instance.project).await.map(|it| it.nodes).unwrap_or_default();
    let last = data
        .backups(Some(&instance.name))
        .await?
        .into_iter()
        .map(|it| it.node)
        .find(|node| nodes.contains(node));
    let node = last.or(nodes.into_iter().find(|node| *node != instance.primary)).unwrap_or(instance.primary);
    Ok(Placeholders::from([("node".to_owned(), node)]))
}

fn chosen_backup(form: &PageRequest) -> Option<v1::BackupChoice> {
    Some(v1::BackupChoice { id: form.text("export"), remote: form.text("remote"), ..Default::default() })
}

pub(crate) const SNAPSHOT: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "snapshot",
    title: "Take snapshot",
    about: "Saves the disks and the configuration, but not the memory. A guest keeps running.",
    is_harsh: false,
    row: &ops::SnapshotCreate::ROW,
    fields: &[optional("name", "Name", "By default the time in UTC", Kind::Text)],
    operation: |instance, form| {
        Ok(Operation::SnapshotCreate(v1::SnapshotCreate { instance, name: form.text("name") }))
    },
};

pub(crate) const CLONE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "clone",
    title: "Clone",
    about: "Creates and starts a copy with its own addresses and cloud-init identity. The source keeps running.",
    is_harsh: false,
    row: &ops::InstanceAdd::ROW,
    fields: &[
        required("name", "Name of the new instance", "", Kind::Text),
        optional("snapshot", "Snapshot", "Leave empty to copy the instance as it is now", Kind::Text),
        optional("keep_tpm", "Copy its TPM with the keys, instead of creating a new one", "", Kind::Switch),
        PRIMARY,
    ],
    operation: |instance, form| {
        Ok(Operation::InstanceAdd(v1::InstanceAdd {
            name: form.value("name").to_owned(),
            primary: form.value("primary").to_owned(),
            clone_of: Some(v1::CloneSource {
                instance,
                snapshot: form.text("snapshot"),
                keep_tpm: form.switch("keep_tpm"),
                ..Default::default()
            }),
            ..Default::default()
        }))
    },
};

pub(crate) const ROLL_BACK: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "rollback",
    title: "Roll back",
    about: "Restores the disks and the configuration. Everything written since the snapshot is given up. A running \
            guest is shut down, and started again.",
    is_harsh: true,
    row: &ops::SnapshotRollback::ROW,
    fields: &[SAVED, TAKEN, CONFIRM],
    operation: |instance, form| {
        form.confirmed(&instance)?;
        Ok(Operation::SnapshotRollback(v1::SnapshotRollback {
            instance,
            name: form.text("name"),
            placement: None,
        }))
    },
};

pub(crate) const REMOVE_SNAPSHOT: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "remove-snapshot",
    title: "Remove snapshot",
    about: "Removes the snapshot. The trash keeps it, if it has room.",
    is_harsh: true,
    row: &ops::SnapshotRemove::ROW,
    fields: &[SAVED],
    operation: |instance, form| {
        Ok(Operation::SnapshotRemove(v1::SnapshotRemove { instance, name: form.text("name") }))
    },
};

pub(crate) const BACK_UP: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "backup",
    title: "Back up",
    about: "Adds a backup, which stores the changes since the last one on that node. A guest keeps running.",
    is_harsh: false,
    row: &ops::BackupExport::ROW,
    fields: &[
        STORE,
        optional("remote", "Remote", "Optional: also uploads the backup", Kind::Name(Suggest::Remotes)),
    ],
    operation: |instance, form| {
        if !form.switch("node") {
            return Err(Refusal::bad("name the node that stores the backups"));
        }
        Ok(Operation::BackupExport(v1::BackupExport {
            instance,
            node: form.value("node").to_owned(),
            incremental: true,
            remote: form.text("remote"),
            no_shutdown: true,
            ..Default::default()
        }))
    },
};

pub(crate) const RESTORE: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "restore",
    title: "Restore as new",
    about: "Creates a new, stopped instance from the backup. To get the same name and addresses, remove \
            the original first.",
    is_harsh: false,
    row: &ops::InstanceAdd::ROW,
    fields: &[
        BACKUP,
        optional("project", "Project", "", Kind::Hidden),
        REMOTE,
        STORED_ON,
        GENERATION,
        required("name", "Name of the new instance", "", Kind::Text),
        TEMPLATE,
        PRIMARY,
    ],
    operation: |_, form| {
        let source = v1::ImportSource {
            node: form.value("node").to_owned(),
            export: form.value("export").to_owned(),
            remote: form.text("remote"),
            ..Default::default()
        };
        Ok(Operation::InstanceAdd(v1::InstanceAdd {
            name: form.value("name").to_owned(),
            primary: form.value("primary").to_owned(),
            disk_template: form.value("template").to_owned(),
            pool: form.text("pool"),
            source: Some(source),
            no_start: true,
            ..Default::default()
        }))
    },
};

pub(crate) const RESTORE_IN_PLACE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "restore",
    title: "Restore in place",
    about: "Replaces the disks with those of the backup. Everything written since is given up. A running guest is shut down, \
            and started again.",
    is_harsh: true,
    row: &ops::InstanceRestore::ROW,
    fields: &[BACKUP, REMOTE, GENERATION, TAKEN, CONFIRM],
    operation: |instance, form| {
        form.confirmed(&instance)?;
        Ok(Operation::InstanceRestore(v1::InstanceRestore {
            instance,
            backup: chosen_backup(form),
            ..Default::default()
        }))
    },
};

pub(crate) const VERIFY: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "verify",
    title: "Verify",
    about: "Reads the backup and checks its checksums.",
    is_harsh: false,
    row: &ops::BackupVerify::ROW,
    fields: &[STORED_ON, GENERATION],
    operation: |instance, form| {
        Ok(Operation::BackupVerify(v1::BackupVerify {
            instance,
            node: form.value("node").to_owned(),
            generation: form.number("generation")?,
        }))
    },
};

pub(crate) const DRILL: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "drill",
    title: "Restore drill",
    about: "Boots the backup in a temporary instance without a network, and removes that again.",
    is_harsh: false,
    row: &ops::BackupDrill::ROW,
    fields: &[BACKUP, STORED_ON, GENERATION],
    operation: |instance, form| {
        let backup = chosen_backup(form);
        Ok(Operation::BackupDrill(v1::BackupDrill { instance, backup, ..Default::default() }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "remove",
    title: "Remove backup",
    about: "Removes this backup. The trash keeps it, if it has room. Other backups stay complete.",
    is_harsh: true,
    row: &ops::BackupRemove::ROW,
    fields: &[optional("export", "Backup", "", Kind::Hidden), STORED_ON, GENERATION],
    operation: |instance, form| {
        Ok(Operation::BackupRemove(v1::BackupRemove {
            instance,
            node: form.value("node").to_owned(),
            generation: form.number("generation")?,
            all: false,
            uuid: form.text("export"),
        }))
    },
};
