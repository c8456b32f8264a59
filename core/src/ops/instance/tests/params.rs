//! Tests of instance parameters and policies, of the offline state, and of serial numbers.

use super::{after, calls, committed, modify, plan, prepared, refused};
use crate::{
    calls::{Call, MigrationCall, MigrationLimits, NodeCall},
    disk_template::DiskTemplate,
    hooks::HooksVersion,
    ipolicy::{Bounds, Limit},
    model::Cluster,
    ops::{
        DiskGrow, InstanceAdd, InstanceMigrate, InstanceModify, InstanceMove, InstanceReboot,
        InstanceReinstall, InstanceRename, InstanceShutdown, InstanceStart, Operation, examples,
    },
};

fn set(name: &str, hv: &str, be: &str) -> InstanceModify {
    InstanceModify { hv: examples::params(hv), be: examples::params(be), ..modify(name) }
}

fn start(name: &str, hv: &str, be: &str) -> InstanceStart {
    let plain = InstanceStart::new(examples::instance_name(name));
    InstanceStart { hv: examples::params(hv), be: examples::params(be), ..plain }
}

/// Returns an operation's example with its cluster.
fn example<O: Operation>(index: usize) -> (Cluster, O) {
    let (cluster, _, op) = O::examples().remove(index);
    (cluster, op)
}

#[test]
fn add_modify_and_start_refuse_the_same_parameters() {
    let cluster = examples::cluster();
    for (hv, be, text) in [
        ("", "minmem=1G", "minmem=1024: expected at most maxmem="),
        ("migration_bandwidth=5", "", "can be set only for the whole cluster"),
        ("kernel_path=/boot/vmlinuz", "", "a path below an allowed directory"),
        ("cpu_cores=2", "vcpus=3", "counts that multiply to vcpus=3"),
    ] {
        refused(&set("db1", hv, be), &cluster, text);
        refused(&start("db1", hv, be), &cluster, text);
        let add = examples::instance_add(DiskTemplate::File, None);
        refused(&InstanceAdd { hv: examples::params(hv), be: examples::params(be), ..add }, &cluster, text);
    }
    refused(&modify("db1"), &cluster, "nothing to change");
    refused(&modify("mail11"), &cluster, "there is no instance mail11");
}

#[test]
fn a_stored_minmem_follows_a_lower_maxmem() {
    let cluster = committed(&set("db1", "", "memory=1G"), &examples::cluster());
    assert_eq!(cluster.be_of(&after(&set("db1", "", "maxmem=64"), &cluster)).minmem_mib(), 64);
}

#[test]
fn a_guest_that_could_not_start_again_is_not_stopped() {
    let hv = examples::overrides("kernel_path=/boot/vmlinuz");
    let cluster = examples::with_instance(examples::cluster(), "web1", |web| web.params.hv = hv);
    refused(&example::<InstanceReboot>(2).1, &cluster, "kernel_path");
    refused(&example::<InstanceMove>(0).1, &cluster, "kernel_path");
    refused(&example::<crate::ops::BackupExport>(0).1, &cluster, "kernel_path");
    assert_eq!(calls(&example::<InstanceReboot>(0).1, &cluster).0, ["node1: reboot web1"]);
}

#[test]
fn warnings_name_parameters_without_effect_and_changes_that_wait() {
    let warnings = |op| plan(&op, &examples::cluster()).warnings;
    let [pending] = &warnings(set("web1", "cpu_type=host", "vcpus=4,no_auto_balance"))[..] else {
        panic!("one")
    };
    assert!(pending.contains("next start") && pending.ends_with(": be/vcpus, hv/cpu_type"), "{pending}");
    assert_eq!(warnings(set("web1", "migration_downtime=50", "")), [""; 0]);
    let [ignored] = &warnings(set("db1", "use_chroot", "vcpus=4"))[..] else { panic!("one warning") };
    assert!(ignored.contains("use_chroot is stored but has no effect"), "{ignored}");
}

#[test]
fn variables_are_those_after_the_change() {
    let expected =
        [("1024", "2", Some("198.51.100.1")), ("256", "4", Some("198.51.100.77")), ("512", "2", None)];
    for ((cluster, _, op), (memory, vcpus, ip)) in InstanceModify::examples().into_iter().zip(expected) {
        let env = prepared(&op, &cluster).env;
        assert_eq!(
            (env.get("MEM_SIZE"), env.get("VCPUS"), env.get("INSTANCE_IP")),
            (Some(memory), Some(vcpus), ip)
        );
    }
}

#[test]
fn the_policy_refuses_only_new_violations() {
    let mut cluster = examples::cluster();
    let max = [(Limit::MemorySize, 200), (Limit::DiskSize, 512)].into();
    cluster.defaults.ipolicy.bounds = vec![Bounds { max, ..Bounds::default() }];
    let text = "violates the instance policy of group default";
    let add = examples::instance_add(DiskTemplate::File, None);
    refused(&add, &cluster, text);
    refused(&set("db1", "", "maxmem=300"), &cluster, text);
    let grow = example::<DiskGrow>(0).1;
    refused(&grow, &cluster, text);
    assert_eq!(
        plan(&set("db1", "", "vcpus=2"), &cluster).warnings,
        [""; 0],
        "its memory was too large before"
    );
    assert!(plan(&InstanceAdd { ignore_ipolicy: true, ..add }, &cluster).warnings[0].contains(text));
    assert!(plan(&DiskGrow { ignore_ipolicy: true, ..grow }, &cluster).warnings[0].contains(text));
}

#[test]
fn parameters_of_one_start_reach_the_guest_and_the_hooks_but_are_not_stored() {
    let mut cluster = examples::cluster();
    cluster.hooks.version = HooksVersion::V2;
    let op = start("db1", "boot_order=network", "memory=1G");
    let prepared = prepared(&op, &cluster);
    let Call::Node(_, NodeCall::GuestStart { guest, .. }) = &prepared.plan.steps[0].call else {
        panic!("no start")
    };
    assert_eq!((guest.be.memory_mib(), guest.once.hv.get("boot_order")), (1024, Some("network")));
    assert_eq!(prepared.env.get("INSTANCE_HV_boot_order"), Some("network"));
    assert_eq!(after(&op, &cluster).params, cluster.instances[&op.instance].params);
    refused(&start("web1", "", "vcpus=2"), &cluster, "instance web1 is up");
    refused(&start("db1", "", "vcpus=default"), &cluster, "expected an explicit value for one start");
    refused(&start("db1", "", "always_failover"), &cluster, "has no effect on one start");
}

#[test]
fn an_offline_instance_stays_down_until_it_is_online() {
    let mark = |name, offline| InstanceModify { offline: Some(offline), ..modify(name) };
    for offline in [true, false] {
        refused(&mark("web1", offline), &examples::cluster(), "instance web1 is up");
    }
    let cluster = committed(&mark("db1", true), &Cluster { ganeti_compat: true, ..examples::cluster() });
    refused(&start("db1", "", ""), &cluster, "instance db1 is marked offline");
    let (reboot, shutdown) = (example::<InstanceReboot>(4).1, example::<InstanceShutdown>(1).1);
    refused(&reboot, &cluster, "instance db1 is marked offline");
    refused(&shutdown, &cluster, "use --force");
    assert!(after(&InstanceShutdown { force: true, ..shutdown }, &cluster).offline);
    assert!(
        after(&reboot, &committed(&mark("db1", false), &cluster)).up,
        "with ganeti_compat, a reboot starts it"
    );
}

#[test]
fn a_migration_passes_its_limits_and_may_become_a_failover() {
    let (mut cluster, op) = example::<InstanceMigrate>(0);
    cluster.defaults.hv = examples::overrides("migration_bandwidth=64,migration_downtime=10");
    let cluster = committed(&set("mail1", "migration_downtime=50", ""), &cluster);
    let steps = plan(&InstanceMigrate { ignore_cpu_mismatch: true, ..op }, &cluster).steps;
    let [Call::Node(_, NodeCall::Migration(receive)), Call::Node(_, NodeCall::Migration(send))] =
        [&steps[2].call, &steps[3].call]
    else {
        panic!("{steps:?}")
    };
    assert!(matches!(receive, MigrationCall::Receive { ignore_cpu_mismatch: true, .. }));
    let expected = MigrationLimits { bandwidth_mib_s: 64, downtime_ms: 50 };
    assert!(matches!(send, MigrationCall::Send { limits, .. } if *limits == expected));
    for (index, stop, reason) in
        [(3, "node1: stop db1", "db1 is down"), (4, "node2: stop mail1", "always_failover")]
    {
        let (mut cluster, op) = example::<InstanceMigrate>(index);
        cluster.hooks.version = HooksVersion::V2;
        let prepared = prepared(&op, &cluster);
        assert!(
            calls(&op, &cluster).0.contains(&stop.to_owned()) && prepared.plan.warnings[0].contains(reason)
        );
        let hooks = (prepared.hook_prefix.as_deref(), prepared.env.get("MIGRATE_LIVE"));
        assert_eq!(hooks, (Some("instance-migrate"), Some("False")));
        assert_eq!(after(&op, &cluster).primary.as_str(), "node3");
    }
}

#[test]
fn a_move_passes_its_shutdown_timeout() {
    let (cluster, op) = example::<InstanceMove>(1);
    let steps = plan(&InstanceMove { shutdown_timeout_s: Some(3), ..op }, &cluster).steps;
    assert!(matches!(steps[0].call, Call::Node(_, NodeCall::GuestStop { timeout_ms: 3000, .. })));
}

#[test]
fn a_reinstallation_uses_and_stores_its_os_parameters() {
    let (cluster, op) = example::<InstanceReinstall>(0);
    let calls: Vec<Call> = plan(&op, &cluster).steps.into_iter().map(|step| step.call).collect();
    let [
        Call::Node(_, NodeCall::OsVerify { .. }),
        Call::Node(_, NodeCall::DiskCreate { .. }),
        Call::Node(_, NodeCall::OsCreate { guest, context, .. }),
        ..,
    ] = &calls[..]
    else {
        panic!("no verification and installation: {calls:?}")
    };
    assert_eq!(context.private.get("password"), Some(examples::SECRET));
    assert_eq!(guest.os_params.get("release"), Some("stable"));
    assert_eq!(after(&op, &cluster).params.os, guest.os_params);
}

#[test]
fn only_a_change_advances_the_serial_number() {
    let (cluster, now_ms) = (examples::cluster(), examples::context().now_ms);
    let renamed = after(&example::<InstanceRename>(0).1, &cluster);
    assert_eq!((renamed.serial, renamed.modified_ms), (2, now_ms));
    let unchanged = start("web1", "", "");
    assert_eq!(after(&unchanged, &cluster), cluster.instances[&unchanged.instance]);
}
