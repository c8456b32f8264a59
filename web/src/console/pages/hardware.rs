//! An instance's disks, NICs and parameters, with the changes that wait for its next start.

use maud::{Html, html};
use muster_client::words::text::{size, visible_line};
use muster_core::params::{NicParams, Params};
use muster_proto::{
    convert::params::resolved,
    v1::{AgentReport, InstanceInfo, MirrorInfo, MirrorStatus, PendingChange},
};

use crate::console::{
    actions::{
        devices,
        instances::{MODIFY, REBOOT, is_protected},
    },
    request::PageRequest,
    ui::{Severity, badge, link, links, message, name, section, table, words},
};

fn changes(instance: &InstanceInfo) -> impl Iterator<Item = &PendingChange> {
    instance.running.iter().flat_map(|running| &running.pending)
}

/// Renders a badge if a field such as `be/maxmem` is pending. `disk/1` includes `disk.size/1`.
pub(super) fn pending_mark(instance: &InstanceInfo, family: &str, key: &str) -> Html {
    let mut fields = changes(instance).filter_map(|change| change.field.split_once('/'));
    let is_pending = fields.any(|(start, end)| start.split('.').next() == Some(family) && end == key);
    html! { @if is_pending { " " (badge(Severity::Warning, "pending")) } }
}

pub(super) fn pending(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    let rows = Vec::from_iter(changes(instance).map(|it| {
        [
            words::setting(&it.field),
            words::value(&it.field, &it.running),
            words::value(&it.field, &it.configured),
        ]
        .map(name)
    }));
    let apply = REBOOT.button_with(visit, &instance.name, "Apply with a reboot", &[("kind", "full")]);
    html! { @if !rows.is_empty() { (section("Pending until the next start", apply, table(["Setting", "Running", "Configured"], rows))) } }
}

pub(super) fn disks(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    let rows = instance.disks.iter().enumerate().map(|(index, disk)| {
        let device = &[("device", disk.id.as_str())];
        [
            html! { (name(&disk.name)) (pending_mark(instance, "disk", &index.to_string())) },
            name(size(disk.size_mib)),
            link("pools", &disk.pool),
            html! {
                @if disk.mirrors.is_empty() { "none" }
                @for copy in &disk.mirrors { div { (link("nodes", &copy.node)) " " (copy_state(copy)) } }
            },
            html! {
                (devices::GROW_DISK.button_with(visit, &instance.name, "Grow", device))
                @if instance.disks.len() > 1 && !is_protected(instance) { (devices::REMOVE_DISK.button_with(visit, &instance.name, "Remove", device)) }
            },
        ]
    });
    let value = |name| instance.hv_params.iter().find(|it| it.name == name).map_or("", |it| &it.value);
    let drive = [("iso", value("cdrom_image_path")), ("boot", value("boot_order"))];
    let buttons = html! {
        (devices::CDROM.button_with(visit, &instance.name, devices::CDROM.title, &drive))
        @if !instance.disks.is_empty() { @for action in [devices::ADD_DISK, devices::MOVE_DISKS] { (action.button(visit, &instance.name)) } }
    };
    section("Disks", buttons, table(["Disk", "Size", "Pool", "Replicas", ""], rows))
}

fn copy_state(copy: &MirrorInfo) -> Html {
    let (mood, text) = match (copy.state.as_str(), copy.mirror()) {
        (_, MirrorStatus::Syncing) => (Severity::Busy, "syncing"),
        (_, MirrorStatus::Broken) => (Severity::Bad, "out of sync"),
        ("consistent", MirrorStatus::Ready) => (Severity::Good, "in sync"),
        ("consistent", MirrorStatus::Unspecified) => (Severity::Good, "consistent"),
        (state, MirrorStatus::Ready | MirrorStatus::Unspecified) => {
            return badge(Severity::Warning, &visible_line(state));
        }
    };
    html! {
        (badge(mood, text))
        @if let Some(percent) = copy.percent { " " progress max="100" value=(percent) { (percent) " %" } }
    }
}

pub(super) fn nics(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    let rows = instance.nics.iter().enumerate().map(|(index, nic)| {
        let (index, device) = (index.to_string(), &[("device", nic.uuid.as_str())]);
        let mut params = resolved::<NicParams>(&nic.params).to_map();
        let groups = params.remove("security_groups").unwrap_or_default();
let groups = Vec::from_iter(groups.split_terminator('+').map(str::to_owned));
let is_isolated = params.remove("restrict").is_some_and(|it| it == "True");
        let mode = match params.remove("mode").filter(|mode| mode != "user") {
            Some(mode) => mode,
            None if is_isolated => "isolated".to_owned(),
            None => "behind NAT".to_owned(),
        };
        let params = Vec::from_iter([mode].into_iter().chain(
            params.iter().map(|(name, value)| format!("{} {value}", words::setting(&format!("nic/{name}")))),
        ));
        [
            html! { (name(nic.name.as_ref().unwrap_or(&index))) (pending_mark(instance, "nic", &index)) },
            name(&nic.mac),
            nic.ip.as_ref().map(name).unwrap_or_default(),
            nic.network.as_ref().map(|network| link("networks", network)).unwrap_or_default(),
            html! { (params.join(", ")) @if let Some(groups) = links("firewall", &groups) { ", security groups " (groups) } },
            html! {
                (devices::EDIT_NIC.button_with(visit, &instance.name, "Edit", device))
                (devices::REMOVE_NIC.button_with(visit, &instance.name, "Remove", device))
            },
        ]
    });
    let columns = ["NIC", "MAC address", "IP address", "Network", "Connection", ""];
    section("NICs", devices::ADD_NIC.button(visit, &instance.name), table(columns, rows))
}

pub(super) fn agent(report: &AgentReport) -> Html {
    let rows =
        report.interfaces.iter().map(|it| [name(&it.name), name(&it.mac), message(&it.addresses.join(", "))]);
    html! {
        @if let Some(problem) = &report.problem { p .more { "Guest agent: " (visible_line(problem)) } }
        (table(["Interface in the guest", "MAC address", "Addresses that its agent reports"], rows))
    }
}

/// Lists the parameters that do not have their built-in value.
pub(super) fn parameters(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    let families = [("hv", &instance.hv_params), ("be", &instance.be_params), ("os", &instance.os_params)];
    let rows = families.into_iter().flat_map(|(family, set)| {
        set.iter().map(move |it| {
            let field = format!("{family}/{}", it.name);
            let value =
                html! { (name(words::value(&field, &it.value))) (pending_mark(instance, family, &it.name)) };
            [name(words::setting(&field)), value, name(&it.source)]
        })
    });
    let edit = MODIFY.button_with(visit, &instance.name, "Edit parameters", &[]);
    let rows = Vec::from_iter(rows);
    html! {
        details .folded {
            summary { "Parameters (" (rows.len()) " set)" }
            (table(["Parameter", "Value", "Set by"], rows))
            p .actions { (edit) }
        }
    }
}
