//! Tests of instance policies.

use super::*;
use crate::{
    disk_template::DiskTemplate,
    ops::{GroupAssignNodes, GroupModify, examples},
    params::{ParamError, resolve},
};

/// Parses `option=value;option=value`.
fn change(options: &str) -> Result<PolicyChange, ParamError> {
    let pairs = options.split(';').map(|option| option.split_once('=').unwrap());
    PolicyChange::from_pairs(pairs.map(|(option, value)| (option.to_owned(), value.to_owned())).collect())
}

fn changed(policy: &InstancePolicy, options: &str) -> Result<InstancePolicy, ParamError> {
    policy.changed(&change(options)?)
}

fn policy(options: &str) -> InstancePolicy {
    changed(&InstancePolicy::default(), options).unwrap()
}

fn text(policy: &InstancePolicy) -> String {
    policy.to_pairs().iter().map(|(option, value)| format!("{option}={value}")).collect::<Vec<_>>().join(";")
}

#[test]
fn options_are_stored_in_canonical_form_and_read_back() {
    for (given, stored) in [
        (
            "ipolicy-vcpu-ratio=2;ipolicy-spindle-ratio=1.50",
            "ipolicy-spindle-ratio=1.5;ipolicy-vcpu-ratio=2.0",
        ),
        ("ipolicy-disk-templates=mirror, plain,drbd,file", "ipolicy-disk-templates=drbd,plain,file"),
        (
            "specs-nic-count=min=0,max=16,std=1;specs-mem-size=max=1.5G",
            "ipolicy-bounds-specs=min:nic-count=0/max:memory-size=1536,nic-count=16;ipolicy-std-specs=nic-count=1",
        ),
        (
            "ipolicy-bounds-specs=max:disk-size=1T/min:disk-size=0//min:cpu-count=8",
            "ipolicy-bounds-specs=min:disk-size=0/max:disk-size=1048576//min:cpu-count=8",
        ),
    ] {
        assert_eq!(text(&policy(given)), stored);
        assert_eq!(policy(stored), policy(given));
    }
}

#[test]
fn default_removes_a_part_and_keeps_the_others() {
    let before = policy("specs-cpu-count=max=4,std=2;specs-nic-count=std=1;ipolicy-vcpu-ratio=2");
    let after = |options| text(&changed(&before, options).unwrap());
    assert_eq!(after("specs-cpu-count=default"), "ipolicy-std-specs=nic-count=1;ipolicy-vcpu-ratio=2.0");
    assert_eq!(
        after("ipolicy-std-specs=cpu-count=default;ipolicy-vcpu-ratio=default"),
        "ipolicy-bounds-specs=max:cpu-count=4;ipolicy-std-specs=nic-count=1"
    );
    assert_eq!(after("ipolicy-bounds-specs=default;ipolicy-std-specs=default"), "ipolicy-vcpu-ratio=2.0");
}

#[test]
fn bad_options_are_refused_by_name_and_value() {
    let ranges = format!("ipolicy-bounds-specs={}", ["max:cpu-count=1"; 17].join("//"));
    let long = format!("ipolicy-disk-templates={}", ["file"; 2000].join(","));
    for (options, why) in [
        ("ipolicy-vcpu-ration=2", "did you mean ipolicy-vcpu-ratio?"),
        ("ipolicy-vcpu-ratio=inf", "ipolicy-vcpu-ratio=inf: expected a decimal number"),
        ("ipolicy-spindle-ratio=0", "ipolicy-spindle-ratio=0: expected"),
        ("ipolicy-disk-templates=", "expected a list of diskless, file, drbd"),
        ("ipolicy-disk-templates=file,zfs", "ipolicy-disk-templates=zfs"),
        ("ipolicy-bounds-specs=std:cpu-count=1", "expected min:LIMIT=VALUE"),
        ("ipolicy-bounds-specs=min:cpu-count=1/min:nic-count=1", "expected min:LIMIT=VALUE"),
        ("ipolicy-bounds-specs=min:cpu-cont=1", "did you mean cpu-count?"),
        ("ipolicy-bounds-specs=min:cpu-count=1G", "cpu-count=1G: expected a whole number"),
        ("ipolicy-std-specs=disk-size=9999T", "disk-size=9999T: expected 0 or a size"),
        ("specs-cpu-count=most=1", "expected min, max or std"),
        ("specs-cpu-count=min=4,max=2", "cpu-count has min=4, which is above max=2"),
        ("specs-cpu-count=min=4,std=2", "cpu-count is 2, below the minimum of 4"),
        ("specs-cpu-count=max=4;ipolicy-std-specs=cpu-count=1", "cannot combine --specs-cpu-count"),
        (&ranges, "up to 16 such ranges"),
        (&long, "at most 8192 bytes"),
    ] {
        let error = change(options).unwrap_err().0;
        assert!(error.contains(why), "{options}: {error}");
    }
    let two = policy("ipolicy-bounds-specs=max:cpu-count=1//min:cpu-count=4");
    assert!(changed(&two, "specs-nic-count=max=2").unwrap_err().0.contains("several ranges"));
    assert!(changed(&two, "ipolicy-std-specs=cpu-count=2").is_err());
    assert!(changed(&two, "ipolicy-std-specs=cpu-count=4").is_ok());
}

#[test]
fn an_instance_must_fit_one_whole_range() {
    let limits = policy(
        "ipolicy-bounds-specs=min:disk-count=1/max:cpu-count=2,disk-size=1G//min:cpu-count=8,memory-size=4G;\
         ipolicy-disk-templates=drbd,diskless",
    );
    let check = |template, be: &str, disks: &[u64]| {
        limits.violations(template, &resolve(&[&examples::overrides(be)]), disks, 1).join("; ")
    };
    assert_eq!(check(DiskTemplate::Mirror, "vcpus=2", &[1024]), "");
    assert_eq!(check(DiskTemplate::Mirror, "vcpus=8,memory=4G", &[4096]), "");
    assert_eq!(check(DiskTemplate::Diskless, "", &[]), "");
    assert_eq!(check(DiskTemplate::Mirror, "vcpus=8", &[1]), "cpu-count is 8, above the maximum of 2");
    assert_eq!(
        check(DiskTemplate::File, "", &[1, 1025]),
        "disk-size of disk 1 is 1025 MiB, above the maximum of 1024 MiB; \
         disk template file is not among the allowed ones (drbd, diskless)"
    );
}

#[test]
fn a_group_inherits_each_part_that_it_does_not_set() {
    let cluster = policy("specs-cpu-count=max=8,std=4;specs-nic-count=max=2;ipolicy-vcpu-ratio=2");
    let group = |options| InstancePolicy::default().changed_for_group(&change(options).unwrap(), &cluster);
    assert_eq!(InstancePolicy::default().inheriting(&cluster), cluster);
    assert_eq!(
        text(&group("specs-cpu-count=max=2").unwrap().inheriting(&cluster)),
        "ipolicy-bounds-specs=max:cpu-count=2,nic-count=2;ipolicy-std-specs=cpu-count=2;ipolicy-vcpu-ratio=2.0"
    );
    assert!(group("ipolicy-std-specs=cpu-count=1").unwrap_err().0.contains("only the cluster"));
}

#[test]
fn a_filled_policy_is_complete_and_valid() {
    let usual = InstancePolicy::default().filled();
    assert_eq!(usual.bounds[0].max[&Limit::MemorySize], 32 * 1024);
    assert_eq!(usual.bounds[0].min[&Limit::NicCount], 0);
    for options in
        ["specs-cpu-count=min=32", "specs-cpu-count=max=0", "specs-mem-size=std=1T", "specs-disk-size=max=64"]
    {
        let (set, filled) = (policy(options), policy(options).filled());
        let range = &filled.bounds[0];
        assert_eq!([&range.min, &filled.std, &range.max].map(Specs::len), [Limit::ALL.len(); 3]);
        assert!(set.std.iter().all(|(limit, value)| filled.std[limit] == *value), "{options}");
        assert_eq!(policy(&text(&filled)), filled, "{options}");
    }
}

#[test]
fn changes_warn_of_the_instances_that_they_exclude() {
    let (mut cluster, context) = (examples::networked(), examples::context());
    let ipolicy = change("specs-cpu-count=max=1").unwrap();
    let op = GroupModify { name: examples::group_name("default"), alloc_policy: None, ipolicy };
    let warnings = ["instance web1 now violates the policy: cpu-count is 2, above the maximum of 1"];
    assert_eq!(examples::prepared(&op, &cluster, &context, &cluster.master).plan.warnings, warnings);
    let rack = cluster.nodes[&examples::node_name("node3")].group;
    cluster.groups.get_mut(&rack).unwrap().ipolicy = policy("specs-cpu-count=max=1");
    let op =
        GroupAssignNodes { group: examples::group_name("rack2"), nodes: vec![examples::node_name("node1")] };
    assert_eq!(examples::prepared(&op, &cluster, &context, &cluster.master).plan.warnings, warnings);
}
