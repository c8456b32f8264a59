//! Tests of the operations that change the defaults of the cluster and of OS definitions.

use crate::{
    model::{Cluster, OS_DEFAULTS_MAX, OsDefaults},
    names::OsName,
    node_access::NodeAccessChange,
    ops::{
        ClusterInit, ClusterModify, DefaultsChange, Operation, OsModify,
        examples::{self, overrides, params},
    },
};

fn defaults(hv: &str, be: &str, nic: &str) -> DefaultsChange {
    DefaultsChange { hv: params(hv), be: params(be), nic: params(nic), ..DefaultsChange::default() }
}

fn modify(hv: &str, be: &str, nic: &str) -> ClusterModify {
    ClusterModify { defaults: defaults(hv, be, nic), ..ClusterModify::default() }
}

fn os_modify(os: &str, hv: &str, os_params: &str) -> OsModify {
    OsModify {
        os: OsName::parse(os).unwrap(),
        hv: params(hv),
        os_params: params(os_params),
        os_params_private: Default::default(),
    }
}

#[track_caller]
fn refused(cluster: &Cluster, op: &impl Operation, text: &str) {
    examples::refused(op, cluster, &examples::context(), &cluster.master, text);
}

/// Returns the cluster after an operation, and the operation's warnings.
fn applied(cluster: &Cluster, op: &impl Operation) -> (Cluster, Vec<String>) {
    let context =
        crate::ops::SubmitContext { new_cluster: Some(Box::new(cluster.clone())), ..examples::context() };
    let plan = examples::prepared(op, cluster, &context, &cluster.master).plan;
    let mut slot = Some(cluster.clone());
    plan.edits.into_iter().for_each(|edit| edit.apply(&mut slot));
    (slot.unwrap(), plan.warnings)
}

#[test]
fn contradictory_defaults_are_refused() {
    let cluster = examples::cluster();
    refused(&cluster, &modify("disk_aio=native", "", ""), "disk_aio=native");
    refused(&cluster, &modify("kernel_path=/boot/vmlinuz", "", ""), "--allow-path");
    refused(&cluster, &modify("", "minmem=2G,maxmem=1G", ""), "minmem=2048: expected at most maxmem=1024");
    refused(&cluster, &modify("", "", "mode=bridged"), "link=BRIDGE");
    refused(
        &cluster,
        &modify("cpu_cores=2", "", ""),
        "instance db1 could no longer start: invalid hypervisor",
    );
    refused(&cluster, &modify("", "", "mode=routed"), "instance db1 could no longer start: NIC 0");
    let (native, _) = applied(&cluster, &modify("disk_cache=none", "", ""));
    let (native, _) = applied(&native, &os_modify("other", "disk_aio=native", ""));
    refused(&native, &modify("-disk_cache", "", ""), "defaults of OS other: invalid hypervisor parameter");
}

#[test]
fn a_directory_stays_allowed_while_an_instance_uses_it() {
    let mut cluster = examples::with_instance(examples::cluster(), "web1", |web| {
        web.params.hv = overrides("kernel_path=/srv/boot/vmlinuz");
    });
    // An instance that already cannot start does not block other changes.
    applied(&cluster, &modify("accel=tcg", "", ""));
    let paths = |path: &str| vec![path.parse().unwrap()];
    let disallow = NodeAccessChange { disallow_paths: paths("/srv/boot"), ..NodeAccessChange::default() };
    let mut op = ClusterModify { allowed: disallow, ..ClusterModify::default() };
    refused(&cluster, &op, "the directory /srv/boot is not in the allow list");
    cluster.allowed.directories.extend(paths("/srv/boot"));
    refused(&cluster, &op, "instance web1 could no longer start");
    op.allowed.allow_paths = paths("/srv");
    assert!(applied(&cluster, &op).0.allowed.directories.iter().eq(&paths("/srv")));
}

#[test]
fn init_applies_defaults_paths_and_the_compatibility_switch() {
    let (new, _, op) = ClusterInit::examples().remove(0);
    let op = ClusterInit {
        address: None,
        defaults: defaults("kernel_path=/boot/vmlinuz,kvm_path=/opt/kvm", "vcpus=2", "link=br0"),
        allow_paths: vec!["/boot".parse().unwrap()],
        ganeti_compat: true,
        ..op
    };
    let (cluster, warnings) = applied(&new, &op);
    assert_eq!(cluster.defaults.nic, overrides("mode=bridged,link=br0"));
    assert_eq!((cluster.defaults.be.get("vcpus"), cluster.ganeti_compat), (Some("2"), true));
    assert!(matches!(&warnings[..], [only] if only.contains("kvm_path is stored but has no effect")));
}

#[test]
fn os_defaults_are_merged_bounded_and_removed_when_empty() {
    let mut cluster = examples::cluster();
    refused(&cluster, &os_modify("debian", "", ""), "nothing to change");
    refused(&cluster, &os_modify("debian", "migration_bandwidth=9", ""), "only for the whole cluster");
    refused(&cluster, &os_modify("debian", "cpu_cores=3", ""), "instance web1 could no longer start");
    let (set, _) = applied(&cluster, &os_modify("debian", "nic_type=e1000", "a=1"));
    let (set, _) = applied(&set, &os_modify("debian", "", "b=2"));
    let right = OsDefaults {
        hv: overrides("nic_type=e1000"),
        params: overrides("a=1,b=2"),
        private: Default::default(),
    };
    assert!(set.defaults.os.values().eq([&right]));
    assert_eq!(applied(&set, &os_modify("debian", "-nic_type", "-a,-b")).0.defaults, cluster.defaults);
    let large: Vec<String> = (0..65).map(|number| format!("p{number}={}", "x".repeat(4096))).collect();
    refused(&cluster, &os_modify("debian", "", &large.join(",")), "would exceed 256 KiB");
    let entry = |number| (OsName::parse(&format!("os{number}")).unwrap(), right.clone());
    cluster.defaults.os = (0..OS_DEFAULTS_MAX).map(entry).collect();
    refused(&cluster, &os_modify("debian", "", "a=1"), "at most 128 OS definitions");
    assert!(os_modify("a", "", "a=1").locks().conflicts(&modify("accel=tcg", "", "").locks()));
}
