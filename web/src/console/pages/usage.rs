//! An instance's resource use: its graphs and its counters.

use std::time::Instant;

use maud::{Markup, html};
use muster_client::{
    fields::{self, byte_count},
    words::text::duration,
};
use muster_host::{lock, wall_clock_ms};
use muster_proto::v1::InstanceInfo;

use crate::console::{
    data::history::{Metric, Span},
    request::PageRequest,
    ui::{
        graph::{Graph, Series},
        section,
    },
};

/// The least top of a scale of byte rates, so that noise stays flat.
const RATE_SCALE_MIN: u64 = 16 << 10;

/// Formats thousandths as a percentage.
pub(super) fn load(thousandths: u64) -> String {
    format!("{}%", (thousandths + 5) / 10)
}

/// Formats the uptime, in whole minutes after the first.
pub(super) fn uptime(instance: &InstanceInfo) -> Option<String> {
    let ms = fields::stats(instance)?.uptime_ms;
    Some(if ms < 60_000 { "< 1 min".to_owned() } else { duration(ms - ms % 60_000) })
}

pub(super) fn render(visit: &PageRequest, instance: &InstanceInfo) -> Markup {
    let span = if visit.value("span") == "day" { Span::Day } else { Span::Hour };
    let graphs = graphs(visit, instance, span);
    let has_points = graphs[0].series[0].points.iter().any(Option::is_some);
    let spans = html! {
        @for (own, name) in [(Span::Hour, "hour"), (Span::Day, "day")] {
            a .choice href={ "?span=" (name) } aria-current=[(own == span).then_some("true")] { "Last " (name) }
        }
    };
    let content = html! {
        @if has_points { div .graphs { @for graph in &graphs { (graph.render()) } } }
        @else { p .more { "No data for this period. Graphs begin about a minute after a QEMU guest or muster-web starts." } }
        (totals(instance))
    };
    section("Resource use", spans, content)
}

fn graphs(visit: &PageRequest, instance: &InstanceInfo, span: Span) -> [Graph; 4] {
    let (history, now) = (lock(&visit.data.shared.history), Instant::now());
    let series = |&(label, metric): &(&'static str, Metric)| Series {
        label,
        points: history.series(now, &instance.uuid, span, metric),
        current: history.latest(now, instance, metric),
    };
    let graph = |title, metrics: &[_], format: fn(u64) -> String, scale_min| Graph {
        title,
        series: metrics.iter().map(series).collect(),
        format,
        scale_min,
        end_ms: wall_clock_ms(),
        step_ms: span.step().as_secs() * 1000,
    };
    let rate = |bytes| format!("{}/s", byte_count(bytes));
    [
        graph("CPU", &[("load", Metric::Cpu)], load, 1000),
        graph("Memory", &[("resident", Metric::Memory)], byte_count, instance.memory_mib << 20),
        graph("Disk", &[("read", Metric::DiskRead), ("write", Metric::DiskWritten)], rate, RATE_SCALE_MIN),
        graph("Network", &[("in", Metric::Received), ("out", Metric::Sent)], rate, RATE_SCALE_MIN),
    ]
}

fn totals(instance: &InstanceInfo) -> Markup {
    let Some(stats) = fields::stats(instance) else { return html! {} };
    let disks = fields::disk_stats(instance).map(|(_, disk)| (disk.read_bytes, disk.written_bytes));
    let nics = fields::nic_stats(instance).map(|(_, nic)| (nic.received_bytes, nic.sent_bytes));
    html! {
        p .more {
            "Since its start on this node: " (duration(stats.cpu_ms)) " of CPU time"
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
