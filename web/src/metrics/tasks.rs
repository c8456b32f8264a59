//! Metrics of the background tasks of the master, the node daemons and this daemon.

use muster_proto::{
    convert::host::task_states,
    v1::{NodeInfo, TaskState},
};

use super::{Page, seconds, state};

pub(super) fn add(page: &mut Page, master: &str, of_master: &[TaskState], nodes: &[NodeInfo]) {
    let own = task_states();
    let mut daemons = vec![("master", master, of_master), ("web", "", &own[..])];
    daemons.extend(nodes.iter().filter_map(|it| Some(("node", it.name.as_str(), &state(it)?.tasks[..]))));
    let mut gauge = |name: &str, help: &str, value: fn(&TaskState) -> String| {
        page.head(name, "gauge", help);
        for &(daemon, node, tasks) in &daemons {
            for task in tasks {
                page.line(name, &[("daemon", daemon), ("node", node), ("task", &task.name)], value(task));
            }
        }
    };
    gauge("task_last_pass_age_seconds", "Time since the last pass of a background task.", |task| {
        seconds(task.pass_age_ms)
    });
    gauge("task_disabled", "Whether a background task is disabled after repeated panics.", |task| {
        u8::from(task.disabled.is_some()).to_string()
    });
}
