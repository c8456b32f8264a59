//! The reference against the operations table and its examples.

use super::*;
use crate::{hooks::Env, ops::used_directories};

/// Returns a script's variables for an example in a phase, in the widest case.
fn exported(version: HooksVersion, phase: HookPhase) -> Vec<(&'static str, Env)> {
    let all = prepared_examples(version, true).into_iter();
    all.map(|(op_id, prepared)| {
        let env = prepared.env_in(phase).on_node("node1", Some("/d")).for_script(1);
        let env = env.flag("PRESENT_STATE", true);
        (op_id, env.set(crate::hooks::OPERATION_VARIABLE, "/o").set(crate::hooks::DELAY_VARIABLE, "1"))
    })
    .collect()
}

#[test]
fn e1_every_variable_and_every_directory_is_described() {
    let mut unused: BTreeSet<&str> = MEANINGS.iter().chain(v2::MEANINGS).map(|(name, _)| *name).collect();
    for version in HooksVersion::ALL {
        let reference = Reference::new(version);
        let prefixes: Vec<&str> = ROWS.iter().filter_map(|row| row.prefix_in(version)).collect();
        let described: Vec<&str> = reference.operations.iter().map(|operation| operation.prefix).collect();
        assert_eq!(described, prefixes);
        for directory in used_directories(version) {
            assert!(reference.of_directory(&directory).is_some(), "{directory}");
        }
        for phase in [HookPhase::Pre, HookPhase::Post] {
            for (op_id, env) in exported(version, phase) {
                let operation =
                    reference.operations.iter().find(|operation| operation.op_id == op_id).unwrap();
                for (name, _) in env.iter() {
                    assert!(
                        operation.presence(phase, name).is_some(),
                        "{name} of {op_id}, version {version}"
                    );
                    unused.remove(&*described_name(name));
                }
                let always = operation.own.iter().filter(|variable| variable.presence == Presence::Always);
                for name in always.map(|variable| variable.name).chain(COMMON.iter().map(|common| common.0)) {
                    assert!(env.get(name).is_some(), "{name} of {op_id}, version {version}");
                }
            }
        }
    }
    assert!(unused.is_empty(), "described, and set by no operation: {unused:?}");
}

#[test]
fn e2_what_may_be_absent() {
    let sometimes = |variable: &&Variable| variable.presence == Presence::Sometimes;
    for version in HooksVersion::ALL {
        let reference = Reference::new(version);
        let operations = reference.operations.iter();
        let names: BTreeSet<&str> =
            operations.flat_map(|op| op.own.iter().filter(sometimes)).map(|v| v.name).collect();
        let plain = names.into_iter().filter(|name| !is_one_of_many(name));
        let right: &[&str] = match version {
            HooksVersion::V1 => &[
                "FORCE",
                "IGNORE_CONSISTENCY",
                "INSTANCE_IP",
                "SRC_IMAGE",
                "SRC_INSTANCE",
                "SRC_NODE",
                "SRC_PATH",
                "SRC_SNAPSHOT",
            ],
            HooksVersion::V2 => &[
                "INSTANCE_IP",
                "SRC_IMAGE",
                "SRC_IMAGES",
                "SRC_INSTANCE",
                "SRC_NODE",
                "SRC_PATH",
                "SRC_SNAPSHOT",
            ],
        };
        assert_eq!(plain.collect::<Vec<_>>(), right);
    }
    let common = COMMON.iter().filter(|common| common.1 == Presence::Sometimes).map(|common| common.0);
    assert_eq!(common.collect::<Vec<_>>(), ["DRY_RUN", "HOOKS_DELAY_S", "PRESENT_STATE"]);
}

#[test]
fn look_ups() {
    let reference = Reference::new(HooksVersion::V1);
    let (operation, phase) = reference.of_directory("instance-start-post.d").unwrap();
    assert_eq!((operation.op_id, phase), ("OP_INSTANCE_START", HookPhase::Post));
    assert_eq!(operation.presence(phase, "FORCE"), Some(Presence::Sometimes));
    assert_eq!(operation.presence(phase, "HOST_NAME"), Some(Presence::Always));
    assert_eq!(operation.presence(phase, "NODE_NAME"), None);
    assert_eq!(operation.presence(phase, "POST_INSTANCE_NAME"), None);
    assert_eq!(operation.nearest_variable("INSTANCE_NMAE"), Some("INSTANCE_NAME"));
    assert_eq!(reference.setters("NODE_NAME"), ["OP_ADD_NODE", "OP_REMOVE_NODE", "OP_NODE_RECOVER"]);
    assert!(reference.of_directory("instance-stop-pre.d").is_none());
}

#[test]
fn look_ups_in_version_2() {
    let reference = Reference::new(HooksVersion::V2);
    let (operation, phase) = reference.of_directory("instance-stop-post.d").unwrap();
    assert_eq!((operation.op_id, phase), ("OP_INSTANCE_SHUTDOWN", HookPhase::Post));
    assert_eq!(operation.presence(phase, "POST_INSTANCE_NAME"), Some(Presence::Always));
    assert_eq!(operation.presence(HookPhase::Pre, "POST_INSTANCE_NAME"), None);
    assert_eq!(operation.presence(phase, "INSTANCE_NIC7_MAC"), Some(Presence::Sometimes));
    assert_eq!(operation.presence(phase, "POST_INSTANCE_DISK0_SIZE"), Some(Presence::Sometimes));
    assert_eq!(operation.presence(phase, "INSTANCE_DISK_SIZE"), None);
    assert_eq!(operation.presence(phase, "INSTANCE_NIC1_NAME"), Some(Presence::Sometimes));
    assert_eq!(operation.presence(phase, "POST_INSTANCE_HV_cpu_type"), Some(Presence::Always));
    assert_eq!(operation.presence(phase, "INSTANCE_HV_kvm_path"), Some(Presence::Sometimes));
    assert_eq!(operation.presence(phase, "INSTANCE_HV_cpu_typo"), None);
    assert_eq!(reference.setters("INSTANCE_NIC0_IP").first(), Some(&"OP_INSTANCE_ADD"));
    assert!(reference.of_directory("cluster-init-pre.d").is_none());
}

#[test]
fn described_names() {
    for (name, right) in [
        ("INSTANCE_NIC0_IP", "INSTANCE_NICn_IP"),
        ("INSTANCE_NIC12_NETWORK_NAME", "INSTANCE_NICn_NETWORK_NAME"),
        ("INSTANCE_DISK0_SIZE", "INSTANCE_DISKn_SIZE"),
        ("INSTANCE_DISK_SIZE", "INSTANCE_DISK_SIZE"),
        ("INSTANCE_NIC_COUNT", "INSTANCE_NIC_COUNT"),
        ("INSTANCE_NIC0", "INSTANCE_NIC0"),
    ] {
        assert_eq!(described_name(name), right);
    }
}
