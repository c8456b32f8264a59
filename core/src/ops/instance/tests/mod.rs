//! Tests of the operations that create, change and start instances.

mod add;
mod disks;
mod firmware;
mod hotplug;
mod import;
mod install;
mod nics;
mod params;
mod switch;

use crate::{
    calls::Call,
    devices::Device,
    edit::Edit,
    model::{Cluster, Instance},
    ops::{InstanceModify, Operation, Plan, Prepared, examples},
    uuids::with_names,
};

fn prepared(op: &impl Operation, cluster: &Cluster) -> Prepared {
    examples::prepared(op, cluster, &examples::context(), &cluster.master)
}

fn plan(op: &impl Operation, cluster: &Cluster) -> Plan {
    prepared(op, cluster).plan
}

#[track_caller]
fn refused(op: &impl Operation, cluster: &Cluster, text: &str) {
    examples::refused(op, cluster, &examples::context(), &cluster.master, text);
}

/// Returns the instance that an operation commits.
fn after(op: &impl Operation, cluster: &Cluster) -> Instance {
    let Some(Edit::InstancePut { instance }) = plan(op, cluster).edits.pop() else {
        panic!("no instance is put")
    };
    *instance
}

/// Returns the cluster after an operation's commit.
fn committed(op: &impl Operation, cluster: &Cluster) -> Cluster {
    let mut slot = Some(cluster.clone());
    plan(op, cluster).edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    slot.unwrap()
}

/// Describes the steps and the cleanups of an operation, each with its node.
fn calls(op: &impl Operation, cluster: &Cluster) -> (Vec<String>, Vec<String>) {
    let plan = plan(op, cluster);
    let text = |call: &Call| {
        format!("{}: {}", call.node().unwrap(), with_names(&call.text(), Some(&plan), Some(cluster)))
    };
    (
        plan.steps.iter().map(|step| text(&step.call)).collect(),
        plan.cleanups.iter().map(|(call, _)| text(call)).collect(),
    )
}

fn modify(name: &str) -> InstanceModify {
    InstanceModify::new(examples::instance_name(name))
}

/// Describes each device as `LABEL@SLOT`.
fn layout(devices: &[impl Device]) -> Vec<String> {
    devices
        .iter()
        .enumerate()
        .map(|(index, device)| format!("{}@{}", device.label(index), device.slot()))
        .collect()
}

fn addresses(instance: &Instance) -> Vec<String> {
    instance.nics.iter().map(|nic| nic.ip.map_or_else(|| "none".to_owned(), |ip| ip.to_string())).collect()
}
