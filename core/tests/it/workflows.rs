//! The law of several objects, on every operation that submits jobs.
//!
//! Each example runs as it is, and in a cluster that has three of each instance. An operation that selects its objects so gets
//! three. One that lists them needs an arm in [`widen`], and the law says so.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    edit::Edit,
    engine::{Job, Outcome},
    model::{Cluster, Instance, Node, RollStage},
    names::{InstanceName, NodeName},
    offsite::OffsiteChange,
    ops::{BalanceStep, InstanceAdd, ObjectKind, Op, Precondition, examples},
};
use uuid::Uuid;

use crate::drive::{Case, Drive, Faults, cases};

/// The operations whose children concern only the cluster, of which there is one.
const WITHOUT_OBJECTS: [&str; 1] = ["OP_INIT_CLUSTER"];

fn name_of_copy(name: &InstanceName, number: u16) -> InstanceName {
    InstanceName::parse(&format!("{name}-{number}")).expect("it is a valid name")
}

/// Returns an instance with the same settings and nodes, and its own identity, volumes and addresses.
fn copy_of(original: &Instance, number: u16) -> Instance {
    let other = |uuid: Uuid| Uuid::new_v5(&uuid, &number.to_be_bytes());
    let mut copy = original.clone();
    copy.name = name_of_copy(&original.name, number);
    copy.uuid = other(copy.uuid);
    copy.snapshots.clear();
    for disk in &mut copy.disks {
        disk.volume.name = other(disk.volume.name);
        for replica in &mut disk.mirrors {
            replica.volume.name = other(replica.volume.name);
        }
    }
    for nic in &mut copy.nics {
        nic.mac.0[1..3].copy_from_slice(&number.to_be_bytes());
        nic.ip = None;
    }
    if let Some(standby) = &mut copy.standby {
        standby.source = other(standby.source);
    }
    copy
}

fn add_copies(cluster: &mut Cluster, original: &Instance, total: u16) {
    for number in 2..=total {
        let copy = copy_of(original, number);
        cluster.instances.insert(copy.name.clone(), copy);
    }
}

fn triple_instances(cluster: &mut Cluster) {
    for original in Vec::from_iter(cluster.instances.values().cloned()) {
        add_copies(cluster, &original, 3);
    }
}

/// Makes an operation name three objects, or gives it three to find where its example has none.
fn widen(op: &mut Op, cluster: &mut Cluster) {
    let node = |number| NodeName::parse(&format!("node{number}")).expect("it is a valid name");
    if let Op::ClusterBalance(balance) = op {
        for step in std::mem::take(&mut balance.steps) {
            let copies = [2, 3].map(|number| name_of_copy(&step.instance, number));
            balance.steps.extend(copies.map(|instance| BalanceStep { instance, ..step.clone() }));
            balance.steps.push(step);
        }
    } else if let Op::InstanceMultiAlloc(batch) = op {
        let first = batch.instances[0].clone();
        batch.instances.push(InstanceAdd { name: name_of_copy(&first.name, 3), ..first });
    } else if let Op::ClusterRoll(roll) = op {
        let fourth = Node { name: node(4), uuid: Uuid::from_u128(4), ..cluster.nodes[&node(3)].clone() };
        cluster.nodes.insert(node(4), fourth);
        roll.nodes = [2, 3, 4].map(node).into();
    } else if let Op::NodeRoll(link) = op {
        let mut roll = cluster.roll.take().expect("its example has a roll");
        *cluster = examples::in_sync("mail1");
        triple_instances(cluster);
        link.name = node(2);
        std::sync::Arc::make_mut(&mut roll).current = node(2);
        std::sync::Arc::make_mut(&mut roll).stage = RollStage::Service;
        cluster.roll = Some(roll);
    } else if let Op::SiteRestore(restore) = op {
        restore.start = true;
        let mut slot = Some(cluster.clone());
        for stopped in cluster.instances.values().filter(|instance| !instance.up) {
            Edit::Offsite { change: OffsiteChange::AwaitsStart(stopped.uuid, true) }.apply(&mut slot);
        }
        *cluster = slot.expect("the cluster remains");
    } else if let Op::BackupPromote(promote) = op {
        promote.start = true;
    }
}

/// Returns the precondition of a client that has just read an operation's target.
fn precondition_of(op: &Op, cluster: &Cluster) -> Precondition {
    let name = op.target();
    let version = match op.object_kind() {
        ObjectKind::Instance => {
            let found = cluster.instances.values().find(|instance| instance.name.as_str() == name);
            found.map(|instance| (instance.uuid, instance.serial))
        }
        ObjectKind::Network => {
            let found = cluster.networks.values().find(|network| network.name.as_str() == name);
            found.map(|network| (network.uuid, network.serial()))
        }
        ObjectKind::SecurityGroup => {
            let found = cluster.security_groups.values().find(|group| group.name.as_str() == name);
            found.map(|group| (group.uuid, group.serial))
        }
        ObjectKind::Cluster | ObjectKind::Node | ObjectKind::Group => return Precondition::default(),
    };
    match version {
        Some((uuid, serial)) => Precondition { uuid: Some(uuid), serial: Some(serial) },
        None => Precondition { uuid: None, serial: Some(0) },
    }
}

fn descendants(drive: &Drive) -> Vec<&Job> {
    let mut found = Vec::new();
    let mut open = drive.job().children.clone();
    while let Some(id) = open.pop() {
        let job = drive.engine.job(id).expect("it was submitted");
        open.extend(&job.children);
        found.push(job);
    }
    found
}

/// Runs a case with its precondition, asserts that all its jobs succeed, and returns the number of their objects.
fn run_all_jobs(mut case: Case) -> usize {
    if let Some(cluster) = &case.cluster
        && case.op.takes_precondition()
    {
        case.context.precondition = precondition_of(&case.op, cluster);
    }
    let drive = Drive::run(&case, Faults { follow: true, ..Faults::default() });
    let mut objects = BTreeMap::<&str, BTreeSet<String>>::new();
    for job in descendants(&drive) {
        let op = &job.submission.op;
        assert_eq!(job.phase.outcome(), Some(&Outcome::Success), "{}: {}", case.name, job.summary());
        objects.entry(op.object_kind().as_str()).or_default().insert(op.target());
    }
    drive.assert_done();
    objects.values().map(BTreeSet::len).max().unwrap_or(0)
}

#[test]
fn the_children_of_every_operation_succeed_on_three_objects_and_under_a_precondition() {
    let mut most_objects = BTreeMap::<&str, usize>::new();
    for mut case in cases() {
        if Drive::run(&case, Faults::default()).prepared().plan.follow_ups.is_empty() {
            continue;
        }
        let mut count = run_all_jobs(case.clone());
        if let Some(cluster) = &mut case.cluster {
            triple_instances(cluster);
            widen(&mut case.op, cluster);
            case.name += " with three of each instance";
            count = count.max(run_all_jobs(case.clone()));
        }
        // An operation that takes a precondition has one object.
        if !case.op.takes_precondition() {
            let most = most_objects.entry(case.op.row().op_id).or_default();
            *most = count.max(*most);
        }
    }
    assert!(most_objects.len() > 10, "{most_objects:?}");
    most_objects.retain(|_, count| *count < 3);
    assert_eq!(Vec::from_iter(most_objects.into_keys()), WITHOUT_OBJECTS, "these need an arm in `widen`");
}

/// Returns the promotion of all standby instances, of which there are so many.
fn promotion(total: u16) -> Case {
    let found = cases().into_iter().find(|case| matches!(case.op, Op::BackupPromote(_)));
    let mut case = found.expect("it has an example");
    let cluster = case.cluster.as_mut().expect("the example has a cluster");
    let original =
        cluster.instances[&InstanceName::parse(examples::STANDBY).expect("it is a valid name")].clone();
    add_copies(cluster, &original, total);
    case
}

#[test]
fn each_child_of_a_promotion_requires_the_uuid_of_its_own_instance_also_in_a_dry_run() {
    let case = promotion(3);
    for dry_run in [false, true] {
        let drive = Drive::run(&case, Faults { follow: true, dry_run, ..Faults::default() });
        assert_eq!(drive.outcome(), &Outcome::Success);
        assert_eq!(descendants(&drive).len(), 3);
        for child in descendants(&drive) {
            let own = precondition_of(&child.submission.op, case.cluster.as_ref().unwrap());
            assert_eq!(child.submission.context.precondition, Precondition { serial: None, ..own });
        }
    }
}

#[test]
fn a_promotion_too_long_for_one_commit_continues_in_a_child() {
    let drive = Drive::run(&promotion(335), Faults { follow: true, ..Faults::default() });
    drive.assert_done();
    assert!(descendants(&drive).iter().any(|job| matches!(job.submission.op, Op::BackupPromote(_))));
    assert!(drive.engine.cluster().unwrap().instances.values().all(|instance| instance.standby.is_none()));
}
