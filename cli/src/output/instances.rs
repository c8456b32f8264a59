//! Output for instances: listings and JSON. The fields are those of the client library.

use std::{sync::LazyLock, time::Duration};

use muster_client::fields::{self as shared, Kind};
use muster_core::params::{BeParams, DiskParams, HvParams, NicParams};
use muster_proto::v1::{DiskInfo, InstanceInfo, MirrorInfo, MirrorStatus, NicInfo, RunningGuest};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Rank, Row, Value, whole_object},
    params,
};

pub(crate) type InstanceRow = Row<InstanceInfo>;

/// The fields of `gnt-instance list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["name", "disk_template", "os", "pnode", "snodes", "status", "oper_ram"];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] = &["name", "hypervisor", "os", "pnode", "status", "oper_ram"];

/// The fields of `--json`.
const MAIN: &str = "name uuid pnode snodes os status admin_state admin_up oper_state oper_ram memory vcpus disk_template \
    disk.count disk.sizes sda_size sdb_size ip mac network tags ctime age blocked hypervisor mtime serial_no pending \
    disk.names nic.count nic.macs nic.ips custom_beparams custom_hvparams custom_osparams";
const ALIASES: &str = "be/memory be/maxmem be/vcpus oper_vcpus disk.size/0 disk.size/1 disk.uuids nic.ip/0 nic.network.name/0 nic.mac/0";

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "memory network age blocked pending disk.ids";

/// All fields of an instance.
pub(crate) static FIELDS: LazyLock<Vec<Field<InstanceRow>>> = LazyLock::new(|| {
    let ranks = [(MAIN, Rank::Main), (ALIASES, Rank::Alias)];
    let ranked: Vec<(&str, Rank)> =
        ranks.into_iter().flat_map(|(names, rank)| names.split(' ').map(move |name| (name, rank))).collect();
    let rank =
        |name: &str| ranked.iter().find(|(known, _)| *known == name).map_or(Rank::Extra, |(_, rank)| *rank);
    shared::instance_fields().iter().map(|field| Field::shared(field, rank(&field.name), read)).collect()
});

/// Converts seconds to the nearest number of milliseconds.
fn millis(seconds: &Json) -> Option<u64> {
    let duration = Duration::try_from_secs_f64(seconds.as_f64()? + 0.000_5).ok()?;
    u64::try_from(duration.as_millis()).ok()
}

fn read(field: &shared::Field, instance: &InstanceRow) -> Value {
    if field.is_unknown(instance) {
        return Value::Unknown;
    }
    let json = field.value(instance, &instance.context);
    match field.kind {
        Kind::Text | Kind::Host | Kind::Keyword => Value::optional(json.as_str(), Value::text),
        Kind::Bool => Value::optional(json.as_bool(), Value::Bool),
        Kind::Number => Value::optional(json.as_i64(), Value::Number),
        Kind::Size => Value::optional(json.as_u64(), Value::Size),
        Kind::Time => Value::optional(millis(&json), Value::Time),
        Kind::Duration => Value::optional(millis(&json), Value::Span),
        Kind::Hosts | Kind::Other if json.is_null() => Value::Absent,
        // Filters compare this list as text, such as `1024,512`.
        Kind::Other if field.name == "disk.sizes" => {
            Value::Parts(Value::Structured(json.clone()).for_scripts(), json)
        }
        Kind::Hosts | Kind::Other => Value::Structured(json),
    }
}

/// Everything of an instance as JSON.
pub(crate) fn instance_json(instance: &InstanceRow) -> Json {
    let mut object = whole_object(&FIELDS, instance);
    let parameters = json!({
        "hv": params::json::<HvParams>(&instance.hv_params),
        "be": params::json::<BeParams>(&instance.be_params),
        "os": params::os_json(&instance.os_params),
    });
    object.insert("parameters".to_owned(), parameters);
    object.insert("disks".to_owned(), instance.disks.iter().map(disk_json).collect());
    object.insert("nics".to_owned(), instance.nics.iter().map(nic_json).collect());
    object.insert("running".to_owned(), instance.running.as_ref().map(running_json).unwrap_or_default());
    Json::Object(object)
}

fn running_json(guest: &RunningGuest) -> Json {
    let pending = guest.pending.iter().map(
        |change| json!({ "field": change.field, "running": change.running, "configured": change.configured }),
    );
    let machine = guest.machine.as_ref();
    json!({
        "memory": guest.memory_mib,
        "vcpus": guest.vcpus,
        "machine_type": machine.map(|machine| &machine.machine_type),
        "accel": machine.map(|machine| &machine.accel),
        "cpu": machine.map(|machine| &machine.cpu),
        "overrides": { "hv": guest.hv_params, "be": guest.be_params },
        "pending": pending.collect::<Vec<_>>(),
    })
}

fn nic_json(nic: &NicInfo) -> Json {
    json!({
        "uuid": nic.uuid,
        "name": nic.name,
        "mac": nic.mac,
        "ip": nic.ip,
        "network": nic.network,
        "slot": nic.slot,
        "parameters": params::json::<NicParams>(&nic.params),
    })
}

fn disk_json(disk: &DiskInfo) -> Json {
    let mirrors = disk.mirrors.iter().map(|mirror| {
        json!({
            "disk_id": mirror.disk_id,
            "node": mirror.node,
            "uuid": mirror.uuid,
            "state": mirror.state,
            "mirror": mirror_word(mirror),
            "percent": mirror.percent,
        })
    });
    json!({
        "name": disk.name,
        "id": disk.id,
        "uuid": disk.uuid,
        "pool": disk.pool,
        "size": disk.size_mib,
        "slot": disk.slot,
        "serial": disk.serial,
        "parameters": params::json::<DiskParams>(&disk.params),
        "mirrors": mirrors.collect::<Vec<_>>(),
    })
}

/// What a copy's mirror does, where somebody knows.
pub(super) fn mirror_word(mirror: &MirrorInfo) -> Option<&'static str> {
    match mirror.mirror() {
        MirrorStatus::Unspecified => None,
        MirrorStatus::Syncing => Some("syncing"),
        MirrorStatus::Ready => Some("in sync"),
        MirrorStatus::Broken => Some("degraded"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        args::ListFlags,
        output::{
            fields::select,
            instance_info::{Scope, yaml},
        },
    };

    fn instances() -> [InstanceRow; 3] {
        let mirror = |disk_id, node: &str| MirrorInfo {
            disk_id,
            node: node.to_owned(),
            uuid: format!("m{disk_id}"),
            state: "consistent".to_owned(),
            mirror: [MirrorStatus::Unspecified, MirrorStatus::Syncing][usize::from(node == "node2")].into(),
            percent: (node == "node2").then_some(34),
        };
        let instance = |name: &str, status: &str| InstanceInfo {
            name: name.to_owned(),
            primary: "node1".to_owned(),
            disk_template: "diskless".to_owned(),
            os: "none".to_owned(),
            status: status.to_owned(),
            memory_mib: 2048,
            vcpus: 2,
            state_age_ms: Some(1_500),
            ..InstanceInfo::default()
        };
        [
            InstanceInfo {
                secondaries: vec!["node2".into()],
                disk_template: "mirror".into(),
                admin_up: true,
                disks: vec![DiskInfo {
                    name: "sda".into(),
                    uuid: "d".into(),
                    size_mib: 10_240,
                    mirrors: vec![mirror(0, "node1"), mirror(1, "node2")],
                    ..DiskInfo::default()
                }],
                ..instance("web1", "running")
            },
            instance("web2", "ADMIN_down"),
            InstanceInfo { state_age_ms: None, ..instance("web3", "ERROR_nodedown") },
        ]
        .map(Row::from)
    }

    #[test]
    fn default_columns() {
        let text = select(&FIELDS, DEFAULT, &ListFlags::default()).unwrap().render(&instances()).unwrap();
        let expected = "\
Instance Disk_template OS   Primary_node Secondary_Nodes Status         Memory
web1     mirror        none node1        node2           running          2.0G
web2     diskless      none node1        -               ADMIN_down          -
web3     diskless      none node1        -               ERROR_nodedown      ?
";
        assert_eq!(text, expected);
    }

    #[test]
    fn info_shows_each_mirrors_disk_id() {
        let text = yaml(&instances()[0], Scope::Everything).render();
        let replica = "      - DISK_ID: 1\n        node: node2\n        state: consistent (syncing, 34 %)\n";
        for part in
            [replica, "m1 (N/A:N/A) *RECOVERING* 34%, status *DEGRADED*\n", "Last report: 1.5 s ago\n"]
        {
            assert!(text.contains(part), "{text}");
        }
        let text = yaml(&instances()[0], Scope::Configuration).render();
        assert!(text.contains("State: configured to be up\n") && !text.contains("syncing"), "{text}");
        let value = instance_json(&instances()[0]);
        assert_eq!(value["disks"][0]["mirrors"][1]["disk_id"], json!(1));
        assert_eq!((&value["sda_size"], &value["sdb_size"]), (&json!(10_240), &Json::Null));
        assert_eq!((&value["oper_state"], &value["snodes"]), (&json!(true), &json!(["node2"])));
        assert_eq!(value["ip"], Json::Null);
        assert_eq!(instance_json(&instances()[2])["oper_state"], Json::Null);
    }

    #[test]
    fn default_fields_exist() {
        let names =
            [DEFAULT, GANETI_DEFAULT].concat().into_iter().chain(MAIN.split(' ')).chain(ALIASES.split(' '));
        for name in names {
            assert!(shared::instance_field(name).is_some(), "{name}");
        }
    }
}
