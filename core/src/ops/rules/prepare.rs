//! Preparation of an operation: its check, its plan, and the nodes and environment of its hooks.

use super::plan_rules::Subject;
use crate::{
    edit::Edit,
    facts::facts_env,
    hooks::{Env, HookPhase, HooksVersion},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{
        CheckInput, HookNodes, JobEffects, JobFacts, MasterFailover, ObjectKind, Op, Operation, Plan,
        Prepared, Refusal, common::hooks::points, snapshot,
    },
};

/// The configuration that an operation is checked against: that of the cluster, or the one that an init would make.
///
/// # Errors
/// When there is none, or one too many.
pub fn cluster_for<'a>(
    cluster: Option<&'a Cluster>,
    new_cluster: Option<&'a Cluster>,
) -> Result<&'a Cluster, Refusal> {
    match (cluster, new_cluster) {
        (Some(cluster), None) => Ok(cluster),
        (None, Some(new)) => Ok(new),
        (Some(cluster), Some(_)) => Err(Refusal::already_exists(format!(
            "this host is already the master of cluster {}",
            cluster.name
        ))),
        (None, None) => {
            Err(Refusal::wrong_state("this host has no cluster: run `gnt-cluster init`".to_owned()))
        }
    }
}

impl MasterFailover {
    /// Prepares the job that records an election: nothing was asked or done before.
    pub(crate) fn prepare_elected(&self, given: CheckInput<'_>, job: &JobFacts<'_>) -> Prepared {
        let (mut prepared, _) = prepare_checked(self, given, &given.cluster.master, job);
        prepared.plan.steps.clear();
        prepared
    }
}

/// Check, node sets, environment and plan of one operation (hook rules E4, E5, R6).
pub(crate) fn prepare<O: Operation>(
    op: &O,
    given: CheckInput<'_>,
    job: &JobFacts<'_>,
) -> Result<Prepared, Refusal> {
    let checked = op.check(given)?;
    let (mut prepared, effects) = prepare_checked(op, given, &checked, job);
    Subject::of(op).complete(given, &mut prepared.plan, &effects)?;
    // As post scripts get them: all together.
    prepared.env.clone().with(prepared.env_post.clone()).validate()?;
    Ok(prepared)
}

impl Op {
    /// Checks and plans it, and returns the instance that it would commit.
    pub fn claim(&self, given: CheckInput<'_>) -> Result<Option<Instance>, Refusal> {
        let plan = self.own_plan(given)?;
        self.subject().check(given, &plan, &JobEffects::of(given.cluster, &plan))?;
        Ok(plan.claim().cloned())
    }

    /// Returns the steps and edits that its job would have.
    pub(crate) fn plan(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let mut plan = self.own_plan(given)?;
        let effects = JobEffects::of(given.cluster, &plan);
        self.subject().complete(given, &mut plan, &effects)?;
        Ok(plan)
    }
}

fn prepare_checked<O: Operation>(
    op: &O,
    given: CheckInput<'_>,
    checked: &O::Checked,
    job: &JobFacts<'_>,
) -> (Prepared, JobEffects) {
    let mut plan = op.plan(given, checked);
    stamp_instances(&mut plan, given);
    stamp_networks(&mut plan, given.cluster);
    plan.warnings.extend(snapshot::common::left_behind(given.cluster, &plan));
    plan.warnings.extend(crate::ops::backup::owners::colocated(given.cluster, &plan));
    let effects = JobEffects::of(given.cluster, &plan);
    let summary = effects.summary();
    let (nodes, env, env_post) = hooks(op, given, checked, &plan, job);
    let (nodes, mut post_offline) = node_sets(nodes, given.cluster, &plan);
    let hook_prefix = O::ROW.prefix_in(given.cluster.hooks.version);
    post_offline.retain(|_| {
        hook_prefix.is_some_and(|prefix| given.cluster.hooks.of(&HookPhase::Post.directory(prefix)).redeliver)
    });
    let master_post = plan
        .edits
        .iter()
        .find_map(|edit| if let Edit::MasterSet { node } = edit { Some(node.clone()) } else { None });
    let prepared = Prepared {
        policy: given.cluster.hooks.clone(),
        hook_prefix: hook_prefix.map(str::to_owned),
        env: env.with(summary.env()),
        env_post,
        master_post: master_post.unwrap_or_else(|| given.cluster.master.clone()),
        nodes,
        post_offline,
        plan,
        effects: summary,
        operation_file: None,
    };
    (prepared, effects)
}

/// Advances the serial number and the modification time of each existing instance that the plan changes.
fn stamp_instances(plan: &mut Plan, given: CheckInput<'_>) {
    let instances = &given.cluster.instances;
    let renamed = plan.edits.iter().find_map(|edit| {
        if let Edit::InstanceRemove { instance } = edit { instances.get(instance) } else { None }
    });
    for edit in &mut plan.edits {
        if let Edit::InstancePut { instance } = edit
            && let Some(before) = instances.get(&instance.name).or(renamed)
            && before.uuid == instance.uuid
            && *before != **instance
        {
            instance.serial = before.serial.saturating_add(1);
            instance.modified_ms = given.context.now_ms;
        }
    }
}

/// Advances the serial number of each existing network that the plan changes.
fn stamp_networks(plan: &mut Plan, cluster: &Cluster) {
    for edit in &mut plan.edits {
        if let Edit::NetworkPut { network } = edit
            && let Some(before) = cluster.networks.get(&network.uuid).filter(|before| **before != **network)
        {
            network.serial = Some(before.serial().saturating_add(1));
        }
    }
}

fn hooks<O: Operation>(
    op: &O,
    given: CheckInput<'_>,
    checked: &O::Checked,
    plan: &Plan,
    job: &JobFacts<'_>,
) -> (HookNodes, Env, Env) {
    let (row, cluster, version) = (O::ROW, given.cluster, given.cluster.hooks.version);
    let common = points::operation_env(&row, op.target(), Some(cluster), job);
    if row.prefix_in(version).is_none() {
        return (HookNodes::default(), common, Env::new());
    }
    let hooks = op.hooks(given, checked);
    let env_post = match version {
        HooksVersion::V1 => Env::new(),
        HooksVersion::V2 => hooks.env_post(cluster, common.get("OP_TARGET").unwrap_or_default(), plan),
    };
    let env = common.with(node_facts(row.object, given)).with(hooks.env(cluster));
    let mut nodes = hooks.nodes;
    if !row.runs_in(version, HookPhase::Pre) {
        nodes.pre.clear();
    }
    (nodes, env, env_post)
}

/// What scripts of node operations see of the node's host, in both interface versions.
fn node_facts(object: ObjectKind, given: CheckInput<'_>) -> Env {
    match object {
        ObjectKind::Node => facts_env(given.context.node_facts.as_ref()),
        ObjectKind::Instance
        | ObjectKind::Cluster
        | ObjectKind::Group
        | ObjectKind::Network
        | ObjectKind::SecurityGroup => Env::new(),
    }
}

/// Each node once, and those marked offline left out: in post, by what the edits make of it (hook rules E5, R6). Also
/// returns the nodes that were left out of the post set.
fn node_sets(mut nodes: HookNodes, cluster: &Cluster, plan: &Plan) -> (HookNodes, Vec<NodeName>) {
    let offline_before = |name: &NodeName| cluster.nodes.get(name).is_some_and(|node| node.offline);
    let put = |name: &NodeName| {
        let puts = plan
            .edits
            .iter()
            .filter_map(|edit| if let Edit::NodePut { node } = edit { Some(node) } else { None });
        puts.filter(|node| node.name == *name).map(|node| node.offline).next_back()
    };
    for set in [&mut nodes.pre, &mut nodes.post] {
        set.sort();
        set.dedup();
    }
    nodes.pre.retain(|name| !offline_before(name));
    let offline =
        nodes.post.extract_if(.., |name| put(name).unwrap_or_else(|| offline_before(name))).collect();
    (nodes, offline)
}
