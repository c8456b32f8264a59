//! What holds of all rows of interface version 2.

use std::collections::BTreeSet;

use crate::hooks::HookPhase;
use crate::ops::{
    ROWS,
    tests::hook_table_v2::{COMMON, prepared},
};

const WITHOUT_HOOKS: &[&str] = &[
    // Ganeti 3 runs no hooks for a change of masters, for tags, and for an evacuation, whose jobs do.
    "OP_MASTER_FAILOVER",
    "OP_CERTIFICATES_RENEW",
    "OP_CLIENT_CERTIFICATE_SIGN",
    "OP_CLIENT_CERTIFICATE_REVOKE",
    "OP_JOB_REPAIR",
    "OP_INSTANCE_MIRRORS_SETTLE",
    "OP_INSTANCE_MIRRORS_SYNC",
    "OP_GROUP_ASSIGN_NODES",
    "OP_TAGS_SET",
    "OP_TAGS_DEL",
    "OP_NODE_EVACUATE",
    "OP_INSTANCE_MULTI_ALLOC",
    "OP_BACKUP_REMOVE",
    "OP_OS_MODIFY",
    "OP_OS_ADD",
    "OP_OS_REMOVE",
    "OP_NODE_FENCE",
    "OP_NODE_REJOIN",
    "OP_NODE_MAINTENANCE",
    "OP_NODE_ROLL",
    "OP_CLUSTER_ROLL",
    "OP_STORAGE_ADD",
    "OP_STORAGE_MODIFY",
    "OP_STORAGE_REMOVE",
    "OP_INSTANCE_ACTIVATE_DISKS",
    "OP_INSTANCE_DEACTIVATE_DISKS",
    "OP_BACKUP_VERIFY",
    "OP_BACKUP_SCHEDULE_ADD",
    "OP_BACKUP_SCHEDULE_MODIFY",
    "OP_BACKUP_SCHEDULE_REMOVE",
    "OP_GANETI_CLUSTER_IMPORT",
    "OP_GANETI_FINISH",
    "OP_CLUSTER_RECONCILE",
    "OP_CLUSTER_BALANCE",
    "OP_NODE_FAILOVER",
    "OP_INSTANCE_REBUILD",
    "OP_PROJECT_ADD",
    "OP_PROJECT_MODIFY",
    "OP_PROJECT_REMOVE",
    "OP_GRANT_ADD",
    "OP_GRANT_REMOVE",
    "OP_USER_ADD",
    "OP_USER_MODIFY",
    "OP_USER_REMOVE",
    "OP_TOKEN_ADD",
    "OP_TOKEN_REMOVE",
    "OP_TOKEN_RESUME",
    "OP_EXTERNAL_USER_REMOVE",
    "OP_OIDC_SET",
    "OP_INSTANCE_APPLY",
    "OP_NETWORK_APPLY",
    "OP_BACKUP_REMOTE_ADD",
    "OP_BACKUP_REMOTE_MODIFY",
    "OP_BACKUP_REMOTE_REMOVE",
    "OP_BACKUP_REMOTE_CHECK",
    "OP_BACKUP_REMOTE_PRUNE",
    "OP_BACKUP_REMOTE_SAVE",
    "OP_BACKUP_UPLOAD",
    "OP_BACKUP_DRILL",
    "OP_BACKUP_RESTORE_SITE",
    "OP_LOGIN_POLICY_SET",
    "OP_OS_CAPTURE",
    "OP_INSTANCE_WHILE_STOPPED",
    "OP_INSTANCE_TRIM",
    "OP_INSTANCE_FSTRIM",
    "OP_CLUSTER_BURNIN",
    "OP_BURNIN_CHECK",
    "OP_SECURITY_GROUP_ADD",
    "OP_SECURITY_GROUP_MODIFY",
    "OP_SECURITY_GROUP_REMOVE",
    "OP_SECURITY_GROUP_APPLY",
    "OP_BACKUP_STANDBY_FOLLOW",
    "OP_BACKUP_STANDBY_UPDATE",
    "OP_BACKUP_PROMOTE",
    "OP_TRASH_REVERT",
    "OP_TRASH_PURGE",
];

#[test]
fn rows_without_hooks_in_version_2_run_none() {
    let without: Vec<&str> = ROWS.iter().filter(|row| row.hooks2.is_none()).map(|row| row.op_id).collect();
    assert_eq!(without, WITHOUT_HOOKS);
    for (op, prepared) in prepared() {
        assert_eq!(prepared.hook_prefix.is_some(), op.row().hooks2.is_some(), "{op:?}");
        if op.row().hooks2.is_none() {
            assert!(prepared.nodes.pre.is_empty() && prepared.nodes.post.is_empty(), "{op:?}");
            // What its global scripts see.
            let names: BTreeSet<&str> = prepared.env.iter().map(|(name, _)| name).collect();
            assert_eq!(names, COMMON.split(' ').collect(), "{op:?}");
            assert_ne!(prepared.env.get("OP_TARGET"), Some(""), "{op:?}");
            assert_eq!(prepared.env_post.iter().count(), 0, "{op:?}");
        }
    }
}

#[test]
fn no_prefix_and_no_code_stands_for_two_operations() {
    // To the scripts, a restore from the trash is one more way to add an instance.
    let rows = ROWS.iter().filter(|row| row.op_id != "OP_TRASH_RESTORE");
    let hooks: Vec<_> = rows.filter_map(|row| row.hooks2).collect();
    let prefixes: BTreeSet<&str> = hooks.iter().map(|row| row.prefix).collect();
    let codes: BTreeSet<&str> = hooks.iter().map(|row| row.op_code).collect();
    assert_eq!((prefixes.len(), codes.len()), (hooks.len(), hooks.len()));
}

#[test]
fn e1_values_and_names_of_all_examples() {
    for (op, prepared) in prepared() {
        for phase in [HookPhase::Pre, HookPhase::Post] {
            for (name, value) in prepared.env_in(phase).iter() {
                assert!(!value.contains("None") && !value.contains('\0'), "{name}={value} of {op:?}");
                let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
                // A node's name may hold what no shell's variable may; scripts find those in the whole environment.
                let good = name.trim_start_matches("POST_").strip_prefix("NODE_TAGS_").unwrap_or(name);
                let is_node = good.len() < name.len();
                assert!(
                    good.chars().all(|c| is_name(c) || is_node && (c == '-' || c == '.')),
                    "{name} of {op:?}"
                );
                assert!(name.starts_with(|c: char| c.is_ascii_uppercase()), "{name} of {op:?}");
                assert!(!["true", "false", "yes", "no"].contains(&value), "{name}={value} of {op:?}");
            }
        }
    }
}

#[test]
fn e1_numbers_of_disks_and_cards_have_no_gaps() {
    for (op, prepared) in prepared() {
        for (env, prefix) in [(&prepared.env, ""), (&prepared.env_post, "POST_")] {
            for (stem, count) in
                [("INSTANCE_DISK", "INSTANCE_DISK_COUNT"), ("INSTANCE_NIC", "INSTANCE_NIC_COUNT")]
            {
                let stem = format!("{prefix}{stem}");
                let number = |name: &str| {
                    let rest = name.strip_prefix(stem.as_str())?;
                    rest.split('_').next().filter(|digits| !digits.is_empty())?.parse::<usize>().ok()
                };
                let found: BTreeSet<usize> = env.iter().filter_map(|(name, _)| number(name)).collect();
                let count = env.get(&format!("{prefix}{count}")).map_or(0, |count| count.parse().unwrap());
                assert_eq!(found, (0..count).collect(), "{stem} of {op:?}");
            }
        }
    }
}

#[test]
fn post_variables_have_a_counterpart_and_are_in_post_alone() {
    for (op, prepared) in prepared() {
        for (name, _) in prepared.env_post.iter() {
            let before = name.strip_prefix("POST_").unwrap_or_else(|| panic!("{name} of {op:?}"));
            assert!(prepared.env.get(before).is_some(), "{name} of {op:?}");
            assert!(prepared.env_in(HookPhase::Pre).get(name).is_none());
            assert_eq!(prepared.env_in(HookPhase::Post).get(name), prepared.env_post.get(name));
        }
        if op.row().hooks2.is_some() {
            assert_eq!(prepared.env_in(HookPhase::Pre).get("HOOKS_PHASE"), Some("pre"));
            assert_eq!(prepared.env_in(HookPhase::Post).get("HOOKS_PHASE"), Some("post"));
        }
    }
}
