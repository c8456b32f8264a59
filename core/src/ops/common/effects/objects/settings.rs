//! The objects of `change-cluster`. Records are destructured without `..`, so that a new field must be judged here.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::named;
use crate::{
    groups::Group,
    model::{Cluster, Defaults, Node, OsDefaults, Roll, Transition, Unconfirmed, backup::BackupSchedule},
    names::ScheduleName,
    networks::Network,
    offsite::Remote,
    os_image::OsImage,
    storage::Pool,
};

/// Adds fields to an object that operations can name.
fn extended(object: &impl Serialize, more: Value) -> Value {
    let mut object = json!(object);
    if let (Some(fields), Value::Object(more)) = (object.as_object_mut(), more) {
        fields.extend(more);
    }
    object
}

pub(super) fn cluster(cluster: &Cluster) -> Value {
    let Defaults { hv: _, be: _, nic, disk, os, ipolicy, ssh_keys, copy_bandwidth, upkeep } =
        &cluster.defaults;
    let of_os = |OsDefaults { hv, params, private }: &OsDefaults| {
        let private_names = Vec::from_iter(private.to_map().into_keys());
        json!({"hv_params": hv.to_map(), "os_params": params.to_map(), "private_os_params": private_names})
    };
    let more = json!({
        "master_netdev": cluster.master_address.as_ref().map(|address| &address.netdev),
        "hypervisor": cluster.hypervisor,
        "nic_params": nic.to_map(),
        "disk_params": disk.to_map(),
        "oses": BTreeMap::from_iter(os.iter().map(|(name, defaults)| (name.as_str(), of_os(defaults)))),
        "instance_policy": ipolicy,
        "ssh_keys": ssh_keys,
        "copy_bandwidth": copy_bandwidth,
        "upkeep": upkeep.to_map(),
        "ganeti_compat": cluster.ganeti_compat,
        "fence_command": cluster.fence_command,
        "resume_limit_ms": cluster.resume_limit_ms,
    });
    extended(&named::cluster_object(cluster), more)
}

pub(super) fn node(cluster: &Cluster, node: &Node) -> Value {
    let is_here = |it: &&crate::model::Instance| {
        it.primary == node.name
            || it.disks.iter().flat_map(|disk| &disk.mirrors).any(|it| it.node == node.name)
    };
    let instances = cluster.instances.values().filter(is_here);
    let more = json!({
        "mode": node.mode(),
        "port": node.port,
        "certificates": node.fingerprints,
        "instances": Vec::from_iter(instances.map(|it| json!({"name": it.name, "tags": it.tags}))),
    });
    extended(&named::node_object(cluster, node), more)
}

pub(super) fn group(group: &Group) -> Value {
    extended(&named::group_object(group), json!({"instance_policy": group.ipolicy}))
}

pub(super) fn network(cluster: &Cluster, network: &Network) -> Value {
    let Network { mac_prefix, reserved, dns, spoof_filter, .. } = network;
    let more =
        json!({"mac_prefix": mac_prefix, "reserved": reserved, "dns": dns, "spoof_filter": spoof_filter});
    extended(&named::network_object(cluster, network), more)
}

pub(super) fn pool(cluster: &Cluster, pool: &Pool) -> Value {
    let Pool { name, kind, params, groups } = pool;
    let groups = groups.iter().filter_map(|uuid| cluster.groups.get(uuid)).map(|group| &group.name);
    json!({
        "name": name,
        "kind": kind,
        "params": params,
        "groups": Vec::from_iter(groups),
        "default_for": Vec::from_iter(cluster.pools.defaults_of(name).map(|template| template.as_str())),
    })
}

pub(super) fn schedule(cluster: &Cluster, name: &ScheduleName, schedule: &BackupSchedule) -> Value {
    let BackupSchedule {
        node,
        at,
        time_zone,
        every_ms: _,
        instances,
        tags,
        keep_last: _,
        keep_daily,
        keep_weekly,
        parallel,
        window_ms,
        since_ms: _,
        remote,
        drills,
        offer,
        is_locked_explicitly: _,
        unlocked: _,
        deletions: _,
    } = schedule;
    let drills = drills.as_ref().map(
        |it| json!({"every_ms": it.every_ms, "node": it.node, "pool": it.pool, "timeout_ms": it.timeout_ms}),
    );
    let offer = offer.as_ref().map(|it| {
        let projects = Vec::from_iter(it.projects.iter().map(|uuid| cluster.project_name(*uuid)));
        json!({"projects": projects, "tag": it.tag})
    });
    json!({
        "name": name,
        "node": node,
        "remote": remote,
        "at": at,
        "time_zone": time_zone,
        "every_ms": schedule.period_ms(),
        "instances": Vec::from_iter(instances.keys()),
        "instance_tags": tags,
        "keep_last": schedule.retention().last,
        "keep_daily": keep_daily,
        "keep_weekly": keep_weekly,
        "parallel": parallel,
        "window_ms": window_ms,
        "locked": schedule.is_locked(),
        "drills": drills,
        "offer": offer,
    })
}

pub(super) fn image(cluster: &Cluster, image: &OsImage) -> Value {
    // A client can claim any digest for the file that it has sent.
    let OsImage { uuid, name, content, created_ms: _, source_sha256: _, project, captured_from } = image;
    json!({
        "name": name,
        "uuid": uuid,
        "format": content.format,
        "digest": image.digest(),
        "project": project.map(|uuid| cluster.project_name(uuid)),
        "instance": captured_from.as_ref().map(|it| &it.instance),
        "tags": captured_from.as_ref().map(|it| it.tags.to_texts()).unwrap_or_default(),
    })
}

pub(super) fn remote(remote: &Remote) -> Value {
    let Remote {
        uuid,
        name,
        location,
        secrets_id,
        node,
        retention,
        bandwidth,
        parallel,
        window_ms,
        is_append_only,
        is_read_only,
        added_ms: _,
        saved_ms: _,
        pruned_ms: _,
        state,
    } = remote;
    json!({
        "name": name,
        "uuid": uuid,
        "address": location,
        "secrets_id": secrets_id,
        "node": node,
        "keep_last": retention.last,
        "keep_daily": retention.daily,
        "keep_weekly": retention.weekly,
        "keep_monthly": retention.monthly,
        "bandwidth": bandwidth,
        "parallel": parallel,
        "window_ms": window_ms,
        "append_only": is_append_only,
        "read_only": is_read_only,
        "claim": state.claim,
        "following": remote.following(),
    })
}

pub(super) fn roll(roll: &Roll) -> Value {
    json!({"done": roll.done, "current": roll.current, "stage": roll.stage, "pending": roll.pending})
}

pub(super) fn ganeti_move(transition: &Transition) -> Value {
    let custody = transition.instances.values().map(|it| (it.record.name.as_str(), &it.custody));
    json!({"name": transition.name, "master": transition.master, "instances": BTreeMap::from_iter(custody)})
}

pub(super) fn unconfirmed(parts: &Unconfirmed) -> Value {
    json!({"instances": parts.instances.len(), "backups": parts.backups, "cleanups": parts.cleanups.len()})
}
