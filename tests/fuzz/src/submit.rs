//! A client's request for an operation: an example whose cluster there is, then a `SubmitRequest`. Nodes do all that is asked.

use muster_core::{
    access::{Access, Caller, CallerKind, Principal},
    engine::Submission,
    ops::{CheckInput, InstanceApply, Op, SubmitContext, desired::InstanceDescription},
};
use muster_proto::{convert::operation, v1};
use prost::Message;

use crate::{
    drive::{Nodes, drive},
    example, examples,
};

struct Willing;

impl Nodes for Willing {}

pub(crate) fn read(data: &[u8]) {
    let Some(((cluster, context, _), request)) = example(data) else { return };
    let Ok(request) = v1::SubmitRequest::decode(request) else { return };
    let Ok(submit) = operation::submit(request, &cluster.master) else { return };
    // As the master does it: no other operation could make a cluster.
    authorize_as_team(cluster, submit.op.clone());
    let new_cluster = context.new_cluster.clone().filter(|_| matches!(submit.op, Op::ClusterInit(_)));
    let submission = Submission {
        reason: submit.reason,
        dry_run: submit.dry_run,
        request_id: submit.request_id,
        priority: submit.priority,
        context: SubmitContext { new_cluster, precondition: submit.precondition, ..context.clone() },
        ..Submission::example(2, submit.op)
    };
    drive(cluster, submission, &mut Willing);
}

/// The operator of an empty project can do nothing but create new instances in it.
fn authorize_as_team(cluster: &muster_core::model::Cluster, mut op: Op) {
    let cluster = muster_core::model::Cluster { access: TEAM.clone(), ..cluster.clone() };
    let caller = Caller::new(CallerKind::Password, "alice");
    let who = Principal::new(caller.clone(), TEAM.rights_of(&caller));
    let Ok(authorized) = op.authorize(Some(&cluster), &who) else { return };
    assert_eq!(authorized.confined_to.as_ref().map(|it| it.uuid), Some(muster_core::ops::examples::BLUE));
    let context =
        &SubmitContext { is_confined: true, project: authorized.confined_to, ..SubmitContext::default() };
    let given = CheckInput { cluster: &cluster, context, local: &cluster.master, undone: &[], hosts: None };
    if let Some(plan) = op.compare(given) {
        let only_creates = plan.steps.iter().all(|step| matches!(step.op, Op::InstanceAdd(_)));
        return assert!(plan.object.is_none() && only_creates, "{plan:?}");
    }
    let is_new = |add: &muster_core::ops::InstanceAdd| add.source.is_none() && add.clone_of.is_none();
    let is_batch = matches!(&op, Op::InstanceMultiAlloc(batch) if batch.instances.iter().all(is_new));
    assert!(is_batch || matches!(&op, Op::InstanceAdd(add) if is_new(add)), "{op:?}");
}

static TEAM: std::sync::LazyLock<Access> =
    std::sync::LazyLock::new(|| muster_core::ops::examples::with_team().access);

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seed = |(number, (_, _, op)): ([u8; 2], &crate::Example)| {
        let request =
            v1::SubmitRequest { operation: Some(op.clone().into()), ..v1::SubmitRequest::default() };
        [&number[..], &request.encode_to_vec()].concat()
    };
    // The complete description of an instance, for mutations of every field.
    let described = examples().step_by(10).filter_map(|(number, (cluster, context, _))| {
        let instance = cluster.instances.values().last()?;
        let op = InstanceApply::new(instance.name.clone(), InstanceDescription::of(cluster, instance));
        let op = InstanceApply { allow_restart: true, allow_data_loss: true, ..op };
        Some(seed((number, &(cluster.clone(), context.clone(), op.into()))))
    });
    examples().map(seed).chain(described).collect()
}
