//! Requests that grow, recreate, replace or export the disks of an instance.

use std::collections::BTreeSet;

use muster_core::{devices::DeviceRef, ops::DISK_MIB_MAX};
use muster_proto::v1::{
    BackupExport, DiskGrow, DisksActivate, DisksDeactivate, DisksRecreate, DisksReplace, operation::Operation,
};
use serde_json::Value;

use super::{instances::shutdown_timeout, placement, settings::device_ref};
use crate::{
    answer::Refusal,
    rapi::{
        ApiRequest, instances,
        params::{Params, split_list},
    },
};

const DISKS: &str = "a disk is given by its index, name or UUID";

/// Takes `disks`: a list of indices, or of `[INDEX, {}]`, or a text with commas. It is empty for all disks.
fn take_disks(params: &mut Params) -> Result<BTreeSet<DeviceRef>, Refusal> {
    let one = |item: &Value| match item.as_array().map(Vec::as_slice) {
        Some([index, Value::Object(changes)]) if changes.is_empty() => device_ref(index),
        Some(_) => None,
        None => device_ref(item),
    };
    let all = |value: &Value| {
        value.as_str().map(split_list).or_else(|| value.as_array().cloned())?.iter().map(one).collect()
    };
    let why = format!("it must be a list of disks without new parameters; {DISKS}");
    Ok(params.parsed("disks", why, all)?.unwrap_or_default())
}

pub(super) fn grow(name: &str, index: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // The job never waits: the master resynchronizes the replica of a running instance afterwards, and the job warns of it.
    params.without_effect(&["wait_for_sync"])?;
    let disk = device_ref(&index.into())
        .ok_or_else(|| Refusal::bad(format!("there is no disk {index:?}; {DISKS}")))?;
    Ok(Operation::DiskGrow(DiskGrow {
        instance: name.to_owned(),
        disk: disk.to_string(),
        by_mib: params.number("amount", 1..=DISK_MIB_MAX)?.ok_or_else(|| params.missing("amount"))?,
        absolute: params.is_on("absolute")?,
        ignore_ipolicy: params.is_on("ignore_ipolicy")?,
        placement: None,
    }))
}

pub(super) fn activate(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["ignore_size"])?;
    params.only_flag("wait_for_sync", false, "replicas are synchronized when the instance starts")?;
    Ok(Operation::DisksActivate(DisksActivate { instance: name.to_owned() }))
}

pub(super) fn deactivate(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["force"])?;
    Ok(Operation::DisksDeactivate(DisksDeactivate { instance: name.to_owned() }))
}

pub(super) fn recreate(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::DisksRecreate(DisksRecreate {
        instance: name.to_owned(),
        disks: take_disks(params)?.iter().map(ToString::to_string).collect(),
        nodes: params.texts("nodes")?.unwrap_or_default(),
        placement: placement::take(params)?,
    }))
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    OnPrimary,
    OnSecondary,
    NewSecondary,
    Auto,
}

const MODES: [(&str, Mode); 4] = [
    ("replace_on_primary", Mode::OnPrimary),
    ("replace_on_secondary", Mode::OnSecondary),
    ("replace_new_secondary", Mode::NewSecondary),
    ("replace_auto", Mode::Auto),
];

pub(super) async fn replace(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // The old replicas are always kept until the new ones are complete; the result is the same.
    params.without_effect(&["early_release", "ignore_ipolicy"])?;
    let (node, placement) = (params.text("remote_node")?, placement::take(params)?);
    let moves = node.is_some() || placement.is_some();
    let mode = params.choice("mode", &MODES)?.or(moves.then_some(Mode::NewSecondary));
    let mode = mode.ok_or_else(|| params.missing("mode"))?;
    if moves && mode != Mode::NewSecondary {
        let given = if node.is_some() { "remote_node" } else { "iallocator" };
        return Err(Refusal::bad(format!("{given} requires mode replace_new_secondary")));
    }
    let disks = take_disks(params)?;
    if !disks.is_empty() {
        let all = instances::one(ask, name).await?.disks;
        let index = |wanted: &DeviceRef| {
            let wanted = wanted.to_string();
            (0..all.len())
                .find(|index| [&index.to_string(), &all[*index].name, &all[*index].id].contains(&&wanted))
        };
        if disks.iter().map(index).collect::<BTreeSet<_>>() != (0..all.len()).map(Some).collect() {
            let (disks, count) = (Vec::from_iter(disks.iter().map(ToString::to_string)), all.len());
            return Err(Refusal::bad(format!(
                "disks is {disks:?}; {name} has {count}, and Muster can only replace all of them together"
            )));
        }
    }
    if mode == Mode::NewSecondary && !moves {
        return Err(Refusal::bad("mode replace_new_secondary requires remote_node or iallocator"));
    }
    if mode == Mode::Auto {
        // This mode answers 404 for an unknown instance, instead of a job that fails.
        instances::one(ask, name).await?;
    }
    Ok(Operation::DisksReplace(DisksReplace {
        instance: name.to_owned(),
        new_secondary: node,
        on_primary: mode == Mode::OnPrimary,
        auto: mode == Mode::Auto,
        placement,
    }))
}

pub(super) fn export(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // The first matters only with `remove_instance`, and the guest always stays down until its disks are copied.
    params.without_effect(&["ignore_remove_failures", "long_sleep"])?;
    params.only_text("mode", &["local"], "only local exports are supported")?;
    params.only_text("compress", &["none"], "export compression is not configurable")?;
    params.only_flag(
        "remove_instance",
        false,
        "remove the instance with a request that depends on the export",
    )?;
    params.only_flag("zero_free_space", false, "free space cannot be zeroed")?;
    params.alias("destination", "target_node");
    Ok(Operation::BackupExport(BackupExport {
        force_stop: false,
        incremental: false,
        keep: None,
        schedule: None,
        remote: None,
        instance: name.to_owned(),
        node: params.required_text("destination")?,
        no_shutdown: params.flag("shutdown")? == Some(false),
        shutdown_timeout_s: shutdown_timeout(params)?,
    }))
}
