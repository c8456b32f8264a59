//! The parameters of an operation, under the names and with the types of Ganeti 3's opcodes.

use muster_core::{
    devices::{DeviceChange, DeviceSettings},
    disk_template::DiskTemplate,
    names::NodeName,
    ops::{InstanceAdd, InstanceModify, InstanceRebuild, Op, TagsDel, TagsSet},
    params::{ParamChange, ParamSet, ValueKind},
};
use muster_proto::{convert::operation::operation_from_wire, v1};
use serde_json::{Value, json};

/// Returns an object, or null for an operation without parameters that Ganeti has.
pub(super) fn fields(mut wire: v1::operation::Operation) -> Value {
    forget_secrets(&mut wire);
    // Only a master failover reads the name.
    let local = NodeName::parse("localhost").expect("it is a host name");
    operation_from_wire(v1::Operation { operation: Some(wire) }, &local).map_or(Value::Null, of_operation)
}

/// Drops redacted user data, which is not valid input.
fn forget_secrets(wire: &mut v1::operation::Operation) {
    use v1::operation::Operation::{InstanceAdd, InstanceModify, InstanceRebuild, InstanceReinstall};
    if let InstanceAdd(v1::InstanceAdd { cloud_init, .. })
    | InstanceModify(v1::InstanceModify { cloud_init, .. })
    | InstanceReinstall(v1::InstanceReinstall { cloud_init, .. })
    | InstanceRebuild(v1::InstanceRebuild {
        reinstall: Some(v1::InstanceReinstall { cloud_init, .. }),
        ..
    }) = wire
    {
        *cloud_init = None;
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "Ganeti has no opcode for a new operation")]
fn of_operation(op: Op) -> Value {
    match op {
        Op::InstanceAdd(op) => creation(&op),
        Op::InstanceModify(op) => modification(&op),
        Op::InstanceStart(op) => {
            json!({ "force": op.force, "hvparams": params(&op.hv), "beparams": params(&op.be) })
        }
        Op::InstanceShutdown(op) => json!({ "force": op.force, "timeout": op.timeout_s }),
        Op::InstanceReboot(op) => {
            json!({ "reboot_type": op.kind, "shutdown_timeout": op.shutdown_timeout_s })
        }
        Op::InstanceRemove(op) => json!({ "shutdown_timeout": op.shutdown_timeout_s }),
        Op::InstanceRename(op) => json!({ "new_name": op.new_name }),
        Op::InstanceReinstall(op) | Op::InstanceRebuild(InstanceRebuild { reinstall: op, .. }) => {
            json!({ "os_type": op.os, "osparams": op.os_params, "force_variant": op.force_variant })
        }
        Op::InstanceFailover(op) => json!({
            "target_node": op.node, "ignore_consistency": op.ignore_consistency, "shutdown_timeout": op.shutdown_timeout_s,
        }),
        Op::InstanceMigrate(op) => json!({ "target_node": op.node, "allow_failover": op.allow_failover }),
        Op::InstanceMove(op) => json!({ "target_node": op.node, "shutdown_timeout": op.shutdown_timeout_s }),
        Op::DiskGrow(op) => {
            json!({ "disk": number(&op.disk.to_string()), "amount": op.by_mib, "absolute": op.absolute })
        }
        Op::DisksReplace(op) => {
            let mode = match (&op.new_secondary, op.on_primary, op.auto) {
                (Some(_), ..) => "replace_new_secondary",
                (None, true, _) => "replace_on_primary",
                (None, false, true) => "replace_auto",
                (None, false, false) => "replace_on_secondary",
            };
            json!({ "mode": mode, "remote_node": op.new_secondary })
        }
        Op::BackupExport(op) => {
            json!({ "target_node": op.node, "shutdown": !op.no_shutdown, "mode": "local" })
        }
        Op::NodeAdd(op) => json!({ "secondary_ip": op.secondary_ip, "readd": op.readd, "group": op.group }),
        Op::NodeModify(op) => json!({
            "offline": op.offline, "drained": op.drained, "master_candidate": op.master_candidate, "secondary_ip": op.secondary_ip,
        }),
        Op::NodeEvacuate(op) => json!({ "remote_node": op.new_secondary }),
        Op::GroupAdd(op) => json!({ "alloc_policy": op.alloc_policy }),
        Op::GroupModify(op) => json!({ "alloc_policy": op.alloc_policy }),
        Op::GroupRename(op) => json!({ "new_name": op.new_name }),
        Op::GroupAssignNodes(op) => json!({ "nodes": op.nodes }),
        Op::NetworkAdd(op) => json!({
            "network": op.subnet, "gateway": op.gateway, "network6": op.subnet6, "gateway6": op.gateway6,
            "mac_prefix": op.mac_prefix, "add_reserved_ips": op.reserved, "tags": op.tags,
        }),
        Op::NetworkModify(op) => json!({ "add_reserved_ips": op.reserve, "remove_reserved_ips": op.release }),
        Op::NetworkConnect(op) => json!({
            "group_name": op.group, "network_mode": op.mode, "network_link": op.link, "network_vlan": op.vlan,
        }),
        Op::NetworkDisconnect(op) => json!({ "group_name": op.group }),
        Op::ClusterRename(op) => json!({ "name": op.new_name }),
        Op::TagsSet(TagsSet { object, tags }) | Op::TagsDel(TagsDel { object, tags }) => {
            let name = Some(object.name()).filter(|name| !name.is_empty());
            json!({ "kind": object.kind().replace("group", "nodegroup"), "name": name, "tags": tags })
        }
        _ => Value::Null,
    }
}

fn creation(op: &InstanceAdd) -> Value {
    let has_default_nic = op.nics.is_empty() && !op.no_nics;
    let nics: Value = op.nics.iter().map(device).chain(has_default_nic.then(|| json!({}))).collect();
    json!({
        "mode": if op.source.is_some() { "import" } else { "create" }, "os_type": op.os, "pnode": op.primary, "snode": op.secondary,
        "disk_template": op.template.ganeti_name(), "disks": Vec::from_iter(op.disks.iter().map(device)), "nics": nics,
        "hvparams": params(&op.hv), "beparams": params(&op.be), "osparams": op.os_params, "tags": op.tags,
        "start": !op.no_start, "no_install": op.no_install, "wait_for_sync": !op.no_wait_for_sync,
        "force_variant": op.force_variant, "ignore_ipolicy": op.ignore_ipolicy,
        "src_node": op.source.as_ref().map(|it| &it.node), "src_path": op.source.as_ref().map(|it| &it.export),
    })
}

fn modification(op: &InstanceModify) -> Value {
    json!({
        "disks": changes(&op.disks), "nics": changes(&op.nics), "os_name": op.os, "offline": op.offline,
        "hvparams": params(&op.hv), "beparams": params(&op.be), "osparams": op.os_params,
        "disk_template": op.template.map(DiskTemplate::ganeti_name), "remote_node": op.secondary,
        "wait_for_sync": !op.no_wait_for_sync, "force_variant": op.force_variant, "ignore_ipolicy": op.ignore_ipolicy,
    })
}

fn number(text: &str) -> Value {
    text.parse::<i64>().map_or_else(|_| text.into(), Value::from)
}

fn params<T: ParamSet>(change: &ParamChange<T>) -> Value {
    let typed = |name: &str, text: &str| match (T::def(name).map(|def| def.kind), text) {
        (Some(ValueKind::Bool), "True" | "False") => Value::from(text == "True"),
        (Some(ValueKind::Number | ValueKind::Size), _) => number(text),
        (Some(_) | None, _) => text.into(),
    };
    change.iter().map(|(name, text)| (name, typed(name, text))).collect()
}

fn device(settings: &impl DeviceSettings) -> Value {
    let typed = |(key, text): (&String, &String)| {
        (key.clone(), if key == "size" { number(text) } else { text.as_str().into() })
    };
    settings.to_pairs().iter().map(typed).collect()
}

fn changes<S: DeviceSettings>(all: &[DeviceChange<S>]) -> Value {
    let parts = all.iter().map(DeviceChange::parts);
    parts
        .map(|(action, which, settings)| {
            json!([action, number(&which.to_string()), settings.map_or(json!({}), device)])
        })
        .collect()
}
