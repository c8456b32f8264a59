//! `/metrics` in the Prometheus text format: the master's histograms, and gauges of the current state.

mod backups;
mod guests;
mod load;
mod offsite;
mod problems;
mod recovery;
mod tasks;

use std::{collections::BTreeMap, fmt::Write};

use muster_client::{Master, ask as ask_master};
use muster_host::wall_clock_ms;
use muster_proto::{
    transport::leaf_expiry_ms,
    v1::{
        ClusterInfo, GetClusterRequest, GetMetricsRequest, GetMetricsResponse, GetQueueRequest, InstanceInfo,
        ListInstancesRequest, ListNodesRequest, NodeInfo, NodeState, QueueInfo,
    },
};

use crate::answer::Refusal;

const DAY_S: i64 = 24 * 3600;
const MIB: u64 = 1 << 20;

/// What the durations are of that the master counts.
const HISTOGRAMS: [(&str, &str); 4] = [
    ("commit_duration", "Time from a job's last step until its changes are durable."),
    ("hook_script_duration", "Run time of hook scripts, by directory and result."),
    ("job_duration", "Time from job submission to completion, by operation and result."),
    ("job_wait", "Time that jobs waited for locks or a slot, by operation."),
];

/// Lines in the text format of Prometheus, each metric with its head.
#[derive(Default)]
struct Page(String);

impl Page {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a text can't fail.
        writeln!(self.0, "# HELP muster_{name} {help}\n# TYPE muster_{name} {kind}").unwrap_or_default();
    }

    fn line(&mut self, name: &str, labels: &[(&str, &str)], value: impl std::fmt::Display) {
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<String> =
            labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        writeln!(self.0, "muster_{name}{labels} {value}").unwrap_or_default();
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl std::fmt::Display) {
        self.head(name, "gauge", help);
        self.line(name, &[], value);
    }

    /// One line for each node that the value is known of.
    fn of_nodes<T: std::fmt::Display>(
        &mut self,
        name: &str,
        help: &str,
        nodes: &[NodeInfo],
        value: impl Fn(&NodeInfo) -> Option<T>,
    ) {
        self.head(name, "gauge", help);
        for node in nodes {
            if let Some(value) = value(node) {
                self.line(name, &[("node", &node.name)], value);
            }
        }
    }

    /// One line for each label, with how often it occurs.
    fn counts<'a>(&mut self, name: &str, label: &str, help: &str, found: impl Iterator<Item = &'a str>) {
        let mut counts = BTreeMap::<&str, usize>::new();
        found.for_each(|value| *counts.entry(value).or_default() += 1);
        self.head(name, "gauge", help);
        for (value, count) in counts {
            self.line(name, &[(label, value)], count);
        }
    }
}

pub(crate) async fn page(master: &Master) -> Result<String, Refusal> {
    let cluster = |master: Master| async move { master.queries().get_cluster(GetClusterRequest {}).await };
    let nodes =
        |master: Master| async move { master.queries().list_nodes(ListNodesRequest::default()).await };
    let instances = |master: Master| async move {
        master.queries().list_instances(ListInstancesRequest::default()).await
    };
    let queue = |master: Master| async move { master.jobs().get_queue(GetQueueRequest {}).await };
    let counted = |master: Master| async move { master.queries().get_metrics(GetMetricsRequest {}).await };
    let mut page = Page::default();
    let cluster = ask_master(master, cluster).await?;
    let instances: Vec<InstanceInfo> = ask_master(master, instances).await?.instances;
    let states = instances.iter().map(|instance| instance.status.as_str());
    page.counts("instances", "status", "Number of instances, by status.", states);
    let degraded = instances.iter().filter(|instance| instance.degraded).count();
    page.gauge("instances_degraded", "Number of instances with an out-of-sync disk replica.", degraded);
    guests::add(&mut page, &instances);
    problems::add(&mut page, master).await?;
    if cluster.caller_confined {
        return Ok(page.0);
    }
    let nodes = ask_master(master, nodes).await?.nodes;
    of_cluster(&mut page, &cluster, &ask_master(master, queue).await?);
    of_nodes(&mut page, &nodes);
    load::add(&mut page, &nodes);
    recovery::add(&mut page, &cluster, &nodes, &instances);
    backups::add(&mut page, master).await?;
    offsite::add(&mut page, master).await?;
    let counted = ask_master(master, counted).await?;
    tasks::add(&mut page, &cluster.master, &counted.tasks, &nodes);
    histograms(&mut page, &counted);
    Ok(page.0)
}

fn of_cluster(page: &mut Page, cluster: &ClusterInfo, queue: &QueueInfo) {
    page.head("build_info", "gauge", "Version and host of the master.");
    page.line("build_info", &[("version", &cluster.version), ("master", &cluster.master)], 1);
    page.gauge(
        "master_epoch",
        "Increases with each change of master; jumps when an administrator continues without a quorum.",
        cluster.epoch,
    );
    page.gauge(
        "ca_expiry_seconds",
        "Time until the cluster's certificate authority expires.",
        cluster.ca_days * DAY_S,
    );
    let expiry = "client_certificate_expiry_seconds";
    page.head(expiry, "gauge", "Time until a client or gateway certificate expires.");
    for client in &cluster.clients {
        let left_ms = i128::from(leaf_expiry_ms(client.created_ms)) - i128::from(wall_clock_ms());
        page.line(expiry, &[("client", &client.name)], left_ms / 1000);
    }
    let is_paused = u8::from(cluster.watcher_paused_ms.is_some());
    page.gauge("watcher_paused", "Whether automatic restarts are paused.", is_paused);
    page.head("jobs", "gauge", "Number of active jobs, by state.");
    for (state, count) in [("waiting", queue.waiting), ("running", queue.running), ("blocked", queue.blocked)]
    {
        page.line("jobs", &[("state", state)], count);
    }
}

/// Returns the state of a node that the master reaches.
fn state(node: &NodeInfo) -> Option<&NodeState> {
    node.state.as_ref().filter(|_| node.not_reached.is_none())
}

fn of_nodes(page: &mut Page, nodes: &[NodeInfo]) {
    let present = |node: &NodeInfo| (!node.offline).then(|| u8::from(state(node).is_some()));
    page.of_nodes(
        "node_up",
        "Whether the master can reach the node; absent for nodes marked offline.",
        nodes,
        present,
    );
    let bytes = |read: fn(&NodeState) -> u64| {
        move |node: &NodeInfo| state(node).map(|state| read(state).saturating_mul(MIB))
    };
    page.of_nodes(
        "node_memory_bytes",
        "Total memory of the node.",
        nodes,
        bytes(|state| state.memory_total_mib),
    );
    page.of_nodes(
        "node_memory_free_bytes",
        "Memory available for new guests.",
        nodes,
        bytes(|state| state.memory_free_mib),
    );
    let storage = bytes(|state| state.disk_total_mib);
    page.of_nodes("node_disk_bytes", "Size of the file system that holds the node's disks.", nodes, storage);
    page.of_nodes(
        "node_disk_free_bytes",
        "Disk space available for new instances.",
        nodes,
        bytes(|state| state.disk_free_mib),
    );
    let expires = |node: &NodeInfo| state(node).map(|state| state.certificate_days * DAY_S);
    page.of_nodes(
        "node_certificate_expiry_seconds",
        "Time until the node's certificate expires.",
        nodes,
        expires,
    );
    let behind = |node: &NodeInfo| node.copy.map(|copy| copy.behind);
    page.of_nodes(
        "copy_behind_entries",
        "Number of commits by which a master candidate's store replica lags.",
        nodes,
        behind,
    );
    let help = "Number of missed post hook runs that wait for redelivery to the node.";
    page.of_nodes("node_hook_backlog", help, nodes, |node| Some(node.hook_backlog));
    let dropped = "node_hook_backlog_dropped_total";
    page.head(dropped, "counter", "Number of missed post hook runs that the node will never get.");
    for node in nodes {
        page.line(dropped, &[("node", &node.name)], node.hook_backlog_dropped);
    }
}

fn histograms(page: &mut Page, counted: &GetMetricsResponse) {
    for (name, help) in HISTOGRAMS {
        let full = format!("{name}_seconds");
        page.head(&full, "histogram", help);
        for series in counted.series.iter().filter(|series| series.name == name) {
            let mut labels: Vec<(&str, &str)> =
                series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
            labels.sort_unstable();
            let mut sum = 0;
            let bounds = counted.bounds_ms.iter().map(|bound| seconds(*bound)).chain(["+Inf".to_owned()]);
            for (bound, count) in bounds.zip(&series.counts) {
                sum += count;
                let with_bound = [&labels[..], &[("le", bound.as_str())]].concat();
                page.line(&format!("{full}_bucket"), &with_bound, sum);
            }
            page.line(&format!("{full}_sum"), &labels, seconds(series.sum_ms));
            page.line(&format!("{full}_count"), &labels, sum);
        }
    }
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

fn ratio(permille: u32) -> f64 {
    f64::from(permille) / 1000.0
}
