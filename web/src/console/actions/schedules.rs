//! The actions on backup schedules, and an instance's choice of one.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Field, Kind, Suggest, optional, required, row},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[&ADD_SCHEDULE, &EDIT_SCHEDULE, &REMOVE_SCHEDULE, &JOIN, &LEAVE];

const STORE: Field = required("node", "Node that stores the backups", "", Kind::Name(Suggest::Nodes));
const PROJECTS: Field =
    optional("projects", "Projects", "Their members may choose this schedule", Kind::Name(Suggest::Projects));
const REMOTE: Field = optional(
    "remote",
    "Remote",
    "Also uploads each backup; \"none\" ends that",
    Kind::Name(Suggest::Remotes),
);
const LOCKED: Field = optional(
    "locked",
    "Projects' members",
    "",
    Kind::Choice(&[
        ("yes", "may neither delete its backups nor leave it"),
        ("no", "may delete its backups, and leave it"),
    ]),
);
const CHOICE: &[Field] = &[SCHEDULE, required("tag", "Tag", "", Kind::Hidden)];
const SCHEDULE: Field = required("name", "Schedule", "", Kind::Fixed);
const AT: Field = optional("at", "Time", "By default 02:00", Kind::Text);
const ZONE: Field = optional("time_zone", "Time zone", "Such as Europe/Berlin; by default UTC", Kind::Text);
const INSTANCES: Field = optional("instances", "Instances", "Separated by spaces", Kind::Text);
const TAGS: Field =
    optional("tags", "Tags", "Also backs up every instance that has one of these", Kind::Text);
const DAILY: Field = optional("keep_daily", "Daily backups to keep", "By default 7", Kind::Text);
const WEEKLY: Field = optional("keep_weekly", "Weekly backups to keep", "By default 4", Kind::Text);

const fn fields(name: Field) -> [Field; 7] {
    [
        name,
        STORE,
        row(&[AT, ZONE]),
        INSTANCES,
        row(&[TAGS, PROJECTS]),
        row(&[DAILY, WEEKLY]),
        row(&[REMOTE, LOCKED]),
    ]
}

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
        projects: list("projects"),
        remote: form.text("remote"),
        locked: form.text("locked").map(|it| it == "yes"),
        ..Default::default()
    })
}

pub(crate) const ADD_SCHEDULE: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "new-schedule",
    title: "Add schedule",
    about: "Backs up instances once a day, while they run.",
    is_harsh: false,
    row: &ops::ScheduleAdd::ROW,
    fields: &fields(required("name", "Name", "", Kind::Text)),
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
    fields: &fields(SCHEDULE),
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

fn instance_object(name: String) -> Option<v1::TagObject> {
    Some(v1::TagObject { kind: "instance".to_owned(), name })
}

pub(crate) const JOIN: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "join-schedule",
    title: "Join schedule",
    about: "The schedule backs the instance up from its next run on.",
    is_harsh: false,
    row: &ops::TagsSet::ROW,
    fields: CHOICE,
    operation: |name, form| {
        Ok(Operation::TagsSet(v1::TagsSet { object: instance_object(name), tags: form.words("tag") }))
    },
};

pub(crate) const LEAVE: Action = Action {
    scope: Scope::Object(Tab::INSTANCES),
    name: "leave-schedule",
    title: "Leave schedule",
    about: "The schedule takes no further backups of the instance. Existing ones stay.",
    is_harsh: true,
    row: &ops::TagsDel::ROW,
    fields: CHOICE,
    operation: |name, form| {
        Ok(Operation::TagsDel(v1::TagsDel { object: instance_object(name), tags: form.words("tag") }))
    },
};
