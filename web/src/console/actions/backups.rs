//! The actions on snapshots, clones, backups and backup schedules.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    creation::{PRIMARY, TEMPLATE},
    forms::{CONFIRM, Field, Kind, Suggest, optional, required},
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
    &ADD_SCHEDULE,
    &EDIT_SCHEDULE,
    &REMOVE_SCHEDULE,
];

const SAVED: Field = required("name", "Snapshot", "", Kind::Fixed);
const STORE: Field = required("node", "Node that stores the backups", "", Kind::Name(Suggest::Nodes));
const STORED_ON: Field = required("node", "Stored on", "", Kind::Fixed);
const GENERATION: Field = optional("generation", "Generation", "", Kind::Fixed);
const SCHEDULE: Field = required("name", "Schedule", "", Kind::Fixed);
const AT: Field = optional("at", "Time", "By default 02:00", Kind::Text);
const ZONE: Field = optional("time_zone", "Time zone", "Such as Europe/Berlin; by default UTC", Kind::Text);
const INSTANCES: Field = optional("instances", "Instances", "Separated by spaces", Kind::Text);
const TAGS: Field =
    optional("tags", "Tags", "Also backs up every instance that has one of these", Kind::Text);
const DAILY: Field = optional("keep_daily", "Daily backups to keep", "By default 7", Kind::Text);
const WEEKLY: Field = optional("keep_weekly", "Weekly backups to keep", "By default 4", Kind::Text);

fn schedule(form: &PageRequest) -> Result<v1::ScheduleSettings, Refusal> {
    let list = |name| form.has(name).then(|| v1::TextList { items: form.words(name) });
    Ok(v1::ScheduleSettings {
        node: form.text("node"),
        at: form.text("at"),
        time_zone: form.text("time_zone"),
        instances: list("instances"),
        tags: list("tags"),
        keep_daily: form.number("keep_daily")?,
        keep_weekly: form.number("keep_weekly")?,
        ..Default::default()
    })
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
    about: "Restores the disks and the configuration. Everything written since the snapshot is lost.",
    is_harsh: true,
    row: &ops::SnapshotRollback::ROW,
    fields: &[SAVED, CONFIRM],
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
    about: "Permanently deletes the snapshot.",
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
    about: "Adds a generation with the changes since the last one on that node. A guest keeps running.",
    is_harsh: false,
    row: &ops::BackupExport::ROW,
    fields: &[STORE],
    operation: |instance, form| {
        Ok(Operation::BackupExport(v1::BackupExport {
            instance,
            node: form.value("node").to_owned(),
            incremental: true,
            no_shutdown: true,
            ..Default::default()
        }))
    },
};

pub(crate) const RESTORE: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "restore",
    title: "Restore",
    about: "Creates a new, stopped instance from the backup. To get the same name and addresses, remove \
            the original first.",
    is_harsh: false,
    row: &ops::InstanceAdd::ROW,
    fields: &[
        required("export", "Backup", "", Kind::Hidden),
        optional("project", "Project", "", Kind::Hidden),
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
    fields: &[required("export", "Backup", "", Kind::Hidden), STORED_ON, GENERATION],
    operation: |instance, form| {
        let backup = Some(v1::BackupChoice { id: form.text("export"), ..Default::default() });
        Ok(Operation::BackupDrill(v1::BackupDrill { instance, backup, ..Default::default() }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::BACKUPS),
    name: "remove",
    title: "Remove backup",
    about: "Permanently deletes this backup. Other generations stay complete.",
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

pub(crate) const ADD_SCHEDULE: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "new-schedule",
    title: "Add schedule",
    about: "Backs up instances once a day, while they run.",
    is_harsh: false,
    row: &ops::ScheduleAdd::ROW,
    fields: &[required("name", "Name", "", Kind::Text), STORE, AT, ZONE, INSTANCES, TAGS, DAILY, WEEKLY],
    operation: |_, form| {
        Ok(Operation::ScheduleAdd(v1::ScheduleAdd {
            name: form.value("name").to_owned(),
            settings: Some(schedule(form)?),
        }))
    },
};

pub(crate) const EDIT_SCHEDULE: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "edit-schedule",
    title: "Edit schedule",
    about: "If you keep fewer backups, the next run deletes the others.",
    is_harsh: false,
    row: &ops::ScheduleModify::ROW,
    fields: &[SCHEDULE, STORE, AT, ZONE, INSTANCES, TAGS, DAILY, WEEKLY],
    operation: |_, form| {
        Ok(Operation::ScheduleModify(v1::ScheduleModify {
            name: form.value("name").to_owned(),
            settings: Some(schedule(form)?),
        }))
    },
};

pub(crate) const REMOVE_SCHEDULE: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "remove-schedule",
    title: "Remove schedule",
    about: "No further backups are taken. Existing ones stay.",
    is_harsh: true,
    row: &ops::ScheduleRemove::ROW,
    fields: &[SCHEDULE],
    operation: |_, form| {
        Ok(Operation::ScheduleRemove(v1::ScheduleRemove { name: form.value("name").to_owned() }))
    },
};
