//! Refuses a job that the previous release could not read or carry out, until the cluster's level is raised.
//!
//! A client's request has passed the same level already. This check adds the jobs that the master submits itself, the calls of a
//! plan, and the words of the tables.

use muster_core::{
    calls::Call,
    ops::{Op, Plan},
    vocabulary::Vocabulary,
};
use muster_host::Level;
use muster_proto::{
    transport::{needs_upgrade, new_part},
    v1,
};
use tonic::Status;

use super::subject::Subject;
use crate::leader::state::LeaderState;

pub(super) fn check(term: &LeaderState, subject: &Subject<'_>) -> Result<(), Status> {
    if term.candidate.level.get() == Level::CURRENT {
        return Ok(());
    }
    let words = Vocabulary::new_words();
    match new_in_operation(subject.op, &words).or_else(|| new_in_plan(subject.plan()?, &words)) {
        Some(part) => Err(needs_upgrade(&part, &term.hosts_to_upgrade())),
        None => Ok(()),
    }
}

fn new_in_operation(op: &Op, new_words: &Vocabulary) -> Option<String> {
    let request = v1::SubmitRequest { operation: Some(op.clone().into()), ..Default::default() };
    new_part("/muster.v1.OperationService/Submit", &request).or_else(|| new_words.find_in(op))
}

fn new_in_plan(plan: &Plan, new_words: &Vocabulary) -> Option<String> {
    let steps = plan.steps.iter().flat_map(|step| [Some(&step.call), step.undo()]).flatten();
    for call in steps.chain(plan.cleanups.iter().map(|(call, _)| call)) {
        let Call::Node(_, call) = call else { continue };
        let request = v1::ExecuteRequest { call: Some(call.clone().into()), ..Default::default() };
        if let Some(part) = new_part("/muster.v1.NodeService/Execute", &request) {
            return Some(part);
        }
    }
    let mut children = plan.follow_ups.iter();
    children.find_map(|child| new_in_operation(&child.op, new_words)).or_else(|| new_words.find_in(plan))
}

#[cfg(test)]
mod tests {
    use muster_core::ops::{CheckInput, Preview, all_examples};

    use super::*;

    fn plans() -> impl Iterator<Item = (Op, Plan)> {
        all_examples().into_iter().filter_map(|(cluster, context, op)| {
            let cluster = muster_core::model::Cluster { is_upgrading: true, ..cluster };
            let given = CheckInput {
                cluster: &cluster,
                context: &context,
                local: &cluster.master,
                undone: &[],
                hosts: None,
            };
            let plan = Preview::of(&op, given).ok()?.plan()?.clone();
            Some((op, plan))
        })
    }

    /// If this fails, the operation must plan as the previous release did while the cluster has that level.
    #[test]
    fn no_operation_of_the_previous_release_needs_the_current_level() {
        let words = Vocabulary::new_words();
        let old = Vec::from_iter(plans().filter(|(op, _)| new_in_operation(op, &words).is_none()));
        assert!(old.len() > 100, "{}", old.len());
        for (op, plan) in old {
            assert_eq!(new_in_plan(&plan, &words), None, "{}", op.row().op_id);
        }
    }

    #[test]
    fn a_new_word_is_found_in_operations_and_in_what_their_plans_inherit() {
        let words = Vocabulary(["vcpus".to_owned()].into());
        let is_named = |op: &Op| new_in_operation(op, &words).is_some();
        assert!(plans().any(|(op, _)| is_named(&op)));
        assert!(plans().any(|(op, plan)| !is_named(&op) && new_in_plan(&plan, &words).is_some()));
    }
}
