//! Output for instances: listings and JSON. The fields are those of the client library.

pub(super) mod health;

use std::{net::IpAddr, sync::LazyLock};

use muster_client::fields::{self as shared, Kind};
use muster_core::params::{BeParams, DiskParams, HvParams, NicParams};
use muster_proto::v1::{
    AgentReport, CloudInitInfo, DiskInfo, InstanceInfo, MirrorInfo, MirrorStatus, NicInfo, RunningGuest,
};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Rank, Row, Value, extra, shared_value, whole_object},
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
    disk.names nic.count nic.macs nic.ips custom_beparams custom_hvparams custom_osparams project notes";
const ALIASES: &str = "be/memory be/maxmem be/vcpus oper_vcpus disk.size/0 disk.size/1 disk.uuids nic.ip/0 nic.network.name/0 nic.mac/0";

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "memory network age blocked pending disk.ids oper_ips uptime cpu_time resident_memory \
    cpu_use cpu_wait starved \
    disk_read disk_written net_received net_sent pause_cause restart_attempts recovery project notes \
    last_upload proven_restore standby";

/// The field for which the guests' agents must be asked.
pub(crate) const AGENT_FIELD: &str = "oper_ips";

/// All fields of an instance.
pub(crate) static FIELDS: LazyLock<Vec<Field<InstanceRow>>> = LazyLock::new(|| {
    let ranks = [(MAIN, Rank::Main), (ALIASES, Rank::Alias)];
    let ranked: Vec<(&str, Rank)> =
        ranks.into_iter().flat_map(|(names, rank)| names.split(' ').map(move |name| (name, rank))).collect();
    let rank =
        |name: &str| ranked.iter().find(|(known, _)| *known == name).map_or(Rank::Extra, |(_, rank)| *rank);
    let agent = extra(AGENT_FIELD, "Guest_IPs", agent_ips)
        .about(Kind::Other, "Addresses that the guest's agent reports, without link-local ones");
    let fields = shared::instance_fields().iter();
    fields.map(|field| Field::shared(field, rank(&field.name), read)).chain([agent]).collect()
});

fn agent_ips(instance: &InstanceRow) -> Value {
    let is_link_local = |ip: &IpAddr| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    match instance.running.as_ref().and_then(|guest| guest.agent.as_ref()) {
        None if shared::is_running(instance).is_some() => Value::Absent,
        Some(report) if report.problem.is_none() => {
            let addresses = report.interfaces.iter().flat_map(|interface| &interface.addresses);
            let ips = addresses.filter_map(|address| address.split('/').next()?.parse().ok());
            Value::Structured(ips.filter(|ip| !is_link_local(ip)).map(|ip| json!(ip.to_string())).collect())
        }
        None | Some(_) => Value::Unknown,
    }
}

fn read(field: &shared::Field, instance: &InstanceRow) -> Value {
    let value = shared_value(field, instance);
    // Filters compare this list as text, such as `1024,512`.
    if let Value::Structured(sizes) = &value
        && field.name == "disk.sizes"
    {
        return Value::Parts(value.for_scripts(), sizes.clone());
    }
    value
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
    object.insert("private_osparams".to_owned(), json!(instance.os_params_private));
    object.insert("cloud_init".to_owned(), json!(instance.cloud_init.as_ref().map(cloud_init_json)));
    object.insert("firmware_store".to_owned(), json!(instance.firmware_store.as_ref().map(disk_json)));
    object.insert("tpm_store".to_owned(), json!(instance.tpm_store.as_ref().map(disk_json)));
    object.extend(health::members(instance));
    Json::Object(object)
}

fn cloud_init_json(seed: &CloudInitInfo) -> Json {
    json!({ "instance_id": seed.instance_id, "ssh_keys": seed.ssh_keys, "user_data_bytes": seed.user_data_bytes })
}

fn agent_json(report: &AgentReport) -> Json {
    let interfaces = report.interfaces.iter().map(|interface| {
        let mac = Some(&interface.mac).filter(|mac| !mac.is_empty());
        json!({ "name": interface.name, "mac": mac, "addresses": interface.addresses })
    });
    json!({ "interfaces": interfaces.collect::<Vec<_>>(), "problem": report.problem })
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
        "vnc_address": Some(&guest.vnc_address).filter(|address| !address.is_empty()),
        "disk_io": Some(&guest.disk_io).filter(|mode| !mode.is_empty()),
        "reaches_node": guest.reaches_node,
        "agent": guest.agent.as_ref().map(agent_json),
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
            "write_guard": mirror.write_guard,
        })
    });
    json!({
        "name": disk.name,
        "id": disk.id,
        "uuid": disk.uuid,
        "pool": disk.pool,
        "volume": disk.volume,
        "template": disk.template,
        "adopted": disk.adopted,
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
    use muster_proto::v1;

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
            ..MirrorInfo::default()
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

    /// Returns web1 with a seed, a UEFI variable store, a VNC port and an agent's report.
    fn equipped(agent: AgentReport) -> InstanceRow {
        let [mut web, ..] = instances();
        let store = DiskInfo { name: "efivars".into(), volume: "vars".into(), ..web.disks[0].clone() };
        web.object.firmware_store = Some(store);
        web.object.hypervisor = "qemu".into();
        web.object.os_params_private = vec!["root_password".into()];
        web.object.cloud_init = Some(CloudInitInfo {
            instance_id: "id".into(),
            ssh_keys: vec!["ssh-ed25519 AAAA alice at home".into(), "ssh-rsa BBBB".into()],
            user_data_bytes: 120,
        });
        web.object.running = Some(RunningGuest {
            machine: Some(v1::GuestMachine { accel: "tcg".into(), ..v1::GuestMachine::default() }),
            vnc_address: "0.0.0.0:5901".into(),
            reaches_node: true,
            agent: Some(agent),
            ..RunningGuest::default()
        });
        web
    }

    fn eth0() -> AgentReport {
        let addresses = vec!["192.0.2.7/24".into(), "fe80::1/64".into()];
        let interface = v1::GuestInterface { name: "eth0".into(), mac: String::new(), addresses };
        AgentReport { interfaces: vec![interface], problem: None }
    }

    #[test]
    fn info_shows_the_seed_the_store_and_the_guests_own_view() {
        let web = equipped(eth0());
        let (all, configured) =
            (yaml(&web, Scope::Everything).render(), yaml(&web, Scope::Configuration).render());
        for part in [
            "Private OS parameters:\n  - root_password\n",
            "  SSH keys:\n    - ssh-ed25519 alice at home\n    - ssh-rsa\n  user data: 120 bytes\n",
            "UEFI variable store:\n  logical_id: ['', 'vars']\n  replicas:\n",
        ] {
            assert!(all.contains(part) && configured.contains(part), "{part} in {all}");
        }
        for part in [
            "Allocated network port: 5901\n",
            "console connection: vnc to node1:5901 (display 1)\n",
            "  - name: eth0\n    MAC: None\n    addresses:\n      - 192.0.2.7/24\n",
            "without KVM",
            "local services of node1",
        ] {
            assert!(all.contains(part) && !configured.contains(part), "{part} in {all}");
        }
        let value = instance_json(&web);
        assert_eq!(value["running"]["agent"]["interfaces"][0]["addresses"][1], json!("fe80::1/64"));
        assert_eq!(value["firmware_store"]["mirrors"][1]["percent"], json!(34));
    }

    #[test]
    fn the_agents_field_tells_no_answer_from_no_guest() {
        let silent = equipped(AgentReport { interfaces: Vec::new(), problem: Some("no answer".into()) });
        assert!(yaml(&silent, Scope::Everything).render().contains("Guest addresses: unknown (no answer)\n"));
        let [_, down, unreported] = instances();
        let flags = ListFlags { no_headers: true, ..ListFlags::default() };
        let selection = select(&FIELDS, &[AGENT_FIELD], &flags).unwrap();
        let text = selection.render(&[equipped(eth0()), silent, down, unreported]).unwrap();
        assert_eq!(text.split_whitespace().collect::<Vec<_>>(), ["192.0.2.7", "?", "-", "?"]);
        assert!(
            selection.reads(AGENT_FIELD) && !select(&FIELDS, DEFAULT, &flags).unwrap().reads(AGENT_FIELD)
        );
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
