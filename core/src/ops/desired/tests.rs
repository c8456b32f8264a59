//! The steps and refusals of descriptions.

use serde_json::{Value, json};

use super::{Action, ChangePlan, ExpectedChanges, InstanceDescription, NetworkDescription, assume};
use crate::{
    model::Cluster,
    ops::{
        CheckInput, InstanceApply, NetworkApply, Op, SubmitContext,
        examples::{self, label},
    },
};

/// Returns the plan, and the configuration after its steps.
fn run_as(cluster: &Cluster, context: &SubmitContext, op: impl Into<Op>) -> (ChangePlan, Cluster) {
    let given = CheckInput { cluster, context, local: &cluster.master, undone: &[], hosts: None };
    let plan = op.into().compare(given).unwrap();
    let ops = Vec::from_iter(plan.steps.iter().map(|step| step.op.clone()));
    (plan, assume(&ops, given).unwrap().unwrap_or_else(|| cluster.clone()))
}

fn run(cluster: &Cluster, op: impl Into<Op>) -> (ChangePlan, Cluster) {
    run_as(cluster, &examples::context(), op)
}

fn careful(name: &str, description: Value) -> InstanceApply {
    InstanceApply::new(label(name), serde_json::from_value(description).unwrap())
}

fn bold(name: &str, description: Value) -> InstanceApply {
    InstanceApply { allow_restart: true, allow_data_loss: true, ..careful(name, description) }
}

/// Returns the refusal's reason, or the steps, with `!` for a restart and `#` for a loss of data.
fn summary(plan: &ChangePlan) -> String {
    let steps = plan.steps.iter().map(|step| {
        let name = step.op.row().op_id.splitn(3, '_').last().unwrap().to_lowercase();
        name + if step.restarts { "!" } else { "" } + if step.destroys_data() { "#" } else { "" }
    });
    plan.refusal.as_ref().map_or(Vec::from_iter(steps).join(" "), |why| why.cause.reason.as_str().to_owned())
}

#[track_caller]
fn check(cluster: &Cluster, op: impl Into<Op>, expected: &str) -> Cluster {
    let (plan, after) = run(cluster, op);
    assert_eq!(summary(&plan), expected, "{:?} {:?}", plan.refusal, plan.differences);
    after
}

#[test]
fn a_change_restarts_or_destroys_only_with_permission() {
    let cluster = examples::networked();
    for (description, without, with) in [
        (
            json!({"be": {"maxmem": "0.5G", "protected": "false"}, "nics": [{"ip": "pool", "mac": "auto"}]}),
            "",
            "",
        ),
        (json!({"be": {"maxmem": "1G"}}), "modify", "modify reboot!"),
        (json!({"be": {"maxmem": "1G"}, "running": false}), "shutdown! modify", "shutdown! modify"),
        (json!({"notes": "x", "tags": ["new"]}), "set modify del", "set modify del"),
        (json!({"disks": [{"size": "2T"}, {}, {"size": "1"}]}), "modify grow_disk", "modify grow_disk"),
        (json!({"disks": [{"size": "1"}, {}]}), "immutable", "immutable"),
        (json!({"disks": [{"name": "sda"}]}), "data_loss", "modify#"),
        (json!({"disks": [{"name": "sdb"}, {"name": "sda"}]}), "immutable", "immutable"),
        (json!({"disks": [{"name": "root"}, {"name": "data"}]}), "modify", "modify"),
        (json!({"os": "other"}), "data_loss", "shutdown! reinstall# start"),
        (
            json!({"os": "other", "be": {"protected": "true"}}),
            "data_loss",
            "shutdown! reinstall# modify start",
        ),
        (json!({"node": "node2"}), "restart_required", "shutdown! migrate start"),
        (json!({"project": "blue"}), "immutable", "immutable"),
        (json!({"nics": [{"network": "wan"}]}), "not_found", "not_found"),
    ] {
        check(&cluster, careful("web1", description.clone()), without);
        check(&cluster, bold("web1", description), with);
    }
}

#[test]
fn a_disk_is_removed_only_if_the_others_are_named() {
    let cluster = examples::cluster();
    for disks in [json!([{}]), json!([{"size": "128"}]), json!([{"name": "data"}])] {
        check(&cluster, bold("web1", json!({ "disks": disks })), "invalid_argument");
    }
    let after = check(&cluster, bold("web1", json!({"disks": [{"name": "sdb"}]})), "modify#");
    assert_eq!(after.instances[&label("web1")].disks, cluster.instances[&label("web1")].disks[1..]);
}

#[test]
fn one_description_cannot_lift_the_protection_and_destroy_data() {
    let cluster =
        check(&examples::cluster(), careful("web1", json!({"be": {"protected": "true"}})), "modify");
    let be = json!({"protected": "false"});
    check(&cluster, bold("web1", json!({"be": be, "os": "other"})), "protected");
    check(&cluster, bold("web1", json!({"be": be, "disks": [{"name": "sda"}]})), "protected");
    check(&cluster, InstanceApply { absent: true, ..bold("web1", json!({ "be": be })) }, "protected");
}

#[test]
fn a_named_node_is_reached_by_live_migration() {
    let cluster = examples::in_sync("mail1");
    check(&cluster, careful("mail1", json!({"node": "node3"})), "migrate");
    check(&cluster, careful("mail1", json!({"node": "node1"})), "replace_disks migrate");
}

#[test]
fn a_failover_in_place_of_a_migration_is_a_restart() {
    let be = json!({"be": {"always_failover": "true"}});
    let cluster = check(&examples::in_sync("mail1"), careful("mail1", be), "modify");
    check(&cluster, careful("mail1", json!({"node": "node3"})), "restart_required");
    check(&cluster, bold("mail1", json!({"node": "node3"})), "migrate!");
}

#[test]
fn a_removal_destroys_data_and_is_no_restart() {
    check(&examples::cluster(), InstanceApply { absent: true, ..careful("web1", json!({})) }, "remove#");
}

#[test]
fn a_description_that_would_never_match_is_refused() {
    let cluster = examples::with_pools(examples::cluster());
    let description = json!({"os": "none", "template": "file", "disks": [{"size": "8", "pool": "ceph"}]});
    let why = run(&cluster, careful("new1", description)).0.refusal.unwrap().message;
    assert!(why.ends_with("disk_template would be rbd, not file"), "{why}");
}

#[test]
fn a_team_gets_only_the_steps_that_it_could_submit() {
    let cluster = examples::with_instance(examples::with_team(), "web1", |it| it.project = examples::BLUE);
    let project = cluster.project(examples::BLUE).map(|it| it.to_ref());
    let context = SubmitContext { is_confined: true, project, ..examples::context() };
    for (op, expected) in [
        (bold("web1", json!({"node": "node1", "notes": "x"})), "modify"),
        (bold("web1", json!({"node": "node2"})), "permission_denied"),
        (bold("web1", json!({"nics": [{"mode": "bridged", "link": "br9"}]})), "permission_denied"),
        (bold("web1", json!({"nics": [{"allowed_addresses": "0.0.0.0/0"}]})), "permission_denied"),
        (bold("web1", json!({"be": {"start_priority": "99"}})), "permission_denied"),
        (bold("web1", json!({"os_params": {"a": "b"}})), "permission_denied"),
        (bold("new1", json!({"os": "none", "node": "node1"})), "permission_denied"),
        (bold("db1", json!({"os": "none"})), "already_exists"),
        (InstanceApply { absent: true, ..bold("db1", json!({})) }, ""),
    ] {
        assert_eq!(summary(&run_as(&cluster, &context, op.clone()).0), expected, "{op:?}");
    }
}

#[test]
fn every_object_matches_its_own_description() {
    for (cluster, ..) in crate::ops::all_examples() {
        for it in cluster.instances.values() {
            check(&cluster, InstanceApply::new(it.name.clone(), InstanceDescription::of(&cluster, it)), "");
        }
        for it in cluster.networks.values() {
            check(&cluster, NetworkApply::new(it.name.clone(), NetworkDescription::of(&cluster, it)), "");
        }
    }
}

#[test]
fn every_short_list_of_disks_converges_or_is_refused_and_keeps_each_named_disk() {
    let cluster = examples::cluster();
    let disks = |cluster: &Cluster| cluster.instances[&label("web1")].disks.clone();
    let items = ["sda", "sdb", "new", "none"].map(|name| Some(json!({"name": name, "size": "200"})));
    let items = [&items[..], &[Some(json!({"size": "200"})), None]].concat();
    let mut accepted = 0;
    for number in 0..items.len().pow(3) {
        let list: Value =
            (0..3).filter_map(|at| items[number / items.len().pow(at) % items.len()].clone()).collect();
        let op = bold("web1", json!({ "disks": list }));
        let (plan, after) = run(&cluster, op.clone());
        if plan.refusal.is_some() {
            continue;
        }
        accepted += 1;
        assert_eq!(run(&after, op).0.action, Action::None, "{list}");
        let lost = Vec::from_iter(
            disks(&cluster).into_iter().filter(|old| disks(&after).iter().all(|it| it.id != old.id)),
        );
        assert_eq!(plan.destroys_data(), !lost.is_empty(), "{list}");
        assert!(
            lost.iter().all(|it| !list.to_string().contains(it.name.as_ref().unwrap().as_str())),
            "{list}"
        );
    }
    assert!(accepted > 30, "{accepted}");
}

#[test]
fn a_network_changes_in_place() {
    let cluster = examples::networked();
    let op = |name, description| NetworkApply::new(label(name), serde_json::from_value(description).unwrap());
    let link = |link| json!({"spare": {"mode": "bridged", "link": link}});
    let changed = json!({"reserved": ["203.0.113.3"], "tags": ["a"], "connections": link("br1")});
    let after = check(&cluster, op("lab", changed), "set modify connect");
    check(&after, op("lab", json!({"connections": link("br2")})), "disconnect connect");
    check(&after, NetworkApply { absent: true, ..op("lab", json!({})) }, "disconnect remove");
    check(&after, NetworkApply { rename_from: Some(label("lab")), ..op("dmz", json!({})) }, "rename");
    check(&after, op("lab", json!({"subnet": "10.0.0.0/24"})), "immutable");
    check(&after, NetworkApply { absent: true, ..op("lan", json!({})) }, "in_use");
}

#[test]
fn the_dry_runs_count_towards_the_limit_of_child_jobs() {
    let op = NetworkApply { absent: true, ..NetworkApply::new(label("lab"), NetworkDescription::default()) };
    let plan = run(&examples::networked(), op).0;
    let jobs = |count| ChangePlan { steps: vec![plan.steps[0].clone(); count], ..plan.clone() }.into_jobs();
    assert_eq!(jobs(500).unwrap().len(), 999);
    assert!(jobs(501).unwrap_err().message.contains("at most 1000"));
}

/// Returns a cluster in which web1 has only new devices of one kind, made from `list`.
fn with_devices(field: &str, list: &Value) -> Cluster {
    let mut cluster = examples::networked();
    let mut context = examples::context();
    // An instance with disks keeps at least one at any time.
    let start = if field == "disks" { json!([{"name": "sda"}]) } else { json!([]) };
    let mut lists = vec![start];
    if field == "disks" {
        let named = list.as_array().unwrap().iter().enumerate();
        let named =
            Vec::from_iter(named.map(|(at, it)| json!({"name": format!("d{at}"), "size": it["size"]})));
        lists.push([vec![json!({"name": "sda"})], named.clone()].concat().into());
        lists.push(named.iter().cloned().collect());
        lists.push(named.iter().map(|_| json!({"name": "none"})).collect());
    }
    lists.push(list.clone());
    for list in lists {
        context.seed = uuid::Uuid::new_v5(&context.seed, b"next");
        let (plan, after) = run_as(&cluster, &context, bold("web1", json!({field: list, "running": false})));
        assert_eq!(plan.refusal, None, "{list}");
        cluster = after;
    }
    cluster
}

fn edit(field: &str, previous: &Value, list: &Value) -> InstanceApply {
    let mut op = bold("web1", json!({ field: list }));
    if field == "disks" {
        op.previous_disks = serde_json::from_value(previous.clone()).unwrap();
    } else {
        op.previous_nics = serde_json::from_value(previous.clone()).unwrap();
    }
    op
}

/// Returns the former index of each device after an edit, with `+` for a new one, or else the refusal's reason.
fn origins(cluster: &Cluster, op: InstanceApply) -> String {
    let is_disks = op.description.disks.is_some();
    let ids = |cluster: &Cluster| {
        let it = &cluster.instances[&label("web1")];
        if is_disks {
            Vec::from_iter(it.disks.iter().map(|it| it.id))
        } else {
            Vec::from_iter(it.nics.iter().map(|it| it.id))
        }
    };
    let (plan, after) = run(cluster, op.clone());
    if plan.refusal.is_some() {
        return summary(&plan);
    }
    let repeated = run(&after, op).0;
    assert_eq!(repeated.action, Action::None, "{:?}", repeated.differences);
    let origin = |id: uuid::Uuid| {
        ids(cluster).iter().position(|it| *it == id).map_or("+".to_owned(), |at| at.to_string())
    };
    ids(&after).into_iter().map(origin).collect()
}

/// Checks an edit both with and without the previous list.
#[track_caller]
fn check_edit(field: &str, before: &Value, after: &Value, expected: &str) {
    let cluster = with_devices(field, before);
    for previous in [&Value::Null, before] {
        assert_eq!(
            origins(&cluster, edit(field, previous, after)),
            expected,
            "{before} to {after}, {previous}"
        );
    }
}

#[test]
fn unnamed_disks_are_matched_by_content() {
    let disks = |sizes: &str| sizes.split(' ').map(|size| json!({ "size": size })).collect::<Value>();
    for (before, after, expected) in [
        ("8 16", "8 32 16", "0+1"),
        ("8 16", "4 8 16", "+01"),
        ("8 16", "12 16 32", "01+"),
        ("8 16", "20 32", "01"),
        ("8", "8 8", "0+"),
        ("8 8", "16 8", "01"),
        ("8", "16 32", "invalid_argument"),
        ("8 16", "16 32", "invalid_argument"),
        ("8 16", "16 8", "invalid_argument"),
        ("8 16", "16", "invalid_argument"),
    ] {
        check_edit("disks", &disks(before), &disks(after), expected);
    }
}

#[test]
fn unnamed_nics_are_matched_by_content() {
    let nics =
        |links: &str| links.chars().map(|link| json!({"link": format!("br{link}")})).collect::<Value>();
    for (before, after, expected) in [
        ("12", "2", "1"),
        ("123", "13", "02"),
        ("12", "132", "0+1"),
        ("12", "23", "1+"),
        ("12", "13", "01"),
        ("11", "", ""),
        ("11", "1", "invalid_argument"),
        ("12", "3", "invalid_argument"),
        ("12", "21", "invalid_argument"),
        ("123", "231", "invalid_argument"),
        ("123", "321", "invalid_argument"),
    ] {
        check_edit("nics", &nics(before), &nics(after), expected);
    }
    let (first, second) = (json!({"name": "a", "link": "br1"}), json!({"name": "b", "link": "br1"}));
    check_edit("nics", &json!([first, second]), &json!([second]), "1");
}

#[test]
fn an_unedited_entry_keeps_its_device() {
    let before = json!([{"link": "br1", "vlan": "10"}, {"link": "br1"}]);
    let cluster = with_devices("nics", &before);
    let after = json!([{"link": "br1"}]);
    assert_eq!(origins(&cluster, edit("nics", &before, &after)), "1");
    assert_eq!(origins(&cluster, edit("nics", &Value::Null, &after)), "invalid_argument");
    assert_eq!(origins(&cluster, edit("nics", &json!([{"link": "br2"}, {}]), &after)), "conflict");
}

#[test]
fn a_nic_without_its_deleted_keys_equals_a_new_one() {
    let entries = [
        json!({}),
        json!({"link": "br1"}),
        json!({"mode": "bridged", "link": "br1", "vlan": "10", "ip": "192.0.2.5", "name": "a"}),
        json!({"mode": "user", "restrict": "true"}),
        json!({"network": "lan"}),
        json!({"network": "lan", "ip": "198.51.100.77", "spoof_filter": "true"}),
    ];
    let nic = |cluster: &Cluster| {
        let instance = &cluster.instances[&label("web1")];
        let nic = &instance.nics[0];
        (nic.name.clone(), nic.ip, nic.network, cluster.nic_params_of(instance, nic))
    };
    for before in &entries {
        for after in &entries {
            let (before, after) = (json!([before]), json!([after]));
            let (plan, edited) = run(&with_devices("nics", &before), edit("nics", &before, &after));
            assert_eq!(plan.refusal, None, "{before} to {after}");
            assert_eq!(nic(&edited), nic(&with_devices("nics", &after)), "{before} to {after}");
        }
    }
}

#[test]
fn a_job_does_no_more_than_its_plan_showed() {
    let cluster = examples::networked();
    let wanted = json!({"notes": "x", "tags": ["a"], "be": {"maxmem": "512"}});
    let op = bold("web1", wanted);
    let op =
        InstanceApply { expected_changes: Some(ExpectedChanges::of(&run(&cluster, op.clone()).0)), ..op };
    check(&cluster, op.clone(), "set modify del");
    let after_drift = |drift| run(&run(&cluster, careful("web1", drift)).1, op.clone()).0;
    assert_eq!(summary(&after_drift(json!({"notes": "x"}))), "set del");
    for (drift, path) in [(json!({"tags": ["b"]}), "tags"), (json!({"be": {"maxmem": "256"}}), "memory")] {
        let why = after_drift(drift).refusal.unwrap();
        assert_eq!(why.cause.reason.as_str(), "conflict");
        assert!(why.message.ends_with(&format!("change {path}: plan again")), "{why}");
    }
}

#[test]
fn a_job_restarts_no_guest_that_its_plan_saw_stopped() {
    let running = examples::networked();
    let stopped = examples::with_instance(running.clone(), "web1", |it| it.up = false);
    let op = bold("web1", json!({"be": {"maxmem": "1G"}}));
    let op =
        InstanceApply { expected_changes: Some(ExpectedChanges::of(&run(&stopped, op.clone()).0)), ..op };
    check(&stopped, op.clone(), "modify");
    check(&running, op, "conflict");
}
