//! The off-site parts of the backup pages: the remotes, the standby instances, and an instance's backups on one.

use maud::{Html, html};
use muster_client::words::text::{counted, size};
use muster_core::text::duration;
use muster_proto::v1::{OffsiteStatus, StandbyInfo};

use super::backup_files;
use crate::{
    answer::Refusal,
    console::{
        actions::{
            backups::{RESTORE, RESTORE_IN_PLACE},
            remotes::{ADD, EDIT, REMOVE},
        },
        request::{PageRequest, address},
        ui::{Severity, badge, error, link, message, moment, name, section, table, utc},
    },
};

/// The outage of a remote fails the uploads of all instances.
const FAILED_ROWS_MAX: usize = 20;
const STANDBY_ROWS_MAX: usize = 100;

/// Shows the remotes, and the uploads and drills that need attention.
pub(super) fn render(visit: &PageRequest, offsite: &OffsiteStatus) -> Html {
    let remotes = offsite.remotes.iter().filter_map(|remote| {
        let it = remote.settings.as_ref()?;
        let keeps = match it.append_only() {
            true => "everything".to_owned(),
            false => format!(
                "{} last, {} daily, {} weekly, {} monthly",
                it.keep_last(),
                it.keep_daily(),
                it.keep_weekly(),
                it.keep_monthly()
            ),
        };
        let keeps = if it.read_only() { badge(Severity::Warning, "read-only") } else { name(keeps) };
        let which = &[("name", remote.name.as_str())];
        let buttons = html! { (EDIT.button_with(visit, "", "Edit", which)) (REMOVE.button_with(visit, "", "Remove", which)) };
        Some([name(&remote.name), message(it.location()), link("nodes", it.node()), keeps, buttons])
    });
    let failed =
        Vec::from_iter(offsite.tasks.iter().filter(|it| ["failed", "missed"].contains(&it.status.as_str())));
    let rows = failed.iter().take(FAILED_ROWS_MAX).map(|it| {
        [
            name(&it.kind),
            name(it.instance()),
            name(it.remote()),
            badge(Severity::Bad, &it.status),
            message(&it.detail),
        ]
    });
    html! {
        @if !offsite.remotes.is_empty() || ADD.is_permitted(visit) {
            (section("Remotes", ADD.button(visit, ""), table(["Remote", "Location", "Node", "Keeps", ""], remotes)))
        }
        @if !offsite.standbys.is_empty() { (standbys(&offsite.standbys)) }
        @if !failed.is_empty() {
            (section("Failed or overdue", name(counted(failed.len(), "task")), table(["Task", "Instance", "Remote", "Status", "Details"], rows)))
        }
    }
}

/// Shows the standby instances with the oldest data.
fn standbys(all: &[StandbyInfo]) -> Html {
    let mut oldest = Vec::from_iter(all);
    oldest.sort_by_key(|it| (it.status == "skipped", it.state.as_ref().map(|held| held.data_ms)));
    let rows = oldest.into_iter().take(STANDBY_ROWS_MAX).map(|it| {
        let severity = match it.status.as_str() {
            "ok" => Severity::Good,
            "failed" | "missed" => Severity::Bad,
            "running" | "waiting" => Severity::Busy,
            _ => Severity::Off,
        };
        [
            if it.state.is_some() { link("instances", &it.instance) } else { name(&it.instance) },
            name(&it.remote),
            html! { @if let Some(held) = &it.state { (moment(held.data_ms)) } },
            name(it.age_ms.map(|ms| duration(ms / 60_000 * 60_000)).unwrap_or_default()),
            badge(severity, &it.status),
            message(&it.detail),
        ]
    });
    let rows = table(["Instance", "Remote", "Data from (UTC)", "Age", "Status", "Details"], rows);
    section("Standby instances", name(counted(all.len(), "instance")), rows)
}

/// Renders the backups of an instance on the remote that the URL names, and links to the other remotes.
pub(super) async fn backups(visit: &PageRequest, instance: &str) -> Result<Html, Refusal> {
    let remotes = visit.data.offsite().await?.remotes;
    if remotes.is_empty() || !visit.may_change() {
        return Ok(html! {});
    }
    let links = html! { @for it in &remotes { a .button href=(address("", &[("remote", &it.name)])) { "List " (it.name) } } };
    let Some(remote) = remotes.iter().find(|it| it.name == visit.value("remote")) else {
        return Ok(section("Off-site", links, html! { p .more { "Listing a remote can take a while." } }));
    };
    let listed = match visit.data.remote_backups(&remote.name, instance).await {
        Ok(listed) => listed,
        Err(refusal) => return Ok(section("Off-site", links, error(&refusal.explain))),
    };
    let node = remote.settings.as_ref().map_or("", |it| it.node());
    let rows = listed.backups.iter().rev().filter_map(|backup| {
let label = backup.label.as_ref()?;
        let (number, when) = (label.generation.to_string(), utc(label.created_ms));
        let which = [("remote", remote.name.as_str()), ("node", node), ("generation", &number), ("taken", &when), ("export", &label.id)];
        let buttons = html! {
            @if !backup.is_removed { (RESTORE_IN_PLACE.button_with(visit, instance, RESTORE_IN_PLACE.title, &which)) }
            (RESTORE.button_with(visit, instance, RESTORE.title, &which))
            (backup_files::button(visit, instance, &remote.name, &label.id))
        };
        let taken = html! {
            (moment(label.created_ms))
            @if backup.is_removed { " " (badge(Severity::Off, "removed instance")) }
            @if !matches!(label.state.as_str(), "" | "sound") { " " (badge(Severity::Bad, &label.state)) }
        };
Some([name(format!("generation {number}")), taken, name(size(label.size_mib)), buttons])
});
    Ok(html! {
        (section(&format!("On remote {}", remote.name), links, table(["Backup", "Taken (UTC)", "Disks", ""], rows)))
        @if listed.unreadable > 0 { (error(&format!("The list is incomplete: {} cannot be read.", counted(listed.unreadable, "snapshot")))) }
    })
}
