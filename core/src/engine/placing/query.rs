//! Runs of `instance-place.d` without a job, for the balancer and the capacity report (hook rule P6).

use std::collections::BTreeMap;

use super::scripts::{is_enforced, place_call, read_vetoes};
use crate::{
    engine::{
        CallId, CallStep, HooksCall, Job, Submission, deferral::reason_of, operation_file::unplanned_file,
    },
    hooks::{NodeAnswer, NodeReport, PLACE_DIRECTORY, Rules, fold_pre},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName, OsName},
    ops::{
        DisksReplace, InstanceAdd, InstanceFailover, InstanceMigrate, Op, OpenRoles, PlaceSubject, Prepared,
        SubmitContext, job_env, place_env,
    },
    placement::{CapacityRequest, Size},
};

/// The name of the instance that a capacity report counts.
const COUNTED_NAME: &str = "capacity";

/// A question to the scripts, put as the dry run of a job would put it.
#[derive(Debug, Clone)]
pub struct PlaceQuery {
    op: Op,
    subject: PlaceSubject,
    roles: OpenRoles,
    candidates: Vec<NodeName>,
}

impl PlaceQuery {
    /// Asks which nodes of its group may become an instance's primary.
    pub fn for_primary(cluster: &Cluster, instance: &Instance) -> Self {
        let name = instance.name.clone();
        let op =
            if instance.up { InstanceMigrate::new(name).into() } else { InstanceFailover::new(name).into() };
        let group = cluster.nodes.get(&instance.primary).map(|node| node.group);
        let mut candidates = usable(cluster);
        candidates.retain(|node| Some(cluster.nodes[node].group) == group);
        PlaceQuery { op, subject: PlaceSubject::of(cluster, instance), roles: OpenRoles::Primary, candidates }
    }

    /// Asks the same about its secondary, if it has one.
    pub fn for_secondary(cluster: &Cluster, instance: &Instance) -> Option<Self> {
        instance.template.has_copies().then(|| PlaceQuery {
            op: DisksReplace::new(instance.name.clone()).into(),
            roles: OpenRoles::Secondary,
            ..Self::for_primary(cluster, instance)
        })
    }

    /// Asks which nodes may get a new instance of a size.
    pub fn for_capacity(cluster: &Cluster, request: &CapacityRequest, size: Size) -> Self {
        let name = InstanceName::parse(COUNTED_NAME).expect("it is a valid name");
        let os = OsName::parse("none").expect("it is a valid name");
        let (Size { template, disk_mib, be, .. }, tags) = (size, request.tags.clone());
        let add = InstanceAdd::new(name.clone(), template, disk_mib);
        PlaceQuery {
            op: InstanceAdd { be: request.be.clone(), tags: tags.clone(), ..add }.into(),
            subject: PlaceSubject { name, template, disk_mib, be, os, tags },
            roles: if template.has_copies() { OpenRoles::Both } else { OpenRoles::Primary },
            candidates: usable(cluster),
        }
    }

    /// Returns the run for the master's node. Its job has the number 0.
    pub fn call(&self, cluster: &Cluster, user: &str, now_ms: u64) -> HooksCall {
        let job = Job::new(Submission {
            user: user.to_owned(),
            dry_run: true,
            context: SubmitContext { now_ms, ..SubmitContext::default() },
            ..Submission::example(0, self.op.clone())
        });
        let env =
            place_env(job_env(&self.op, Some(cluster), &job.facts()), cluster, &self.subject, self.roles);
        let prepared = Prepared {
            operation_file: Some(unplanned_file(&job, Some(cluster)).into()),
            ..Prepared::unplaced(env, cluster.hooks.clone(), cluster.master.clone())
        };
        let id = CallId { job: 0, step: CallStep::Place, attempt: 1 };
        place_call(id, cluster, &cluster.master, &prepared, &prepared.env, &self.candidates)
    }

    /// Returns the candidates that the scripts rule out, with the reasons.
    ///
    /// # Errors
    /// If they gave no answer, or one that would end the job whatever its nodes.
    pub fn vetoes(
        &self,
        cluster: &Cluster,
        report: &NodeReport,
    ) -> Result<BTreeMap<NodeName, String>, String> {
        let rules = Rules::global_alone(&cluster.hooks, PLACE_DIRECTORY);
        let verdict = fold_pre(&rules, &report.node, std::slice::from_ref(report));
        if let Some(first) = verdict.objections.first() {
            let why = first.reason.clone().filter(|_| first.script.is_none());
            return Err(format!(
                "denied by {PLACE_DIRECTORY}: {}",
                why.unwrap_or_else(|| reason_of(&verdict.objections))
            ));
        }
        if !matches!(report.answer, NodeAnswer::Answered(_)) {
            return Err(format!("cannot run {PLACE_DIRECTORY}: {}", verdict.warnings.join("; ")));
        }
        let mut vetoes = BTreeMap::new();
        let mut enforced = report.scripts().iter().filter(|script| is_enforced(&cluster.hooks, script));
        enforced.try_for_each(|script| read_vetoes(script, cluster, &mut vetoes))?;
        vetoes.retain(|node, _| self.candidates.contains(node));
        Ok(vetoes)
    }
}

fn usable(cluster: &Cluster) -> Vec<NodeName> {
    let nodes = cluster.nodes.values().filter(|node| !node.hooks_only && !node.offline && !node.drained);
    nodes.map(|node| node.name.clone()).collect()
}
