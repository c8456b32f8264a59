//! The steps and refusals of descriptions.

use serde_json::{Value, json};

use super::{Action, ChangePlan, InstanceDescription, NetworkDescription, assume};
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
        name + if step.restarts { "!" } else { "" } + if step.destroys_data { "#" } else { "" }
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
        assert_eq!(plan.steps.iter().any(|step| step.destroys_data), !lost.is_empty(), "{list}");
        assert!(
            lost.iter().all(|it| !list.to_string().contains(it.name.as_ref().unwrap().as_str())),
            "{list}"
        );
    }
    assert!(accepted > 50, "{accepted}");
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
