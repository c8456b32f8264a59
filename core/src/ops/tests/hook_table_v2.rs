//! The rows of interface version 2 against what Ganeti 3 does, written out by hand here: codes, directories, node sets,
//! variables. What holds of all rows is in `hook_table_v2_rows.rs`.
//!
//! Facts come from Ganeti 3.0.2, in this order: what its scripts were seen to get on a real cluster; its code (of each
//! operation in `lib/cmdlib`, `HPATH`, `BuildHooksEnv` and `BuildHooksNodes`; of instances `BuildInstanceHookEnv` and
//! `BuildDiskEnv` in `instance_utils.py`; `POST_` and common variables in `lib/hooksmaster.py`); its manual, `hooks.rst`.
//! Variables that only the manual has are here too, as are some of this project's own (a node's facts, those of jobs).

use std::collections::BTreeSet;

use crate::ops::{CheckInput, JobFacts, ObjectKind, Op, Prepared, ROWS, SubmitContext, all_examples};
use crate::{
    hooks::HooksVersion,
    model::Cluster,
    names::NodeName,
    params::{BeParams, DiskParams, HvParams, NicParams, Params},
};

/// Of every operation, without what the phase or the node adds.
pub(super) const COMMON: &str = "HOOKS_VERSION CLUSTER MASTER OP_ID OBJECT_TYPE OP_CODE OP_TARGET HOOKS_PATH JOB_ID JOB_USER JOB_REASON \
     CALLER_KIND CALLER_NAME CALLER_GROUPS CALLER_ROLE CALLER_ADDRESS CALLER_GATEWAY CALLER_LOGIN_USER PROJECT \
     EFFECTS REPAIR CHANGES_NOTHING";
/// Of every instance operation, without those of disks, NICs and parameter tables.
const INSTANCE: &str = "INSTANCE_NAME INSTANCE_PRIMARY INSTANCE_SECONDARY INSTANCE_SECONDARIES INSTANCE_OS_TYPE \
     INSTANCE_STATUS INSTANCE_MINMEM INSTANCE_MAXMEM INSTANCE_MEMORY INSTANCE_VCPUS INSTANCE_DISK_TEMPLATE \
     INSTANCE_DISK_COUNT INSTANCE_DISK_SIZES INSTANCE_NIC_COUNT INSTANCE_HYPERVISOR INSTANCE_TAGS INSTANCE_BE_memory";
/// Of every disk, beside its parameters. `NAME` is there because the disks of these examples are named.
const OF_DISK: &str = "NAME UUID SIZE DEV_TYPE DRIVER POOL ID PNODE SNODE";
/// Of every NIC, beside its parameters. `BRIDGE` is there for NICs on a bridge only: not in these examples, whose cluster has none.
const OF_CARD: &str = "UUID IP MAC NETWORK";
/// Of every node operation: what Ganeti has, and the node's facts.
const NODE: &str = "NODE_NAME NODE_PIP NODE_SIP MASTER_CAPABLE VM_CAPABLE";
const FACTS: &str = "NODE_OS_NAME NODE_OS_VERSION NODE_OS_SP NODE_OS_STRING NODE_IPS";
const NETWORK: &str = "NETWORK_NAME NETWORK_SUBNET NETWORK_GATEWAY NETWORK_SUBNET6 NETWORK_GATEWAY6 \
     NETWORK_MAC_PREFIX NETWORK_TAGS NETWORK_UUID";

/// Of which object variables are expected.
#[derive(Clone, Copy)]
enum Object {
    Cluster,
    Node,
    Instance,
    Group,
    Network,
}

struct Row {
    op_id: &'static str,
    example: usize,
    op_code: &'static str,
    prefix: &'static str,
    object: Object,
    target: &'static str,
    /// The operation's own, and others whose value is checked; "POST_NAME=value" is checked after the operation.
    variables: &'static str,
    pre: &'static str,
    post: &'static str,
}

/// The examples of version 2, prepared.
pub(super) fn prepared() -> Vec<(Op, Prepared)> {
    let prepare = |(mut cluster, context, op): (Cluster, SubmitContext, Op)| {
        cluster.hooks.version = HooksVersion::V2;
        let local: NodeName = match op.row().op_id {
            "OP_MASTER_FAILOVER" => crate::ops::examples::node_name("node2"),
            _ => cluster.master.clone(),
        };
        let job = JobFacts::example(17);
        let given =
            CheckInput { cluster: &cluster, context: &context, local: &local, undone: &[], hosts: None };
        let prepared = op.prepare(given, &job).expect("examples are good");
        (op, prepared)
    };
    all_examples().into_iter().map(prepare).collect()
}

fn words(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ")
}

fn numbered<T: Params>(count: &str, stem: &str, of_each: &str) -> Vec<String> {
    let count: usize = count.parse().unwrap();
    let all = || of_each.split(' ').chain(T::TABLE.iter().map(|def| def.name)).map(str::to_ascii_uppercase);
    (0..count).flat_map(|n| all().map(move |what| format!("{stem}{n}_{what}"))).collect()
}

/// The names of the object's variables.
fn object_names(object: Object, prepared: &Prepared) -> Vec<String> {
    let split = |names: &str| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    match object {
        Object::Cluster => Vec::new(),
        Object::Node => split(NODE),
        Object::Group => split("GROUP_NAME"),
        Object::Network => split(NETWORK),
        Object::Instance => {
            let count = |name: &str| prepared.env.get(name).unwrap();
            let mut names = split(INSTANCE);
            names.extend(HvParams::TABLE.iter().map(|def| format!("INSTANCE_HV_{}", def.name)));
            names.extend(BeParams::TABLE.iter().map(|def| format!("INSTANCE_BE_{}", def.name)));
            names.extend(numbered::<DiskParams>(count("INSTANCE_DISK_COUNT"), "INSTANCE_DISK", OF_DISK));
            names.extend(numbered::<NicParams>(count("INSTANCE_NIC_COUNT"), "INSTANCE_NIC", OF_CARD));
            names
        }
    }
}

/// Compares a row with the examples of all operations.
fn check(row: &Row, examples: &[(Op, Prepared)]) {
    let at = format!("example {} of {}", row.example, row.op_id);
    let mut of_row = examples.iter().filter(|(op, _)| op.row().op_id == row.op_id);
    let (op, prepared) = of_row.nth(row.example).expect("the row has this example");
    let hooks = op.row().hooks2.expect("the row has hooks in version 2");
    assert_eq!((hooks.op_code, hooks.prefix), (row.op_code, row.prefix), "{at}");
    assert_eq!(
        (words(&prepared.nodes.pre).as_str(), words(&prepared.nodes.post).as_str()),
        (row.pre, row.post),
        "{at}"
    );
    for (name, value) in [
        ("HOOKS_VERSION", "2"),
        ("OP_CODE", row.op_code),
        ("OP_TARGET", row.target),
        ("HOOKS_PATH", row.prefix),
        ("OBJECT_TYPE", op.row().object.as_str()),
    ] {
        assert_eq!(prepared.env.get(name), Some(value), "{name} of {at}");
    }
    let mut names: Vec<String> = COMMON.split(' ').map(str::to_owned).collect();
    let mut restated = object_names(row.object, prepared);
    if op.row().object == ObjectKind::Node {
        names.extend(FACTS.split(' ').map(str::to_owned));
    }
    for variable in row.variables.split(';').filter(|variable| !variable.is_empty()) {
        let (name, value) = variable.split_once('=').unwrap();
        if let Some(post) = name.strip_prefix("POST_") {
            assert_eq!(prepared.env_post.get(name), Some(value), "{name} of {at}");
            assert!(prepared.env.get(post).is_some(), "{name} of {at}");
        } else {
            assert_eq!(prepared.env.get(name), Some(value), "{name} of {at}");
            restated.push(name.to_owned());
        }
    }
    // Ganeti's operations set it themselves, so they set it anew after their work.
    let post = restated.iter().map(String::as_str).chain(["OP_TARGET"]);
    let post: BTreeSet<String> = post.map(|name| format!("POST_{name}")).collect();
    let found: BTreeSet<String> = prepared.env_post.iter().map(|(name, _)| name.to_owned()).collect();
    assert_eq!(found, post, "POST_ variables of {at}");
    names.extend(restated);
    let found: BTreeSet<String> = prepared.env.iter().map(|(name, _)| name.to_owned()).collect();
    assert_eq!(found, names.into_iter().collect::<BTreeSet<_>>(), "variables of {at}");
}

const fn row(op_id: &'static str, op_code: &'static str, prefix: &'static str, object: Object) -> Row {
    Row {
        op_id,
        example: 0,
        op_code,
        prefix,
        object,
        target: "dev",
        variables: "",
        pre: "node1",
        post: "node1",
    }
}

fn rows_of_the_cluster() -> Vec<Row> {
    vec![
        Row { pre: "", ..row("OP_INIT_CLUSTER", "OP_CLUSTER_POST_INIT", "cluster-init", Object::Cluster) },
        Row {
            pre: "",
            ..row("OP_CLUSTER_DESTROY", "OP_CLUSTER_DESTROY", "cluster-destroy", Object::Cluster)
        },
        Row {
            variables: "NEW_VG_NAME=",
            ..row("OP_CLUSTER_MODIFY", "OP_CLUSTER_SET_PARAMS", "cluster-modify", Object::Cluster)
        },
        Row {
            variables: "NEW_NAME=prod;POST_OP_TARGET=prod",
            post: "node1 node2 node3",
            ..row("OP_CLUSTER_RENAME", "OP_CLUSTER_RENAME", "cluster-rename", Object::Cluster)
        },
        Row {
            variables: "CLUSTER_TAGS=;NODE_TAGS_node1=;NODE_TAGS_node2=;NODE_TAGS_node3=",
            pre: "",
            post: "node1 node2 node3",
            ..row("OP_CLUSTER_VERIFY", "OP_CLUSTER_VERIFY_GROUP", "cluster-verify", Object::Cluster)
        },
    ]
}

fn rows_of_nodes() -> Vec<Row> {
    let all = "node1 node2 node3";
    let modify = Row {
        target: "node2",
        pre: "node1 node2",
        post: "node1 node2",
        ..row("OP_NODE_MODIFY", "OP_NODE_SET_PARAMS", "node-modify", Object::Node)
    };
    vec![
        Row {
            target: "node4",
            variables: "NODE_NAME=node4;NODE_PIP=192.0.2.4;NODE_SIP=192.0.2.54;MASTER_CAPABLE=True;VM_CAPABLE=True",
            pre: all,
            post: "node1 node2 node3 node4",
            ..row("OP_ADD_NODE", "OP_NODE_ADD", "node-add", Object::Node)
        },
        Row {
            target: "node2",
            variables: "NODE_NAME=node2;NODE_PIP=192.0.2.2;NODE_SIP=192.0.2.2;MASTER_CAPABLE=True;VM_CAPABLE=True",
            pre: "node1",
            post: "node1",
            ..row("OP_NODE_RECOVER", "OP_NODE_RECOVER", "node-recover", Object::Node)
        },
        Row {
            target: "node3",
            variables: "NODE_NAME=node3;POST_NODE_NAME=node3;POST_OP_TARGET=node3",
            pre: "node1 node2",
            // `LUNodeRemove.Exec` runs the post scripts on the removed node before that leaves.
            post: "node1 node2 node3",
            ..row("OP_REMOVE_NODE", "OP_NODE_REMOVE", "node-remove", Object::Node)
        },
        // A node has no say in being marked offline: it may be what is wrong.
        Row { variables: "OFFLINE=True;DRAINED=;MASTER_CANDIDATE=", pre: "node1", post: "node1", ..modify },
        Row {
            example: 1,
            variables: "OFFLINE=;DRAINED=;MASTER_CANDIDATE=;NODE_PIP=192.0.2.2;POST_NODE_PIP=192.0.2.52",
            ..modify
        },
        Row { example: 2, variables: "OFFLINE=;DRAINED=;MASTER_CANDIDATE=True", ..modify },
        Row {
            target: "node2",
            variables: "NODE_NAME=node2;ALLOW_RUNTIME_CHANGES=False",
            ..row("OP_NODE_MIGRATE", "OP_NODE_MIGRATE", "node-migrate", Object::Node)
        },
    ]
}

const MAIL: &str = "node1 node2 node3";

fn rows_of_instances_that_are_made_and_unmade() -> Vec<Row> {
    let add = row("OP_INSTANCE_ADD", "OP_INSTANCE_CREATE", "instance-add", Object::Instance);
    let add = Row { target: "new1", pre: MAIL, post: MAIL, ..add };
    vec![
        Row {
            variables: "ADD_MODE=create;INSTANCE_NAME=new1;INSTANCE_PRIMARY=node2;INSTANCE_SECONDARIES=;\
                INSTANCE_SECONDARY=;INSTANCE_OS_TYPE=none;INSTANCE_MEMORY=128;INSTANCE_VCPUS=1;INSTANCE_DISK_COUNT=1;\
                INSTANCE_DISK0_SIZE=1024;INSTANCE_DISK0_MODE=rw;INSTANCE_DISK_SIZES=1024;INSTANCE_STATUS=down;\
                INSTANCE_DISK_TEMPLATE=file;INSTANCE_DISK0_DEV_TYPE=file;INSTANCE_NIC_COUNT=1;INSTANCE_NIC0_IP=;\
                INSTANCE_NIC0_MAC=aa:00:00:17:03:c9;INSTANCE_NIC0_MODE=user;INSTANCE_NIC0_LINK=;\
                INSTANCE_NIC0_VLAN=;INSTANCE_NIC0_NETWORK=;INSTANCE_DISK0_DRIVER=loop;INSTANCE_TAGS=;\
                INSTANCE_HYPERVISOR=fake;INSTANCE_BE_maxmem=128;INSTANCE_BE_vcpus=1;POST_INSTANCE_STATUS=up",
            pre: "node1 node2",
            post: "node1 node2",
            ..add
        },
        Row {
            example: 1,
            variables: "ADD_MODE=create;INSTANCE_DISK_TEMPLATE=diskless;INSTANCE_DISK_COUNT=0;INSTANCE_DISK_SIZES=;\
                INSTANCE_NIC0_IP=198.51.100.9",
            pre: "node1 node2",
            post: "node1 node2",
            ..add
        },
        Row {
            example: 2,
            variables: "ADD_MODE=create;INSTANCE_SECONDARIES=node3;INSTANCE_SECONDARY=node3;INSTANCE_DISK_COUNT=2;\
                INSTANCE_DISK_TEMPLATE=drbd;INSTANCE_DISK0_DEV_TYPE=drbd;INSTANCE_DISK_SIZES=1024 64;\
                INSTANCE_DISK1_SIZE=64",
            ..add
        },
        Row {
            example: 4,
            variables: "ADD_MODE=import;SRC_NODE=node2;SRC_PATH=/srv/exports/web1;SRC_IMAGE=sda.raw sdb.raw;\
                SRC_IMAGES=sda.raw sdb.raw;INSTANCE_MEMORY=512;INSTANCE_VCPUS=2;INSTANCE_DISK_SIZES=128 64",
            ..add
        },
        Row {
            op_id: "OP_TRASH_RESTORE",
            target: "db1",
            variables: "ADD_MODE=restore",
            pre: "node1 node3",
            post: "node1 node3",
            ..add
        },
        Row {
            target: "mail1",
            variables: "SHUTDOWN_TIMEOUT=120;INSTANCE_STATUS=up;POST_INSTANCE_STATUS=down;POST_INSTANCE_NAME=mail1",
            post: MAIL,
            ..row("OP_INSTANCE_REMOVE", "OP_INSTANCE_REMOVE", "instance-remove", Object::Instance)
        },
        Row {
            target: "web1",
            variables: "EXPORT_MODE=local;EXPORT_NODE=node2;EXPORT_DO_SHUTDOWN=True;REMOVE_INSTANCE=False;\
                SHUTDOWN_TIMEOUT=120",
            pre: "node1 node2",
            post: "node1 node2",
            ..row("OP_BACKUP_EXPORT", "OP_BACKUP_EXPORT", "instance-export", Object::Instance)
        },
        Row {
            target: "db1",
            variables: "INSTANCE_OS_TYPE=none;POST_INSTANCE_OS_TYPE=debian",
            pre: "node1 node3",
            post: "node1 node3",
            ..row("OP_INSTANCE_REINSTALL", "OP_INSTANCE_REINSTALL", "instance-reinstall", Object::Instance)
        },
    ]
}

fn rows_of_instances_that_run_and_change() -> Vec<Row> {
    let db = |row: Row| Row { target: "db1", pre: "node1 node3", post: "node1 node3", ..row };
    let start = row("OP_INSTANCE_START", "OP_INSTANCE_STARTUP", "instance-start", Object::Instance);
    let shutdown = row("OP_INSTANCE_SHUTDOWN", "OP_INSTANCE_SHUTDOWN", "instance-stop", Object::Instance);
    let modify = row("OP_INSTANCE_MODIFY", "OP_INSTANCE_SET_PARAMS", "instance-modify", Object::Instance);
    let reboot = row("OP_INSTANCE_REBOOT", "OP_INSTANCE_REBOOT", "instance-reboot", Object::Instance);
    vec![
        db(Row { variables: "FORCE=False;INSTANCE_STATUS=down;POST_INSTANCE_STATUS=up", ..start }),
        Row {
            example: 1,
            target: "web1",
            variables: "FORCE=True;INSTANCE_STATUS=up;INSTANCE_NIC0_IP=198.51.100.1",
            ..start
        },
        Row {
            target: "mail1",
            variables: "TIMEOUT=120;INSTANCE_STATUS=up;POST_INSTANCE_STATUS=down",
            pre: MAIL,
            post: MAIL,
            ..shutdown
        },
        db(Row { example: 1, variables: "TIMEOUT=1", ..shutdown }),
        Row {
            target: "web1",
            variables: "NEW_DISK_TEMPLATE=;RUNTIME_MEMORY=;INSTANCE_MEMORY=1024;INSTANCE_BE_memory=1024;\
                POST_INSTANCE_MEMORY=1024;INSTANCE_VCPUS=2",
            ..modify
        },
        Row {
            target: "web1",
            variables: "IGNORE_SECONDARIES=False;REBOOT_TYPE=soft;SHUTDOWN_TIMEOUT=120",
            ..reboot
        },
        Row {
            example: 2,
            target: "web1",
            variables: "IGNORE_SECONDARIES=False;REBOOT_TYPE=full;SHUTDOWN_TIMEOUT=120",
            ..reboot
        },
        db(Row {
            variables: "INSTANCE_NEW_NAME=db2;INSTANCE_NAME=db1;POST_INSTANCE_NAME=db2;POST_INSTANCE_NEW_NAME=db2;\
                POST_OP_TARGET=db2",
            ..row("OP_INSTANCE_RENAME", "OP_INSTANCE_RENAME", "instance-rename", Object::Instance)
        }),
        db(Row {
            variables: "DISK=0;AMOUNT=64;ABSOLUTE=False;INSTANCE_DISK0_SIZE=512;POST_INSTANCE_DISK0_SIZE=576",
            ..row("OP_INSTANCE_GROW_DISK", "OP_INSTANCE_GROW_DISK", "disk-grow", Object::Instance)
        }),
        db(row(
            "OP_INSTANCE_RECREATE_DISKS",
            "OP_INSTANCE_RECREATE_DISKS",
            "instance-recreate-disks",
            Object::Instance,
        )),
    ]
}

fn rows_of_instances_that_change_nodes() -> Vec<Row> {
    let failover = row("OP_INSTANCE_FAILOVER", "OP_INSTANCE_FAILOVER", "instance-failover", Object::Instance);
    let both = Row { target: "mail1", pre: MAIL, post: MAIL, ..row("", "", "", Object::Instance) };
    vec![
        Row {
            variables: "IGNORE_CONSISTENCY=True;SHUTDOWN_TIMEOUT=120;OLD_PRIMARY=node2;NEW_PRIMARY=node3;\
                OLD_SECONDARY=node3;NEW_SECONDARY=node2;INSTANCE_PRIMARY=node2;INSTANCE_SECONDARY=node3;\
                POST_INSTANCE_PRIMARY=node3;POST_INSTANCE_SECONDARY=node2;POST_INSTANCE_SECONDARIES=node2;\
                FAILOVER_CLEANUP=False",
            target: "mail1",
            // The old primary, node2, hears of it afterwards alone.
            pre: "node1 node3",
            post: MAIL,
            ..failover
        },
        // node2 is marked offline: outside every set (hook rule R6).
        Row {
            example: 2,
            variables: "IGNORE_CONSISTENCY=True;SHUTDOWN_TIMEOUT=120;OLD_PRIMARY=node2;NEW_PRIMARY=node3;\
                OLD_SECONDARY=node3;NEW_SECONDARY=node2;FAILOVER_CLEANUP=False",
            target: "mail1",
            pre: "node1 node3",
            post: "node1 node3",
            ..failover
        },
        Row {
            op_id: "OP_INSTANCE_MIGRATE",
            op_code: "OP_INSTANCE_MIGRATE",
            prefix: "instance-migrate",
            variables: "MIGRATE_LIVE=True;MIGRATE_CLEANUP=False;ALLOW_RUNTIME_CHANGES=False;OLD_PRIMARY=node2;NEW_PRIMARY=node3;OLD_SECONDARY=node3;\
                NEW_SECONDARY=node2;POST_INSTANCE_PRIMARY=node3;INSTANCE_HYPERVISOR=kvm;\
                INSTANCE_BE_always_failover=False",
            ..both
        },
        Row {
            target: "web1",
            variables: "TARGET_NODE=node3;SHUTDOWN_TIMEOUT=120;INSTANCE_PRIMARY=node1;POST_INSTANCE_PRIMARY=node3",
            pre: "node1 node3",
            post: "node1 node3",
            ..row("OP_INSTANCE_MOVE", "OP_INSTANCE_MOVE", "instance-move", Object::Instance)
        },
    ]
}

fn rows_of_copies() -> Vec<Row> {
    let replace =
        row("OP_INSTANCE_REPLACE_DISKS", "OP_INSTANCE_REPLACE_DISKS", "mirrors-replace", Object::Instance);
    let both = Row { target: "mail1", pre: MAIL, post: MAIL, ..row("", "", "", Object::Instance) };
    vec![
        Row {
            target: "mail1",
            variables: "MODE=replace_new_secondary;OLD_SECONDARY=node3;NEW_SECONDARY=node1;INSTANCE_SECONDARY=node3;\
                POST_INSTANCE_SECONDARY=node1",
            pre: "node1 node2",
            post: "node1 node2",
            ..replace
        },
        Row {
            example: 1,
            target: "db1",
            variables: "MODE=replace_on_secondary;OLD_SECONDARY=node3;NEW_SECONDARY=node3",
            pre: "node1 node3",
            post: "node1 node3",
            ..replace
        },
        Row {
            example: 5,
            target: "db1",
            variables: "MODE=replace_on_primary;OLD_SECONDARY=node3;NEW_SECONDARY=node3",
            pre: "node1 node3",
            post: "node1 node3",
            ..replace
        },
        // These two have no counterpart in Ganeti 3 and keep the names of version 1.
        Row {
            op_id: "OP_INSTANCE_ADD_MDDRBD",
            example: 1,
            op_code: "OP_INSTANCE_ADD_MDDRBD",
            prefix: "mirror-add",
            variables: "NEW_SECONDARY=node3;DISK_NAME=sda",
            ..both
        },
        Row {
            op_id: "OP_INSTANCE_REMOVE_MDDRBD",
            op_code: "OP_INSTANCE_REMOVE_MDDRBD",
            prefix: "mirror-remove",
            variables: "OLD_SECONDARY=node3;DISK_NAME=sdb;DISK_ID=2",
            ..both
        },
    ]
}

fn rows_of_snapshots() -> Vec<Row> {
    let of = |op_id, prefix| Row {
        target: "web1",
        variables: "SNAPSHOT_NAME=before",
        ..row(op_id, op_id, prefix, Object::Instance)
    };
    vec![
        Row { target: "mail1", pre: MAIL, post: MAIL, ..of("OP_INSTANCE_SNAPSHOT", "instance-snapshot") },
        Row {
            example: 1,
            target: "db1",
            pre: "node1 node3",
            post: "node1 node3",
            ..of("OP_INSTANCE_ROLLBACK", "instance-rollback")
        },
        of("OP_INSTANCE_SNAPSHOT_REMOVE", "instance-snapshot-remove"),
        Row { variables: "", ..of("OP_INSTANCE_RESTORE", "instance-restore") },
        Row {
            target: "erp1",
            pre: "node1 node2",
            post: "node1 node2",
            variables: "STANDBY_AGE=3599;STANDBY_GENERATION=1;STANDBY_REMOTE=vault",
            ..of("OP_INSTANCE_PROMOTE", "instance-promote")
        },
    ]
}

fn rows_of_moves_from_ganeti() -> Vec<Row> {
    let of = |op_id, prefix| Row {
        target: "file1",
        pre: "node1 node2",
        post: "node1 node2",
        ..row(op_id, op_id, prefix, Object::Instance)
    };
    vec![
        Row { variables: "MIGRATE_LIVE=True", ..of("OP_GANETI_INSTANCE_IMPORT", "instance-takeover") },
        of("OP_GANETI_GIVE_BACK", "instance-giveback"),
    ]
}

fn rows_of_groups_and_networks() -> Vec<Row> {
    let group =
        |op_id, op_code, prefix| Row { target: "rack2", ..row(op_id, op_code, prefix, Object::Group) };
    let network =
        |op_id, op_code, prefix| Row { target: "lan", ..row(op_id, op_code, prefix, Object::Network) };
    let connect = network("OP_NETWORK_CONNECT", "OP_NETWORK_CONNECT", "network-connect");
    vec![
        Row {
            target: "rack9",
            variables: "GROUP_NAME=rack9",
            ..group("OP_GROUP_ADD", "OP_GROUP_ADD", "group-add")
        },
        Row {
            variables: "NEW_ALLOC_POLICY=unallocable",
            ..group("OP_GROUP_MODIFY", "OP_GROUP_SET_PARAMS", "group-modify")
        },
        Row {
            target: "spare",
            variables: "GROUP_NAME=spare",
            ..group("OP_GROUP_REMOVE", "OP_GROUP_REMOVE", "group-remove")
        },
        Row {
            variables: "OLD_NAME=rack2;NEW_NAME=room7;POST_OP_TARGET=room7",
            object: Object::Cluster,
            pre: "node1 node3",
            post: "node1 node3",
            ..group("OP_GROUP_RENAME", "OP_GROUP_RENAME", "group-rename")
        },
        Row {
            target: "dmz",
            variables: "NETWORK_NAME=dmz;NETWORK_SUBNET=203.0.113.128/25;NETWORK_GATEWAY=203.0.113.129;\
                NETWORK_SUBNET6=2001:db8:2::/64;NETWORK_GATEWAY6=2001:db8:2::1;NETWORK_MAC_PREFIX=aa:00:77;\
                NETWORK_TAGS=outside",
            ..network("OP_NETWORK_ADD", "OP_NETWORK_ADD", "network-add")
        },
        Row {
            variables: "NETWORK_GATEWAY=198.51.100.254;POST_NETWORK_GATEWAY=198.51.100.253;NETWORK_SUBNET6=;\
                POST_NETWORK_MAC_PREFIX=",
            ..network("OP_NETWORK_MODIFY", "OP_NETWORK_SET_PARAMS", "network-modify")
        },
        Row {
            target: "lab",
            variables: "NETWORK_NAME=lab",
            object: Object::Cluster,
            ..network("OP_NETWORK_REMOVE", "OP_NETWORK_REMOVE", "network-remove")
        },
        Row {
            variables: "OLD_NAME=lan;NEW_NAME=dmz;POST_OP_TARGET=dmz",
            object: Object::Cluster,
            ..network("OP_NETWORK_RENAME", "OP_NETWORK_RENAME", "network-rename")
        },
        Row {
            target: "lab",
            variables: "GROUP_NAME=default;GROUP_NETWORK_MODE=routed;GROUP_NETWORK_LINK=lab0;GROUP_NETWORK_VLAN=",
            pre: "node1 node2",
            post: "node1 node2",
            ..connect
        },
        Row {
            op_id: "OP_NETWORK_DISCONNECT",
            op_code: "OP_NETWORK_DISCONNECT",
            prefix: "network-disconnect",
            target: "lab",
            variables: "GROUP_NAME=rack2;GROUP_NETWORK_MODE=bridged;GROUP_NETWORK_LINK=lab1;GROUP_NETWORK_VLAN=",
            pre: "node3",
            post: "node3",
            ..connect
        },
    ]
}

#[test]
fn every_operation_with_hooks_does_what_its_rows_here_say() {
    let examples = prepared();
    let rows = [
        rows_of_the_cluster(),
        rows_of_nodes(),
        rows_of_instances_that_are_made_and_unmade(),
        rows_of_instances_that_run_and_change(),
        rows_of_instances_that_change_nodes(),
        rows_of_copies(),
        rows_of_snapshots(),
        rows_of_moves_from_ganeti(),
        rows_of_groups_and_networks(),
    ];
    let mut without: BTreeSet<&str> =
        ROWS.iter().filter(|row| row.hooks2.is_some()).map(|row| row.op_id).collect();
    for row in rows.iter().flatten() {
        check(row, &examples);
        without.remove(row.op_id);
    }
    assert!(without.is_empty(), "write a row in this file, from what Ganeti does, for each of {without:?}");
}
