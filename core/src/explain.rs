//! Predicts the hooks that an operation would run if it were submitted now. It uses the same check, node sets and
//! environment as a job, with examples in place of the values that are generated at submission.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    calls::Call,
    facts::NodeFacts,
    model::Cluster,
    names::NodeName,
    ops::{
        CheckInput, JobFacts, Op, PendingNode, Prepared, Refusal, Repair, SubmitContext, cluster_for,
        resolved,
    },
    placement::Hosts,
};

/// Stands for `JOB_ID`.
pub const JOB_ID_PLACEHOLDER: &str = "<the job's number>";
/// Stands for every other value that is drawn at submission.
pub const DRAWN_PLACEHOLDER: &str = "<generated>";

/// An operation and what a submission would add to it.
#[derive(Debug, Clone, Copy)]
pub struct ExplainRequest<'a> {
    pub op: &'a Op,
    /// The configuration, where there is one.
    pub cluster: Option<&'a Cluster>,
    /// The cluster that an init would make.
    pub new_cluster: Option<&'a Cluster>,
    /// The host that a node add names, where it is pending.
    pub pending: Option<&'a PendingNode>,
    /// What the node that the operation is about says of its host.
    pub node_facts: Option<&'a NodeFacts>,
    /// The node whose master daemon would execute the job.
    pub local: &'a NodeName,
    /// Undos of ended jobs that could not be carried out.
    pub undone: &'a [Call],
    /// What the job that a repair names has left undone.
    pub repair: Option<&'a Repair>,
    /// The nodes' resources, for an operation that leaves nodes open.
    pub hosts: Option<&'a Hosts>,
    pub user: &'a str,
    pub caller: Option<&'a crate::access::Caller>,
    pub is_confined: bool,
    pub reason: &'a str,
    /// Checks and pre scripts only.
    pub dry_run: bool,
    /// Wall clock, ms since 1970.
    pub now_ms: u64,
}

/// The hook runs that a job would have prepared.
#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    /// Node sets and environment; the plan is one of example values.
    pub prepared: Prepared,
    /// Variables, without prefix, whose value is a placeholder.
    pub placeholders: BTreeSet<String>,
}

/// Prepares an operation twice, with different examples of what is drawn: a variable that differs depends on the drawing.
///
/// # Errors
/// When the operation would be refused.
pub fn explain(question: ExplainRequest<'_>) -> Result<Explanation, Refusal> {
    let mut prepared = prepare(question, 0)?;
    let other = prepare(question, 1)?;
    let mut placeholders = BTreeSet::new();
    let envs = [(&mut prepared.env, &other.env), (&mut prepared.env_post, &other.env_post)];
    for (env, other) in envs {
        let drawn = env.iter().filter(|(name, value)| other.get(name) != Some(value));
        let drawn: Vec<String> = drawn.map(|(name, _)| name.to_owned()).collect();
        for name in drawn {
            let text = if name == "JOB_ID" { JOB_ID_PLACEHOLDER } else { DRAWN_PLACEHOLDER };
            *env = std::mem::take(env).set(&name, text);
            placeholders.insert(name);
        }
    }
    Ok(Explanation { prepared, placeholders })
}

fn prepare(question: ExplainRequest<'_>, drawing: u8) -> Result<Prepared, Refusal> {
    let cluster = cluster_for(question.cluster, question.new_cluster)?;
    let context = SubmitContext {
        is_confined: question.is_confined,
        // The seeds differ in every byte, and so in each part from which a UUID or a MAC address is derived.
        seed: Uuid::from_bytes([0xf0 + drawing; 16]),
        pending: question.pending.cloned(),
        new_cluster: question.new_cluster.cloned().map(Box::new),
        now_ms: question.now_ms.saturating_add(u64::from(drawing)),
        repair: question.repair.cloned(),
        node_facts: question.node_facts.cloned(),
        pending_addresses: Default::default(),
        // Only a node knows the real sizes.
        adopted_mib: question
            .op
            .adopted()
            .into_iter()
            .map(|id| (id.clone(), u64::from(drawing) + 1))
            .collect(),
        ..SubmitContext::default()
    };
    let given = CheckInput {
        cluster,
        context: &context,
        local: question.local,
        undone: question.undone,
        hosts: question.hosts,
    };
    let (user, reason, dry_run) = (question.user, question.reason, question.dry_run);
    let project = question.op.project(cluster).map(|it| it.name.as_str());
    let job = JobFacts {
        id: 1 + u64::from(drawing),
        user,
        reason,
        dry_run,
        caller: question.caller,
        project,
        is_repair: false,
    };
    resolved(question.op, given)?.prepare(given, &job)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hooks::{Env, HooksVersion},
        ops::{all_examples, examples},
    };

    fn question<'a>(
        op: &'a Op,
        cluster: &'a Cluster,
        context: &'a SubmitContext,
        local: &'a NodeName,
    ) -> ExplainRequest<'a> {
        let new_cluster = context.new_cluster.as_deref();
        ExplainRequest {
            op,
            cluster: new_cluster.is_none().then_some(cluster),
            new_cluster,
            pending: context.pending.as_ref(),
            node_facts: context.node_facts.as_ref(),
            local,
            undone: &[],
            repair: context.repair.as_ref(),
            user: "root",
            caller: None,
            is_confined: false,
            reason: "because",
            dry_run: false,
            // The second drawing is a millisecond later.
            now_ms: context.now_ms.saturating_sub(1),
            hosts: Default::default(),
        }
    }

    #[test]
    fn e4_an_explanation_is_what_a_job_gets_but_for_what_is_drawn() {
        let versions = HooksVersion::ALL.into_iter();
        let all =
            versions.flat_map(|version| all_examples().into_iter().map(move |example| (version, example)));
        for (version, (mut cluster, mut context, op)) in all {
            cluster.hooks.version = version;
            if let Some(new) = &mut context.new_cluster {
                new.hooks.version = version;
            }
            let local = &cluster.master;
            let explained = explain(question(&op, &cluster, &context, local)).unwrap();
            let given = CheckInput { cluster: &cluster, context: &context, local, undone: &[], hosts: None };
            let job = JobFacts {
                id: 17,
                user: "root",
                reason: "because",
                dry_run: false,
                caller: None,
                project: op.project(&cluster).map(|it| it.name.as_str()),
                is_repair: false,
            };
            let right = op.prepare(given, &job).unwrap();
            assert_eq!(explained.prepared.nodes, right.nodes, "{op:?}");
            assert_eq!(explained.prepared.master_post, right.master_post);
            // What is new has a drawn uuid, by which its disks' files are named too, and a card a drawn address.
            let is_drawn = |name: &str| ["_UUID", "_ID", "_MAC"].iter().any(|end| name.ends_with(end));
            let fits =
                |name: &String| name == "JOB_ID" || version == HooksVersion::V2 && is_drawn(name.as_str());
            assert!(explained.placeholders.iter().all(fits), "{op:?}: {:?}", explained.placeholders);
            let pairs =
                [(&explained.prepared.env, &right.env), (&explained.prepared.env_post, &right.env_post)];
            for (explained_env, right) in pairs {
                let put_back = |env: Env, name: &String| match right.get(name) {
                    Some(value) => env.set(name, value),
                    None => env,
                };
                assert_eq!(
                    explained.placeholders.iter().fold(explained_env.clone(), put_back),
                    *right,
                    "{op:?}"
                );
            }
            assert_eq!(explained.prepared.env.get("JOB_ID"), Some(JOB_ID_PLACEHOLDER));
        }
    }

    #[test]
    fn a_refusal_is_that_of_the_operation() {
        let (cluster, context) = (examples::cluster(), examples::context());
        let op = Op::InstanceStart(crate::ops::InstanceStart::new(examples::instance_name("web9")));
        let refusal = explain(question(&op, &cluster, &context, &cluster.master)).unwrap_err();
        assert_eq!(refusal.message, "there is no instance web9; did you mean web1?");
        let none = ExplainRequest { cluster: None, ..question(&op, &cluster, &context, &cluster.master) };
        assert!(explain(none).unwrap_err().message.contains("this host has no cluster"));
        let both = ExplainRequest {
            new_cluster: Some(&cluster),
            ..question(&op, &cluster, &context, &cluster.master)
        };
        assert!(explain(both).unwrap_err().message.contains("already the master of cluster dev"));
    }
}
