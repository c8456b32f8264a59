//! The page of a single instance.

use maud::{Html, html};
use muster_client::{
    fields,
    suggestions::{image_user, ssh_arguments},
    words::text::{counted, size, visible, visible_line},
};
use muster_proto::v1::{ExportInfo, FindJobsRequest, InstanceInfo, RestartInfo};

use super::{
    backups,
    hardware::{self, pending_mark},
    jobs, usage,
};
use crate::{
    answer::Refusal,
    console::{
        actions::{
            self, Action,
            backups::{CLONE, REMOVE_SNAPSHOT, ROLL_BACK},
            guest_setup::{EDIT_KEYS, MAKE_IMAGE, REINSTALL, RENAME},
            instances::{REMOVE_TAGS, is_protected},
            projects::MOVE_INSTANCE,
        },
        request::{PageRequest, address, encoded},
        ui::{
            Page, Severity, Tab, badge, error, facts, link, links, moment, name, section,
            status::instance_badge, table, tags, text, title, utc,
        },
    },
};

const JOBS_MAX: usize = 5;
/// With `history=long`. Each job costs a query.
const LONG_HISTORY_JOBS_MAX: usize = 50;
const BACKUPS_MAX: usize = 3;

pub(super) async fn page(visit: &PageRequest, name: &str) -> Result<Page, Refusal> {
    let instance = &visit.data.instance(name).await?;
    let visit = &visit.within(&instance.project);
    let (data, name) = (&visit.data, &instance.name);
    let (own_jobs, exports, agents) = tokio::join!(
        history(visit, name),
        data.backups(Some(name)),
        data.agents(name, Vec::from_iter(has_real_guest(visit, instance).then(|| name.clone()))),
    );
    // Jobs cannot be listed without a majority, and the page is worth having without them.
    let own_jobs = own_jobs.unwrap_or_else(|why| section("History", html! {}, error(&why.explain)));
    let exports = exports?;
    let (schedules, may_drill, may_capture) = tokio::join!(
        data.schedules(),
        data.is_allowed(&instance.project, "drills"),
        data.is_allowed(&instance.project, "images")
    );
    let all_backups = html! { a href={ "/console/backups/" (encoded(name)) } { "Show all, and off-site" } };
    let backups = html! {
        (backups::schedules_of(visit, instance, &schedules.unwrap_or_default()))
        (backups::rows(visit, exports.iter().take(BACKUPS_MAX), may_drill))
    };
    let parts = vec![
        ("state", head(visit, instance, may_capture)),
        ("facts", about(visit, instance, &exports)),
        (
            "notes",
            html! { @if !instance.notes.is_empty() { p .notes aria-label="Notes" tabindex="0" { (visible(&instance.notes)) } } },
        ),
        ("pending", hardware::pending(visit, instance)),
        ("usage", usage::render(visit, instance)),
        ("disks", hardware::disks(visit, instance)),
        ("nics", hardware::nics(visit, instance)),
        ("agent", agents.get(name).map(hardware::agent).unwrap_or_default()),
        ("snapshots", snapshots(visit, instance)),
        ("backups", html! { @if !instance.disks.is_empty() { (section("Backups", all_backups, backups)) } }),
        ("jobs", own_jobs),
        ("parameters", hardware::parameters(visit, instance)),
    ];
    Ok(Page::live(name, Tab::INSTANCES, parts))
}

/// Renders the newest jobs of an instance, with what each requested.
async fn history(visit: &PageRequest, name: &str) -> Result<Html, Refusal> {
    let is_long = visit.value("history") == "long";
    let all =
        visit.data.jobs(FindJobsRequest { target: Some(name.to_owned()), ..Default::default() }).await?;
    let shown = all.iter().take(if is_long { LONG_HISTORY_JOBS_MAX } else { JOBS_MAX }).cloned();
    let shown = visit.data.with_parameters(shown.collect()).await;
    let more =
        if is_long { address(Tab::JOBS.path, &[("q", name)]) } else { "?history=long#jobs".to_owned() };
    let more = html! { @if all.len() > shown.len() { a href=(more) { "Show older jobs" } } };
    Ok(section("History", more, jobs::rows(&shown)))
}

pub(super) fn has_real_guest(visit: &PageRequest, instance: &InstanceInfo) -> bool {
    fields::is_running(instance) == Some(true) && visit.data.cluster.hypervisor != "fake"
}

/// Renders the buttons that the instance's state and the user's role allow, and those of `more` actions.
pub(super) fn buttons(visit: &PageRequest, instance: &InstanceInfo, more: &[&'static Action]) -> Html {
    let mut offered = [&actions::instances::offered(instance), more].concat();
    offered.sort_by_key(|action| action.is_harsh);
    html! {
        @if visit.may_change() && has_real_guest(visit, instance) {
            @for (page, label, parameter, absent) in [("screen", "Screen", "vga", "none"), ("terminal", "Console", "serial_console", "False")] {
                @if running_value(instance, parameter).is_none_or(|value| value != absent) {
                    a .button .primary href={ "/console/instances/" (encoded(&instance.name)) "/" (page) } { (label) }
                }
            }
        }
        @for action in offered { (action.button(visit, &instance.name)) }
    }
}

/// Returns a hypervisor parameter of the running guest, unless it is built in or the listing omits it.
fn running_value<'a>(instance: &'a InstanceInfo, parameter: &str) -> Option<&'a String> {
    let pending =
        instance.running.as_ref()?.pending.iter().find(|it| it.field.strip_prefix("hv/") == Some(parameter));
    pending.map(|it| &it.running).or(instance
        .hv_params
        .iter()
        .find(|it| it.name == parameter)
        .map(|it| &it.value))
}

fn head(visit: &PageRequest, instance: &InstanceInfo, may_capture: bool) -> Html {
    let badges = html! {
        (instance_badge(instance))
        @if let Some(held) = &instance.standby { (badge(Severity::Busy, &format!("standby instance of remote {}", held.remote))) }
        @if is_protected(instance) { (badge(Severity::Busy, "protected")) }
        @if let Some(job) = instance.blocked_by { (badge(Severity::Warning, "locked by a killed job")) (link("jobs", &job.to_string())) }
    };
    let has_disks = !instance.disks.is_empty();
    let more = [
        (&RENAME, true),
        (&EDIT_KEYS, true),
        (&MAKE_IMAGE, has_disks && may_capture),
        (&REINSTALL, has_disks && !is_protected(instance)),
    ];
    let more = more.into_iter().filter(|(_, applies)| *applies && instance.standby.is_none());
    let more = Vec::from_iter(more.map(|(action, _)| action));
    html! { (title(&instance.name, badges)) p .actions { (buttons(visit, instance, &more)) } }
}

/// Renders the `ssh` command for a guest that cloud-init sets up, or what it lacks.
fn login(visit: &PageRequest, instance: &InstanceInfo) -> Option<Html> {
    let seed = instance.cloud_init.as_ref()?;
    if seed.ssh_keys.is_empty() && visit.data.cluster.ssh_keys.is_empty() && seed.user_data_bytes == 0 {
        return text("No SSH key yet. Add one with “Edit SSH keys”.");
    }
    let user = image_user(&instance.os);
    let arguments =
        instance.nics.iter().find_map(|nic| ssh_arguments(instance, nic, user.unwrap_or("USER")))?;
    Some(html! {
        code #ssh { "ssh " (arguments) }
        @if arguments.starts_with("-p") { small { " on " (instance.primary) } }
        @if user.is_none() { small { " USER is the image's default user" } }
    })
}

fn about(visit: &PageRequest, instance: &InstanceInfo, exports: &[ExportInfo]) -> Html {
    let remove_tags =
        REMOVE_TAGS.button_with(visit, &instance.name, "Remove tags", &[("tags", &instance.tags.join(" "))]);
    let project = html! {
        (link("projects", &instance.project))
        @if visit.role.is_admin() { " " (MOVE_INSTANCE.button(visit, &instance.name)) }
    };
    let cdrom = instance.hv_params.iter().find(|it| it.name == "cdrom_image_path");
    let has_backup = exports.iter().any(|it| backups::protects(it) == Some(&instance.name));
    facts(vec![
        ("Paused", fields::pause_text(instance).and_then(text)),
        ("Automatic restarts", instance.restart.as_ref().map(restarts)),
        ("Recovery", fields::recovery_text(instance).and_then(text)),
        ("Project", Some(project)),
        ("Node", Some(link("nodes", &instance.primary))),
        ("Secondary node", links("nodes", &instance.secondaries)),
        ("Memory", Some(html! { (size(instance.memory_mib)) (pending_mark(instance, "be", "maxmem")) })),
        ("vCPUs", Some(html! { (instance.vcpus) (pending_mark(instance, "be", "vcpus")) })),
        ("OS", text(&instance.os)),
        ("CD-ROM", cdrom.and_then(|it| text(&it.value))),
        ("IP address", instance.ip.as_ref().and_then(text)),
        ("Log in", login(visit, instance)),
        ("Uptime", usage::uptime(instance).and_then(text)),
        ("Created (UTC)", Some(moment(instance.created_ms))),
        ("Backup", (!has_backup && !instance.disks.is_empty()).then(|| badge(Severity::Warning, "none"))),
        ("Tags", tags(&instance.tags).map(|tags| html! { (tags) (remove_tags) })),
    ])
}

fn restarts(restart: &RestartInfo) -> Html {
    html! {
        (counted(restart.attempts, "attempt"))
        @if let Some(when) = fields::next_attempt(restart) { ", the next " (when) }
        @if let Some(what) = &restart.waiting_for { div { "Waiting: " (visible_line(what)) } }
        @if let Some(failure) = &restart.last_failure { div { "Last failure: " (visible_line(failure)) } }
        @if let Some(job) = restart.last_job { div { "Last job: " (link("jobs", &job.to_string())) } }
    }
}

fn snapshots(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    if instance.snapshots.is_empty() {
        return html! {};
    }
    let rows = instance.snapshots.iter().rev().map(|it| {
        let which = &[("name", it.name.as_str()), ("taken", &utc(it.created_ms))];
        let buttons = html! {
            @if !is_protected(instance) { (ROLL_BACK.button_with(visit, &instance.name, ROLL_BACK.title, which)) }
            (CLONE.button_with(visit, &instance.name, CLONE.title, &[("snapshot", &it.name)]))
            (REMOVE_SNAPSHOT.button_with(visit, &instance.name, "Remove", which))
        };
        [
            name(&it.name),
            moment(it.created_ms),
            name(size(it.size_mib)),
            backups::consistency(&it.consistency),
            buttons,
        ]
    });
    section("Snapshots", html! {}, table(["Snapshot", "Taken (UTC)", "Size", "Consistency", ""], rows))
}
