//! The instance list and the page of a single instance.

use maud::{Markup, html};
use muster_client::{
    fields::{self, byte_count},
    words::text::{counted, duration, size, visible_line},
};
use muster_core::params::{NicParams, Params};
use muster_proto::{
    convert::params::resolved,
    v1::{DiskInfo, InstanceInfo, MirrorInfo, MirrorStatus, NicInfo, RestartInfo},
};

use super::{
    actions, jobs,
    list::{Column, List, Order},
    page::{Page, Severity, Tab, badge, facts, link, links, moment, text},
    request::{PageRequest, encoded},
};
use crate::answer::Refusal;

/// Jobs that are shown with what they worked on.
const JOBS_MAX: usize = 10;

const COLUMNS: &[Column<InstanceInfo>] = &[
    Column {
        name: "name",
        title: "Instance",
        cell: |instance| link("instances", &instance.name),
        order: |instance| Order::text(&instance.name),
    },
    Column { name: "status", title: "Status", cell: state, order: |instance| Order::text(&instance.status) },
    Column {
        name: "node",
        title: "Node",
        cell: |instance| link("nodes", &instance.primary),
        order: |instance| Order::text(&instance.primary),
    },
    Column {
        name: "memory",
        title: "Memory",
        cell: |instance| html! { (size(instance.memory_mib)) },
        order: |instance| Order::number(instance.memory_mib),
    },
    Column {
        name: "disk",
        title: "Disk",
        cell: |instance| html! { @if !instance.disks.is_empty() { (size(disk_mib(instance))) } },
        order: |instance| Order::number(disk_mib(instance)),
    },
    Column {
        name: "os",
        title: "OS",
        cell: |instance| html! { (instance.os) },
        order: |instance| Order::text(&instance.os),
    },
];

const LIST: List<'static, InstanceInfo> = List {
    path: "/console/instances",
    what: "instances",
    columns: COLUMNS,
    found_by: |instance| {
        let InstanceInfo { name, status, primary, secondaries, os, nics, tags, .. } = instance;
        let ip = nics.iter().filter_map(|nic| nic.ip.as_deref()).collect::<Vec<_>>().join(" ");
        format!(
            "{name} {} {status} {primary} {} {os} {ip} {}",
            words(instance).1,
            secondaries.join(" "),
            tags.join(" ")
        )
    },
};

fn disk_mib(instance: &InstanceInfo) -> u64 {
    instance.disks.iter().map(|disk| disk.size_mib).sum()
}

/// The state in words. What should be and what is are one matter where they agree.
pub(crate) fn words(instance: &InstanceInfo) -> (Severity, &'static str) {
    match instance.status.as_str() {
        "running" if instance.degraded => (Severity::Warning, "running, replica out of sync"),
        "running" => (Severity::Good, "running"),
        "ADMIN_down" => (Severity::Off, "shut down"),
        "ADMIN_offline" => (Severity::Off, "marked offline"),
        "USER_down" => (Severity::Warning, "shut down by the guest"),
        "paused" => match fields::io_error(instance) {
            Some(error) if error.no_space => (Severity::Bad, "paused, storage full"),
            Some(_) => (Severity::Bad, "paused, I/O error"),
            None => (Severity::Warning, "paused"),
        },
        "ERROR_crashed" => (Severity::Bad, "crashed"),
        "ERROR_down" if fields::is_down_with_host(instance) => (Severity::Bad, "shut down with its host"),
        "ERROR_down" => (Severity::Bad, "down, should be running"),
        "ERROR_up" => (Severity::Bad, "running, should be down"),
        "ERROR_wrongnode" => (Severity::Bad, "running on the wrong node"),
        "ERROR_nodedown" => (Severity::Bad, "node unreachable"),
        "ERROR_nodeoffline" => (Severity::Bad, "node offline"),
        _ => (Severity::Warning, "unknown"),
    }
}

pub(super) fn state(instance: &InstanceInfo) -> Markup {
    let (mood, text) = words(instance);
    badge(mood, text)
}

pub(crate) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let instances = visit.instances(&[]).await?;
    let head = html! {
        div .title {
            h1 { "Instances" }
            @if visit.may_change() { a .button .primary href="/console/new-instance" { "Create instance" } }
        }
        (LIST.search(visit))
    };
    Ok(Page::live("Instances", Tab::Instances, vec![("search", head), ("rows", LIST.rows(visit, instances))]))
}

pub(crate) async fn page(visit: &PageRequest, name: &str) -> Result<Page, Refusal> {
    let instance = visit.instances(&[name]).await?.into_iter().next().ok_or_else(Refusal::not_found)?;
    let name = &instance.name;
    let has_terminal = instance.status == "running" && visit.cluster().await?.hypervisor != "fake";
    let summary = format!("({name})");
    // The page is worth having without them.
    let all = visit.jobs(false).await.unwrap_or_default();
    let own: Vec<_> = all.iter().filter(|job| job.summary.ends_with(&summary)).take(JOBS_MAX).collect();
    let parts = vec![
        ("state", head(visit, &instance, has_terminal)),
        ("facts", about(&instance)),
        ("usage", resource_use(&instance)),
        ("pending", pending(&instance)),
        ("disks", disks(&instance)),
        ("nics", nics(&instance)),
        ("parameters", parameters(&instance)),
        ("jobs", html! { @if !own.is_empty() { h2 { "Jobs" } (jobs::rows(&own)) } }),
    ];
    Ok(Page::live(name.clone(), Tab::Instances, parts))
}

/// What an operation on the instance is about.
pub(super) async fn object(visit: &PageRequest, name: &str) -> Result<actions::Object, Refusal> {
    let instance = visit.instances(&[name]).await?.into_iter().next().ok_or_else(Refusal::not_found)?;
    let contents = html! { h2 { (instance.name) " " (state(&instance)) } (about(&instance)) };
    Ok(actions::Object { contents, is_offline: instance.status == "ERROR_nodeoffline" })
}

fn head(visit: &PageRequest, instance: &InstanceInfo, has_terminal: bool) -> Markup {
    // What would be refused is not offered.
    let offered: &[&str] = match instance.status.as_str() {
        "running" | "paused" | "ERROR_up" => &["shutdown", "reboot", "migrate", "failover", "modify"],
        "ADMIN_down" => &["start", "failover", "modify", "remove"],
        "ADMIN_offline" => &["failover", "modify", "remove"],
        "ERROR_down" | "USER_down" | "ERROR_crashed" => &["start", "shutdown", "failover", "modify"],
        _ => &["failover", "shutdown"],
    };
    html! {
        div .title {
            h1 { (instance.name) }
            (state(instance))
            @if let Some(job) = instance.blocked_by {
                (badge(Severity::Warning, "locked by a killed job")) (link("jobs", &job.to_string()))
            }
        }
        @if visit.may_change() {
            p .actions {
                @if has_terminal {
                    a .button .primary href={ "/console/instances/" (encoded(&instance.name)) "/terminal" } { "Console" }
                }
                (actions::buttons("instances", &instance.name, offered))
            }
        }
    }
}

fn about(instance: &InstanceInfo) -> Markup {
    facts(vec![
        ("Paused", fields::pause_text(instance).and_then(text)),
        ("Automatic restarts", instance.restart.as_ref().map(restarts)),
        ("Node", Some(link("nodes", &instance.primary))),
        ("Secondary node", links("nodes", &instance.secondaries)),
        ("Memory", text(size(instance.memory_mib))),
        ("vCPUs", text(instance.vcpus.to_string())),
        ("OS", text(&instance.os)),
        ("IP address", text(instance.ip.as_deref().unwrap_or_default())),
        ("Network", text(instance.network.as_deref().unwrap_or_default())),
        ("Tags", text(instance.tags.join(", "))),
        ("Created (UTC)", Some(moment(instance.created_ms))),
    ])
}

fn restarts(restart: &RestartInfo) -> Markup {
    html! {
        (counted(restart.attempts, "attempt"))
        @if let Some(when) = fields::next_attempt(restart) { ", the next " (when) }
        @if let Some(what) = &restart.waiting_for { div { "Waiting: " (visible_line(what)) } }
        @if let Some(failure) = &restart.last_failure { div { "Last failure: " (visible_line(failure)) } }
        @if let Some(job) = restart.last_job { div { "Last job: " (link("jobs", &job.to_string())) } }
    }
}

fn resource_use(instance: &InstanceInfo) -> Markup {
    let Some(stats) = fields::stats(instance) else { return html! {} };
    let disks = fields::disk_stats(instance).map(|(_, disk)| (disk.read_bytes, disk.written_bytes));
    let nics = fields::nic_stats(instance).map(|(_, nic)| (nic.received_bytes, nic.sent_bytes));
    html! {
        h2 { "Resource use" }
        (facts(vec![
            ("Uptime", text(duration(stats.uptime_ms))),
            ("CPU time", text(duration(stats.cpu_ms))),
            ("Resident memory", text(byte_count(stats.resident_bytes))),
            ("Disks", traffic(disks, ["read", "written"])),
            ("Network", traffic(nics, ["received", "sent"])),
        ]))
    }
}

/// Adds up the bytes of devices in both directions; `None` if there are no devices.
fn traffic(devices: impl Iterator<Item = (u64, u64)>, [inward, outward]: [&str; 2]) -> Option<Markup> {
    let (input, output) =
        devices.reduce(|sum, it| (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1)))?;
    text(format!("{} {inward}, {} {outward}", byte_count(input), byte_count(output)))
}

/// Renders a titled table, unless it has no rows.
fn table<const N: usize>(title: &str, columns: [&str; N], rows: Vec<[String; N]>) -> Markup {
    html! {
        @if !rows.is_empty() {
            h2 { (title) }
            table .list {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { @for row in rows { tr { @for (column, cell) in columns.iter().zip(row) { td data-title=(column) { (cell) } } } } }
            }
        }
    }
}

fn pending(instance: &InstanceInfo) -> Markup {
    let changes = instance.running.iter().flat_map(|running| &running.pending);
    let rows = changes.map(|change| [&change.field, &change.running, &change.configured].map(Clone::clone));
    table("Pending until the next start", ["Setting", "Running", "Configured"], rows.collect())
}

fn nics(instance: &InstanceInfo) -> Markup {
    let row = |(index, nic): (usize, &NicInfo)| {
        let params = resolved::<NicParams>(&nic.params).to_map();
        let params: Vec<String> = params.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let [ip, network] = [&nic.ip, &nic.network].map(|text| text.clone().unwrap_or_default());
        let connection = if params.is_empty() { "mode=user".to_owned() } else { params.join(", ") };
        [nic.name.clone().unwrap_or_else(|| index.to_string()), nic.mac.clone(), ip, network, connection]
    };
    let columns = ["NIC", "MAC address", "IP address", "Network", "Connection"];
    table("NICs", columns, instance.nics.iter().enumerate().map(row).collect())
}

/// Lists the parameters that do not have their built-in value.
fn parameters(instance: &InstanceInfo) -> Markup {
    let families = [("hv", &instance.hv_params), ("be", &instance.be_params), ("os", &instance.os_params)];
    let rows = families.into_iter().flat_map(|(family, set)| {
        set.iter().map(move |it| [format!("{family}/{}", it.name), it.value.clone(), it.source.clone()])
    });
    table("Parameters", ["Parameter", "Value", "Set by"], rows.collect())
}

fn disks(instance: &InstanceInfo) -> Markup {
    html! {
        @if !instance.disks.is_empty() {
            h2 { "Disks" }
            table .list {
                thead { tr { th scope="col" { "Disk" } th scope="col" { "Size" } th scope="col" { "Replicas" } } }
                tbody { @for disk in &instance.disks { (disk_row(disk)) } }
            }
        }
    }
}

fn disk_row(disk: &DiskInfo) -> Markup {
    html! {
        tr {
            td data-title="Disk" { (disk.name) }
            td data-title="Size" { (size(disk.size_mib)) }
            td data-title="Replicas" {
                @if disk.mirrors.is_empty() { "none" }
                @for copy in &disk.mirrors { div { (link("nodes", &copy.node)) " " (copy_state(copy)) } }
            }
        }
    }
}

fn copy_state(copy: &MirrorInfo) -> Markup {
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
