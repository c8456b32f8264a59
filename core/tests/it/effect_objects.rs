//! The law of effects for objects: each one that a job changes is in the operation file, before and after.
//!
//! The observations are the stored records, and share no code with `ops::effects`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

use muster_core::{
    access::Access,
    model::{Cluster, Node},
};
use serde_json::{Value, json};

use crate::drive::{Drive, Faults, cases};

/// An object's type, and its name if a cluster can have several.
type Key = (&'static str, String);

/// Maps every object but instances and their data to a text that changes with it.
fn objects(cluster: &Cluster) -> BTreeMap<Key, String> {
    // Destructured, so that a new part of the configuration must be judged here.
    let Cluster {
        // `effects` has the law for instances and data. The rest is bookkeeping.
        serial: _,
        instances: _,
        exports: _,
        cleanups: _,
        trash: _,
        unconfirmed: _,
        is_upgrading: _,
        uuid,
        name,
        master,
        hooks,
        hypervisor,
        defaults,
        ganeti_compat,
        fence_command,
        master_address,
        allowed,
        resume_limit_ms,
        tags,
        groups,
        networks,
        security_groups,
        nodes,
        images,
        clients,
        roll,
        pools,
        backup_schedules,
        offsite,
        transition,
        access: _,
    } = cluster;
    let mut all = BTreeMap::new();
    let mut put = |kind, name: &dyn ToString, state: &dyn Debug| {
        drop(all.insert((kind, name.to_string()), format!("{state:?}")))
    };
    let settings = (
        uuid,
        name,
        master,
        hypervisor,
        defaults,
        ganeti_compat,
        fence_command,
        master_address,
        resume_limit_ms,
        tags,
    );
    put("cluster", &"", &settings);
    put("hook_policy", &"", hooks);
    put("node_access", &"", allowed);
    roll.iter().for_each(|it| put("roll", &"", it));
    transition.iter().for_each(|it| put("ganeti_move", &"", it));
    groups.values().for_each(|it| put("group", &it.name, it));
    networks.values().for_each(|it| put("network", &it.name, it));
    security_groups.values().for_each(|it| put("security_group", &it.name, it));
    // No plan knows the certificate that its steps will make.
    nodes
        .values()
        .for_each(|it| put("node", &it.name, &Node { fingerprints: Default::default(), ..Node::clone(it) }));
    images.values().for_each(|it| put("image", &it.name, it));
    clients.values().for_each(|it| put("client_certificate", &it.name, it));
    pools.iter().for_each(|it| put("pool", &it.name, it));
    backup_schedules.iter().for_each(|(name, it)| put("schedule", name, it));
    for it in offsite.remotes.values() {
        put("remote", &it.name, &(it.access(), it.is_read_only, it.following(), &it.retention));
    }
    put_access(cluster, put);
    all
}

fn put_access(cluster: &Cluster, mut put: impl FnMut(&'static str, &dyn ToString, &dyn Debug)) {
    let Access { users, tokens, grants, oidc, login_policy, .. } = &cluster.access;
    cluster.projects().for_each(|it| put("project", &it.name, it));
    users.values().for_each(|it| put("user", &it.name, it));
    tokens.values().for_each(|it| put("token", &it.full_name(), it));
    grants.values().for_each(|it| put("grants", &it.grantee, it));
    oidc.iter().for_each(|it| put("identity_provider", &"", it));
    put("login_policy", &"", &login_policy.unwrap_or_default());
}

fn changed_objects(drive: &Drive) -> BTreeSet<Key> {
    let Some((old, new)) = drive.case.cluster.as_ref().zip(drive.engine.cluster()) else {
        return BTreeSet::from([("cluster", String::new())]);
    };
    let (old, new) = (objects(old), objects(new));
    old.keys().chain(new.keys()).filter(|key| old.get(key) != new.get(key)).cloned().collect()
}

fn effects(drive: &Drive) -> Vec<Value> {
    let file: Value =
        serde_json::from_str(drive.prepared().operation_file.as_deref().expect("a job has a file"))
            .expect("it is JSON");
    file["effects"].as_array().expect("they are a list").clone()
}

/// Lists the effects that have only a text, and the changes that no effect shows.
fn faults(changed: &BTreeSet<Key>, effects: &[Value]) -> Vec<String> {
    let is_bare = |effect: &&Value| {
        ["instance", "object", "source", "destination"].iter().all(|key| effect[key].is_null())
    };
    let bare = effects.iter().filter(is_bare).map(|effect| format!("only a text: {}", effect["text"]));
    let is_shown = |(kind, name): &&Key| {
        effects.iter().map(|effect| &effect["object"]).any(|object| {
            let is_named =
                name.is_empty() || object["before"]["name"] == *name || object["after"]["name"] == *name;
            object["type"] == *kind && is_named && object["before"] != object["after"]
        })
    };
    bare.chain(changed.iter().filter(|key| !is_shown(key)).map(|key| format!("not shown: {key:?}"))).collect()
}

#[test]
fn r12_every_changed_object_is_shown_before_and_after_and_no_effect_has_only_a_text() {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for case in cases() {
        let drive = Drive::run(&case, Faults::default());
        let changed = changed_objects(&drive);
        found
            .extend(faults(&changed, &effects(&drive)).iter().map(|fault| format!("{}: {fault}", case.name)));
        seen.extend(changed.iter().map(|(kind, _)| *kind));
    }
    assert!(found.is_empty(), "{found:#?}");
    for kind in [
        "grants", "schedule", "node", "network", "pool", "image", "remote", "user", "token", "project",
        "cluster",
    ] {
        assert!(seen.contains(kind), "no example changes an object of the type {kind}");
    }
}

#[test]
fn the_law_notices_a_change_that_has_only_a_text() {
    let case = cases().into_iter().find(|case| case.op.row().op_id == "OP_BACKUP_SCHEDULE_MODIFY").unwrap();
    let drive = Drive::run(&case, Faults::default());
    let (changed, mut effects) = (changed_objects(&drive), effects(&drive));
    assert_eq!(faults(&changed, &effects), [""; 0]);
    let schedule = effects.iter().position(|effect| effect["object"]["type"] == "schedule").unwrap();

    effects[schedule]["object"]["after"] = effects[schedule]["object"]["before"].clone();
    assert_eq!(faults(&changed, &effects).len(), 1, "a change that the object hides");
    effects[schedule] = json!({"kind": "change-cluster", "text": "change the backup schedules"});
    assert_eq!(faults(&changed, &effects).len(), 2);
}
