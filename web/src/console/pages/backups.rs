//! The backup pages: schedules, the newest backup of each instance, and all backups of one.

use std::collections::{BTreeMap, HashSet};

use maud::{Html, html};
use muster_client::{backups, fields::byte_count, words::text::counted};
use muster_proto::v1::{ExportInfo, InstanceInfo, ScheduleInfo, ScheduledBackup, TextList};

use super::{backup_files, remotes};
use crate::{
    answer::Refusal,
    console::{
        actions::{
            backups::{BACK_UP, DRILL, REMOVE, RESTORE, RESTORE_IN_PLACE, VERIFY},
            schedules::{ADD_SCHEDULE, EDIT_SCHEDULE, JOIN, LEAVE, REMOVE_SCHEDULE},
        },
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, link, message, moment, name, section, table,
            title, utc,
        },
    },
};

/// The search word for instances without a backup.
const UNPROTECTED: &str = "unprotected";

/// The backup state of one instance, which may be gone.
#[derive(Default)]
struct State<'a> {
    newest: Option<&'a ExportInfo>,
    /// Its entry in a schedule; a failing one, if there is any.
    scheduled: Option<&'a ScheduledBackup>,
    /// Whether it has disks, and no backup of them.
    is_unprotected: bool,
    uploaded_ms: Option<u64>,
    proven_ms: Option<u64>,
}

impl State<'_> {
    fn status(&self) -> &str {
        self.scheduled
            .map_or("not scheduled", |it| if it.status == "new" { "not due yet" } else { &it.status })
    }

    fn severity(&self) -> Severity {
        match self.status() {
            "ok" => Severity::Good,
            "failed" | "missed" => Severity::Bad,
            "running" | "waiting" => Severity::Busy,
            _ => Severity::Off,
        }
    }

    fn newest_cell(&self) -> Html {
        html! {
            @if self.is_unprotected { (badge(Severity::Warning, "no backup")) " " }
            @if let Some(export) = self.newest { (taken(export)) }
        }
    }

    fn detail(&self) -> &str {
        self.scheduled.map_or("", |it| &it.detail)
    }

    fn node(&self) -> &str {
        self.newest.map_or("", |it| &it.node)
    }
}

/// Returns the present instance that can be restored from a backup. Older releases recorded only a name.
pub(super) fn protects(export: &ExportInfo) -> Option<&String> {
    let by_name = export.owner_uuid.is_none().then_some(&export.instance);
    export.owner.as_ref().or(by_name).filter(|_| backups::is_usable(export))
}

/// Lists the states by instance: failing schedules first, and then the instances without a backup.
fn states<'a>(
    instances: &'a [InstanceInfo],
    exports: &'a [ExportInfo],
    schedules: &'a [ScheduleInfo],
) -> Vec<(&'a String, State<'a>)> {
    let mut states: BTreeMap<&String, State<'_>> = BTreeMap::new();
    for export in exports {
        let state = states.entry(export.owner.as_ref().unwrap_or(&export.instance)).or_default();
        let rank = |it: &&ExportInfo| (it.owner.is_some(), backups::is_usable(it), backups::age(it));
        state.newest = state.newest.into_iter().chain([export]).max_by_key(rank);
    }
    for entry in schedules.iter().flat_map(|schedule| &schedule.backups) {
        let state = states.entry(&entry.instance).or_default();
        if state.severity() != Severity::Bad {
            state.scheduled = Some(entry);
        }
    }
    let protected = HashSet::<_>::from_iter(exports.iter().filter_map(protects));
    let needs_backup = |it: &&InstanceInfo| !it.disks.is_empty() && it.standby.is_none();
    for instance in instances.iter().filter(needs_backup).filter(|it| !protected.contains(&it.name)) {
        states.entry(&instance.name).or_default().is_unprotected = true;
    }
    for instance in instances {
        if let Some(state) = states.get_mut(&instance.name) {
            (state.uploaded_ms, state.proven_ms) = (instance.uploaded_ms, instance.proven_ms);
        }
    }
    let mut states = Vec::from_iter(states);
    states.sort_by_key(|(_, state)| (state.severity() != Severity::Bad, !state.is_unprotected));
    states
}

fn columns<'a>() -> Vec<Column<(&'a String, State<'a>)>> {
    vec![
        Column::new("name", "Instance", |(name, _)| link("backups", name), |(name, _)| Order::text(name)),
        Column::new(
            "status",
            "Schedule",
            |(_, it)| badge(it.severity(), it.status()),
            |(_, it)| Order::text(it.status()),
        ),
        Column::new(
            "time",
            "Newest backup (UTC)",
            |(_, it)| it.newest_cell(),
            |(_, it)| Order::number(it.newest.map_or(0, |it| it.created_ms)),
        ),
        Column::new("node", "Stored on", |(_, it)| name(it.node()), |(_, it)| Order::text(it.node())),
        Column::new(
            "uploaded",
            "Off-site",
            |(_, it)| it.uploaded_ms.map(moment).unwrap_or_default(),
            |(_, it)| Order::number(it.uploaded_ms.unwrap_or(0)),
        ),
        Column::new(
            "proven",
            "Proven restore",
            |(_, it)| it.proven_ms.map(moment).unwrap_or_default(),
            |(_, it)| Order::number(it.proven_ms.unwrap_or(0)),
        ),
        Column::new("detail", "Details", |(_, it)| message(it.detail()), |(_, it)| Order::text(it.detail())),
    ]
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let data = &visit.data;
    let (schedules, exports, instances, offsite) =
        tokio::try_join!(data.schedules(), data.backups(None), data.instances(), data.offsite())?;
    let states = states(&instances, &exports, &schedules);
    let unprotected = states.iter().filter(|(_, it)| it.is_unprotected).count();
    let warning = html! {
        @if unprotected > 0 { a href={ "?q=" (UNPROTECTED) } { (badge(Severity::Warning, &format!("{} without a backup", counted(unprotected, "instance")))) } }
    };
    let columns = columns();
    let list = List {
        what: "instance",
        columns: &columns,
        found_by: |(name, it)| {
            [name.as_str(), it.status(), it.node(), if it.is_unprotected { UNPROTECTED } else { "" }]
                .join(" ")
        },
    };
    let columns = ["Schedule", "Selects", "Stored on", "Keeps", "Next run (UTC)", ""];
    let schedules = table(columns, schedules.iter().filter_map(|it| schedule(visit, it)));
    let back_up = |(name, state): &(&String, State<'_>)| {
        let instance = instances.iter().find(|it| state.is_unprotected && it.name == **name);
        instance.map(|it| BACK_UP.button(&visit.within(&it.project), name)).unwrap_or_default()
    };
    let parts = vec![
        ("title", title("Backups", warning)),
        (
            "schedules",
            html! { (section("Schedules", ADD_SCHEDULE.button(visit, ""), schedules)) (ADD_SCHEDULE.admin_note(visit)) },
        ),
        ("remotes", remotes::render(visit, &offsite)),
        ("rows", section("Instances", html! {}, list.render(visit, &states, back_up))),
    ];

    Ok(Page::live("Backups", Tab::BACKUPS, parts))
}

fn schedule(visit: &PageRequest, schedule: &ScheduleInfo) -> Option<[Html; 6]> {
    let settings = schedule.settings.as_ref()?;
    let joined = |list: &Option<TextList>| list.as_ref().map(|it| it.items.join(" ")).unwrap_or_default();
    let (tags, daily, weekly) =
        (joined(&settings.tags), settings.keep_daily().to_string(), settings.keep_weekly().to_string());
    let last = settings.keep_last.filter(|it| *it > 1).map(|it| format!("{it} last, ")).unwrap_or_default();
    let values = [
        ("name", schedule.name.as_str()),
        ("node", settings.node()),
        ("at", settings.at()),
        ("time_zone", settings.time_zone()),
        ("instances", &joined(&settings.instances)),
        ("tags", &tags),
        ("keep_daily", &daily),
        ("keep_weekly", &weekly),
        ("projects", &joined(&settings.projects)),
        ("remote", settings.remote()),
        ("locked", if settings.locked() { "yes" } else { "no" }),
    ];
    Some([
        html! { (name(&schedule.name)) @if settings.locked() { " " (badge(Severity::Busy, "locked")) } },
        html! { span .name { (counted(schedule.backups.len(), "instance")) @if !tags.is_empty() { " (tags: " (tags) ")" } } },
        html! { (link("nodes", settings.node())) @if let Some(remote) = &settings.remote { " and remote " (remote) } },
        name(format!("{last}{daily} daily, {weekly} weekly")),
        moment(schedule.next_ms),
        html! { (EDIT_SCHEDULE.button_with(visit, "", "Edit", &values)) (REMOVE_SCHEDULE.button_with(visit, "", "Remove", &values[..1])) },
    ])
}

/// Renders the schedules that back an instance up, and those that it may choose.
pub(super) fn schedules_of(visit: &PageRequest, instance: &InstanceInfo, all: &[ScheduleInfo]) -> Html {
    let rows = all.iter().filter_map(|schedule| {
        let (settings, scheduled) =
            (schedule.settings.as_ref()?, schedule.backups.iter().find(|it| it.instance == instance.name));
        let is_offered = settings.projects.as_ref().is_some_and(|it| it.items.contains(&instance.project));
        let tag = schedule.choice_tag.as_ref().filter(|_| is_offered);
        let action = match (scheduled, tag) {
            (None, None) => return None,
            (None, Some(_)) => Some(JOIN),
            (Some(_), tag) => tag
                .filter(|tag| {
                    instance.tags.contains(tag) && !(settings.locked() && visit.roles().is_restricted())
                })
                .map(|_| LEAVE),
        };
        let which = [("name", schedule.name.as_str()), ("tag", schedule.choice_tag())];
        let state = State { scheduled, ..State::default() };
        let button = action.map(|it| it.button_with(visit, &instance.name, it.title, &which));
        Some([
            name(&schedule.name),
            badge(state.severity(), state.status()),
            moment(schedule.next_ms),
            button.unwrap_or_default(),
        ])
    });
    table(["Schedule", "Status", "Next run (UTC)", ""], rows)
}

pub(super) async fn page(visit: &PageRequest, instance: &str) -> Result<Page, Refusal> {
    let (exports, heading) = (visit.data.backups(Some(instance)).await?, format!("Backups of {instance}"));
    let may_drill = match exports.first() {
        Some(export) => visit.data.is_allowed(&export.project, "drills").await,
        None => false,
    };
    let content = html! {
        h1 { (heading) }
        (rows(visit, exports.iter(), may_drill))
        @if exports.is_empty() { p .empty { "No backups on the nodes." } }
        (Box::pin(remotes::backups(visit, instance)).await?)
    };
    // A live page would list the remote at each change.
    Ok(Page {
        is_live: !visit.has("remote"),
        ..Page::live(heading, Tab::BACKUPS, vec![("content", content)])
    })
}

/// Shows the time of a backup, and says so if it is not what its name suggests.
fn taken(export: &ExportInfo) -> Html {
    let owner = match &export.owner {
        Some(owner) => (*owner != export.instance).then(|| format!("belongs to {owner}")),
        None => export.owner_uuid.is_some().then(|| "removed instance".to_owned()),
    };
    html! {
        (moment(export.created_ms))
        @if let Some(owner) = owner { " " (badge(Severity::Off, &owner)) }
        @if export.missing { " " (badge(Severity::Bad, "missing")) }
        @else if !matches!(export.state.as_str(), "" | "sound") { " " (badge(Severity::Bad, &export.state)) }
    }
}

/// Explains the state in which a snapshot or a backup has the disks.
pub(super) fn consistency(keyword: &str) -> Html {
    name(match keyword {
        "stopped" => "guest stopped",
        "frozen" => "file systems frozen",
        "crash" => "crash-consistent",
        other => other,
    })
}

pub(super) fn rows<'a>(
    visit: &PageRequest,
    exports: impl Iterator<Item = &'a ExportInfo>,
    may_drill: bool,
) -> Html {
    let rows = exports.map(|it| {
        let number = it.generation.as_ref().map(|it| it.number.to_string()).unwrap_or_default();
        let when = utc(it.created_ms);
        let which = [("node", it.node.as_str()), ("generation", &number), ("taken", &when), ("export", &it.uuid), ("project", &it.project)];
        let visit = &visit.within(&it.project);
        let (kind, stored) = match &it.generation {
            Some(it) => (format!("generation {number}"), byte_count(it.stored_bytes)),
            None => ("plain export".to_owned(), String::new()),
        };
        let buttons = html! {
            @if let Some(owner) = it.owner.as_ref().filter(|_| it.generation.is_some()) { (RESTORE_IN_PLACE.button_with(visit, owner, RESTORE_IN_PLACE.title, &which)) }
            @if it.generation.is_some() { (backup_files::button(visit, it.owner.as_ref().unwrap_or(&it.instance), "", &it.uuid)) }
            @for (action, label) in [(RESTORE, RESTORE.title), (VERIFY, "Verify")] { (action.button_with(visit, &it.instance, label, &which)) }
            @if let Some(owner) = it.owner.as_ref().filter(|_| may_drill && it.generation.is_some()) { (DRILL.button_with(visit, owner, "Drill", &which)) }
            (REMOVE.button_with(visit, &it.instance, "Remove", &which))
        };
        [name(kind), taken(it), link("nodes", &it.node), name(byte_count(it.size_mib.saturating_mul(1 << 20))), name(stored), consistency(&it.consistency), buttons]
    });
    table(["Backup", "Taken (UTC)", "Stored on", "Disks", "Space added", "Consistency", ""], rows)
}
