//! The actions on an instance as a whole, and the states in which they are offered.

use muster_core::{
    disk_template::{DiskTemplate, Reach},
    ops::{self, Operation as _},
    params::{BeParams, HvParams},
    status::InstanceStatus,
};
use muster_proto::{
    convert::params::resolved,
    v1::{self, operation::Operation},
};

use super::{
    action::{Action, Scope},
    backups::{BACK_UP, CLONE, SNAPSHOT},
    forms::{
        BACKEND, CONFIRM, COPY_DISKS, FENCED, Field, HYPERVISOR, Kind, SIZE_HINT, Suggest, WHOLE_BACKEND,
        optional, required, row,
    },
};
use crate::{answer::Refusal, console::ui::Tab};

pub(crate) const ALL: &[&Action] = &[
    &START,
    &SHUTDOWN,
    &REBOOT,
    &MIGRATE,
    &FAILOVER,
    &MODIFY,
    &REMOVE,
    &RESYNC,
    &ADD_TAGS,
    &REMOVE_TAGS,
    &EDIT_NOTES,
];

/// The actions that can be applied to several instances at once.
pub(crate) const FOR_SELECTIONS: &[&Action] =
    &[&START, &REBOOT, &SHUTDOWN, &MIGRATE, &SNAPSHOT, &BACK_UP, &ADD_TAGS];

/// Lists the actions that an instance's status and disks allow.
pub(crate) fn offered(instance: &v1::InstanceInfo) -> Vec<&'static Action> {
    let (mut actions, is_reachable) = match InstanceStatus::parse(&instance.status) {
        Some(InstanceStatus::Running | InstanceStatus::Paused) => {
            (vec![&REBOOT, &SHUTDOWN, &MIGRATE, &REMOVE], true)
        }
        Some(InstanceStatus::ErrorUp) => (vec![&SHUTDOWN], true),
        Some(InstanceStatus::AdminDown) => (vec![&START, &REMOVE], true),
        Some(InstanceStatus::AdminOffline) => (vec![&REMOVE], true),
        Some(InstanceStatus::ErrorDown | InstanceStatus::UserDown | InstanceStatus::Crashed) => {
            (vec![&START, &SHUTDOWN], true)
        }
        Some(InstanceStatus::WrongNode | InstanceStatus::NodeDown | InstanceStatus::NodeOffline) | None => {
            (vec![&SHUTDOWN], false)
        }
    };
    actions.extend(can_fail_over(instance).then_some(&FAILOVER));
    actions.extend(is_reachable.then_some(&MODIFY));
    if is_reachable && !instance.disks.is_empty() {
        actions.extend([&SNAPSHOT, &BACK_UP, &CLONE]);
    }
    actions.extend([&ADD_TAGS, &EDIT_NOTES]);
    actions.retain(|action| action.name != REMOVE.name || !is_protected(instance));
    if instance.standby.is_some() {
        actions.retain(|action| ![START.name, MODIFY.name, ADD_TAGS.name].contains(&action.name));
    }
    actions.sort_by_key(|action| action.is_harsh);
    actions
}

/// Whether it has delete protection, as far as the listing has its parameters.
pub(crate) fn is_protected(instance: &v1::InstanceInfo) -> bool {
    resolved::<BeParams>(&instance.be_params).protected
}

/// Whether another node has its disks.
fn can_fail_over(instance: &v1::InstanceInfo) -> bool {
    DiskTemplate::parse(&instance.disk_template).is_none_or(|template| template.reach() != Reach::Primary)
}

const TARGET: Field = optional(
    "node",
    "Target node",
    "Leave empty for the secondary node, or else the best node that has room",
    Kind::Name(Suggest::Nodes),
);
const TAGS: Field = required("tags", "Tags", "Separated by spaces", Kind::Text);

pub(crate) const START: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "start",
    title: "Start",
    about: "Starts the instance on its primary node.",
    is_harsh: false,
    row: &ops::InstanceStart::ROW,
    fields: &[
        Field { hint: "For this start only.", ..HYPERVISOR },
        Field { hint: "For this start only.", ..WHOLE_BACKEND }.privileged(),
    ],
    operation: |instance, form| {
        Ok(Operation::InstanceStart(v1::InstanceStart {
            instance,
            hv_params: form.parameters::<HvParams>(&HYPERVISOR)?,
            be_params: form.parameters::<BeParams>(&BACKEND)?,
            ..Default::default()
        }))
    },
};

pub(crate) const SHUTDOWN: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "shutdown",
    title: "Shut down",
    about: "Requests a clean shutdown, and powers the guest off if it is still running after the timeout.",
    is_harsh: true,
    row: &ops::InstanceShutdown::ROW,
    fields: &[
        optional(
            "timeout",
            "Shutdown timeout",
            "",
            Kind::Choice(&[
                ("120", "2 minutes"),
                ("30", "30 seconds"),
                ("600", "10 minutes"),
                ("0", "none: power off immediately"),
            ]),
        ),
        FENCED,
    ],
    operation: |instance, form| {
        Ok(Operation::InstanceShutdown(v1::InstanceShutdown {
            instance,
            timeout_s: form.number("timeout")?,
            fenced: form.switch("fenced"),
            force: false,
        }))
    },
};

pub(crate) const REBOOT: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "reboot",
    title: "Reboot",
    about: "The instance is briefly unavailable. Only a full reboot applies pending changes.",
    is_harsh: true,
    row: &ops::InstanceReboot::ROW,
    fields: &[optional(
        "kind",
        "Reboot type",
        "",
        Kind::Choice(&[
            ("soft", "soft: reboot the guest OS"),
            ("hard", "hard: reset without a shutdown; unwritten data is lost"),
            ("full", "full: shut down, then start again"),
        ]),
    )],
    operation: |instance, form| {
        Ok(Operation::InstanceReboot(v1::InstanceReboot {
            instance,
            kind: form.value("kind").to_owned(),
            shutdown_timeout_s: None,
        }))
    },
};

pub(crate) const MIGRATE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "migrate",
    title: "Migrate",
    about: "Moves the running instance to another node.",
    is_harsh: false,
    row: &ops::InstanceMigrate::ROW,
    fields: &[
        TARGET,
        COPY_DISKS,
        optional(
            "allow_failover",
            "Restart it on the other node if it cannot migrate live",
            "",
            Kind::Switch,
        ),
    ],
    operation: |instance, form| {
        Ok(Operation::InstanceMigrate(v1::InstanceMigrate {
            instance,
            node: form.text("node"),
            copy_disks: form.switch("copy_disks"),
            allow_failover: form.switch("allow_failover"),
            ..Default::default()
        }))
    },
};

pub(crate) const FAILOVER: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "failover",
    title: "Fail over",
    about: "Shuts the instance down if it is running, and starts it on another node that has its disks.",
    is_harsh: true,
    row: &ops::InstanceFailover::ROW,
    fields: &[
        TARGET,
        FENCED,
        optional(
            "ignore_consistency",
            "Fail over even if the replica is out of sync",
            "Writes that the replica missed are lost.",
            Kind::Switch,
        ),
    ],
    operation: |instance, form| {
        Ok(Operation::InstanceFailover(v1::InstanceFailover {
            instance,
            node: form.text("node"),
            ignore_consistency: form.switch("ignore_consistency"),
            fenced: form.switch("fenced"),
            ..Default::default()
        }))
    },
};

pub(crate) const MODIFY: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "modify",
    title: "Modify",
    about: "Empty fields keep their values. A running guest gets new hardware at its next start.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[
        row(&[
            optional("memory", "Memory", SIZE_HINT, Kind::Text),
            optional("vcpus", "vCPUs", "", Kind::Text),
        ]),
        HYPERVISOR,
        BACKEND,
        optional(
            "os",
            "OS parameters",
            "",
            Kind::Group(&[optional("os_params", "Changes", "One NAME=VALUE on each line", Kind::Lines)]),
        )
        .privileged(),
    ],
    operation: |instance, form| {
        let change = v1::InstanceModify {
            memory_mib: form.size("memory")?,
            vcpus: form.number("vcpus")?,
            os_params: form.pairs("os_params")?,
            hv_params: form.parameters::<HvParams>(&HYPERVISOR)?,
            be_params: form.parameters::<BeParams>(&BACKEND)?,
            ..Default::default()
        };
        if change == v1::InstanceModify::default() {
            return Err(Refusal::bad("nothing to change: enter a memory size, vCPUs or a parameter"));
        }
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, ..change }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "remove",
    title: "Remove",
    about: "Shuts the guest down, and removes the instance with its snapshots and disks. The trash keeps them, if it has room.",
    is_harsh: true,
    row: &ops::InstanceRemove::ROW,
    fields: &[CONFIRM],
    operation: |instance, form| {
        form.confirmed(&instance)?;
        Ok(Operation::InstanceRemove(v1::InstanceRemove { instance, shutdown_timeout_s: None }))
    },
};

pub(crate) const RESYNC: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "sync-mirrors",
    title: "Resync",
    about: "Copies what the replicas have missed.",
    is_harsh: false,
    row: &ops::MirrorsSync::ROW,
    fields: &[],
    operation: |instance, _| Ok(Operation::MirrorsSync(v1::MirrorsSync { instance })),
};

pub(crate) const ADD_TAGS: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "add-tags",
    title: "Add tags",
    about: "Hooks, placement rules and backup schedules can refer to tags.",
    is_harsh: false,
    row: &ops::TagsSet::ROW,
    fields: &[TAGS],
    operation: |name, form| {
        Ok(Operation::TagsSet(v1::TagsSet {
            object: Some(v1::TagObject { kind: "instance".to_owned(), name }),
            tags: form.words("tags"),
        }))
    },
};

pub(crate) const REMOVE_TAGS: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "remove-tags",
    title: "Remove tags",
    about: "Placement rules and backup schedules that refer to these tags no longer apply.",
    is_harsh: false,
    row: &ops::TagsDel::ROW,
    fields: &[TAGS],
    operation: |name, form| {
        Ok(Operation::TagsDel(v1::TagsDel {
            object: Some(v1::TagObject { kind: "instance".to_owned(), name }),
            tags: form.words("tags"),
        }))
    },
};

const EDIT_NOTES: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "notes",
    title: "Edit notes",
    about: "Everybody who can see the instance can read its notes. The guest is not affected.",
    is_harsh: false,
    row: &ops::InstanceModify::ROW,
    fields: &[optional("notes", "Notes", "Plain text of at most 4,096 bytes", Kind::Document)],
    operation: |instance, form| {
        if !form.has("notes") {
            return Err(Refusal::bad("the field notes is missing; an empty one removes the notes"));
        }
        let notes = Some(form.value("notes").to_owned());
        Ok(Operation::InstanceModify(v1::InstanceModify { instance, notes, ..Default::default() }))
    },
};
