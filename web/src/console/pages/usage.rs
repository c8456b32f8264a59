//! The resource use of an instance or a node: graphs and counters.

use std::time::Instant;

use maud::{Html, html};
use muster_client::{
    fields::{self, byte_count},
    words::text::duration,
};
use muster_host::{lock, wall_clock_ms};
use muster_proto::v1::{InstanceInfo, NodeInfo};

use crate::{
    console::{
        data::history::Metric,
        request::PageRequest,
        ui::{
            Severity, badge,
            graph::{Graph, Series},
            section,
        },
    },
    graphs::{self, Span, node_values},
};

/// The least top of a scale of byte rates, so that noise stays flat.
const RATE_SCALE_MIN: u64 = 16 << 10;

/// Formats thousandths as a percentage.
pub(super) fn load(thousandths: u64) -> String {
    format!("{}%", thousandths.saturating_add(5) / 10)
}

/// Formats the uptime, in whole minutes after the first.
pub(super) fn uptime(instance: &InstanceInfo) -> Option<String> {
    let ms = fields::stats(instance)?.uptime_ms;
    Some(if ms < 60_000 { "< 1 min".to_owned() } else { duration(ms - ms % 60_000) })
}

/// Renders a guest's wait for a CPU, marked if it is starved.
pub(super) fn cpu_wait(instance: &InstanceInfo) -> Option<Html> {
    let wait = load(fields::cpu_wait(instance)?.into());
    Some(html! { (wait) @if fields::is_starved(instance) { " " (badge(Severity::Warning, "starved")) } })
}

fn chosen_span(visit: &PageRequest) -> Span {
    Span::ALL.into_iter().find(|span| span.name == visit.value("span")).unwrap_or(Span::HOUR)
}

fn span_links(chosen: Span) -> Html {
    html! {
        @for span in Span::ALL {
            a .choice href={ "?span=" (span.name) } aria-current=[(span == chosen).then_some("true")] { "Last " (span.name) }
        }
    }
}

fn plots(graphs: &[Graph], object: &str) -> Html {
    let has_points = graphs.iter().flat_map(|it| &it.series).flat_map(|it| &it.points).any(Option::is_some);
    html! {
        @if has_points { div .graphs { @for graph in graphs { (graph.render()) } } }
        @else { p .more { "No data for this period. Graphs begin about a minute after " (object) " or muster-web starts." } }
    }
}

pub(super) fn render(visit: &PageRequest, instance: &InstanceInfo) -> Html {
    let span = chosen_span(visit);
    let content = html! {
        @if let Some(wait) = fields::cpu_wait(instance).filter(|_| fields::is_starved(instance)) {
            p .error { "Starved: its vCPUs spend " (load(wait.into())) " of the time waiting for a CPU of the node." }
        }
        (plots(&guest_graphs(visit, instance, span), "a QEMU guest"))
        (totals(instance))
    };
    section("Resource use", span_links(span), content)
}

pub(super) fn render_node(visit: &PageRequest, node: &NodeInfo) -> Html {
    let span = chosen_span(visit);
    let content = html! {
        (plots(&node_graphs(node, span), "a node"))
        @if node.load.is_some_and(|it| it.simulated) { p .more { "With the fake hypervisor, load and pressure are simulated." } }
    };
    section("Resource use", span_links(span), content)
}

fn node_graphs(node: &NodeInfo, span: Span) -> [Graph; 4] {
    let (end_ms, current) = (wall_clock_ms(), node_values(node).unwrap_or_default());
    let points = lock(&graphs::NODES).points(end_ms, &node.uuid, span);
    let labels = ["used", "tasks", "used", "CPU", "memory", "I/O"];
    let [cpu, average, memory, pressures @ ..]: [Series; 6] = std::array::from_fn(|column| Series {
        label: labels[column],
        points: points.iter().map(|values| values[column]).collect(),
        current: current[column],
    });
    let graph = |title, series, format: fn(u64) -> String, scale_min| Graph {
        title,
        series,
        format,
        scale_min,
        end_ms,
        step_ms: span.step_ms,
    };
    let (cpus, total_mib) = node.state.as_ref().map_or((1, 1), |it| (it.cpus, it.memory_total_mib));
    let tenths = |milli| format!("{}.{}", (milli + 50) / 1000, (milli + 50) / 100 % 10);
    [
        graph("CPU", vec![cpu], load, 1000),
        graph("Memory", vec![memory], |mib| byte_count(mib.saturating_mul(1 << 20)), total_mib),
        graph("Pressure", pressures.into(), load, 1000),
        graph("Load average", vec![average], tenths, u64::from(cpus) * 1000),
    ]
}

fn guest_graphs(visit: &PageRequest, instance: &InstanceInfo, span: Span) -> [Graph; 4] {
    let end_ms = wall_clock_ms();
    let points = lock(&graphs::GUESTS).points(end_ms, &instance.uuid, span);
    let (history, now) = (lock(&visit.data.shared.history), Instant::now());
    let series = |&(label, metric): &(&'static str, Metric)| Series {
        label,
        points: points.iter().map(|values| metric.of(*values)).collect(),
        current: history.latest(now, instance, metric),
    };
    let graph = |title, metrics: &[_], format: fn(u64) -> String, scale_min| Graph {
        title,
        series: metrics.iter().map(series).collect(),
        format,
        scale_min,
        end_ms,
        step_ms: span.step_ms,
    };
    let rate = |bytes| format!("{}/s", byte_count(bytes));
    [
        graph("CPU", &[("used", Metric::CpuUsed), ("waiting", Metric::CpuWait)], load, 1000),
        graph("Memory", &[("resident", Metric::Memory)], byte_count, instance.memory_mib << 20),
        graph("Disk", &[("read", Metric::DiskRead), ("write", Metric::DiskWritten)], rate, RATE_SCALE_MIN),
        graph("Network", &[("in", Metric::Received), ("out", Metric::Sent)], rate, RATE_SCALE_MIN),
    ]
}

fn totals(instance: &InstanceInfo) -> Html {
    let Some(stats) = fields::stats(instance) else { return html! {} };
    let disks = fields::disk_stats(instance).map(|(_, disk)| (disk.read_bytes, disk.written_bytes));
    let nics = fields::nic_stats(instance).map(|(_, nic)| (nic.received_bytes, nic.sent_bytes));
    html! {
        p .more {
            "Since its start on this node: " (duration(stats.cpu_ms)) " of CPU time"
            @if let Some(ms) = stats.cpu_wait_ms { ", " (duration(ms)) " of waiting for a CPU" }
            (traffic(disks, ["read", "written"])) (traffic(nics, ["received", "sent"])) "."
            @if stats.nics.len() < instance.nics.len() { " The traffic of user-mode NICs is not counted." }
        }
    }
}

/// Adds up the bytes of devices in both directions, as further items of a list.
fn traffic(devices: impl Iterator<Item = (u64, u64)>, [inward, outward]: [&str; 2]) -> String {
    let sums = devices.reduce(|sum, it| (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1)));
    sums.map(|(input, output)| format!(", {} {inward}, {} {outward}", byte_count(input), byte_count(output)))
        .unwrap_or_default()
}
