//! `gnt-hooks explain`: the hook scripts that an operation would run now. The operation is checked against the current
//! configuration and planned with the engine's own functions, and each node reports the contents of its directory. It
//! creates no job, takes no lock and changes nothing.

use std::collections::BTreeMap;

use muster_core::{
    access::Need,
    certificates::ClientRole,
    engine::preview_file,
    explain::{ExplainRequest, Explanation, explain as explained},
    hooks::{Env, HookPhase, HookPolicy, OPERATION_VARIABLE, OwnLimits, SCRIPT_PATH, VARIABLE_PREFIX},
    model::Cluster,
    names::NodeName,
    ops::{AFTER_VARIABLES, Authorized, GLOBAL_PREFIX, Op, Refusal, cluster_for, is_master_only},
};
use muster_host::wall_clock_ms;
use muster_proto::{
    convert::{
        effects::effect_details,
        fields,
        hooks::version_to_wire,
        operation::{Submit, submit},
    },
    transport::unmet,
    v1,
};
use tonic::Status;

use super::{
    access::{ClientRequest, authenticate::suppose, denied},
    query::node_hooks,
};
use crate::leader::{cluster_handle::ClusterHandle, jobs::admission::repair, master::Master};

/// Stands for what only the job knows, when it is done.
const AFTER_PLACEHOLDER: &str = "<known after the operation>";
/// Stands for the path of a file that exists only during a run.
const FILE_PLACEHOLDER: &str = "<a temporary file>";

/// Answers from the present configuration, and asks each node of the operation's sets once, side by side.
pub(super) async fn explain(
    master: &Master,
    call: &ClientRequest,
    request: v1::ExplainRequest,
) -> Result<v1::ExplainResponse, Status> {
    let handle = &master.term.handle;
    let new_master = request.new_master.map(|name| fields::node("new_master", &name)).transpose()?;
    let local = new_master.clone().unwrap_or_else(|| call.host(&master.config.name));
    let (operation, reason, dry_run) = (request.operation, request.reason, request.dry_run);
    // Read as a submission is, so that what would be refused there is refused here in the same words.
    let submission = v1::SubmitRequest { operation, reason, dry_run, ..v1::SubmitRequest::default() };
    let Submit { mut op, reason, dry_run, .. } = submit(submission, &local)?;
    let committed = handle.view.cluster();
    let Authorized { mut caller, confined_to } =
        submitter(call, request.as_caller, committed.as_deref(), &mut op)?;
    if new_master.is_some() && !matches!(op, Op::MasterFailover(_)) {
        return Err(Status::invalid_argument("only a master failover has a new master"));
    }
    // The command would run there.
    caller.address = new_master.map_or(caller.address, Into::into);
    let row = op.row();
    let mut answer = v1::ExplainResponse {
        op_id: row.op_id.to_owned(),
        target: op.target(),
        path: SCRIPT_PATH.to_owned(),
        ..v1::ExplainResponse::default()
    };
    let new_cluster = master.new_cluster(&op).await?;
    let version = committed.as_deref().or(new_cluster.as_deref()).map(|cluster| cluster.hooks.version);
    let version = version.unwrap_or_default();
    answer.hooks_version = version_to_wire(version);
    let prefix = row.prefix_in(version);
    let pending = master.term.pending(&op);
    let node_facts = master.term.facts_for(&op);
    let undone = handle.view.queue_rules().undone;
    let repair = repair(handle, &op);
    let question = ExplainRequest {
        op: &op,
        cluster: committed.as_deref(),
        new_cluster: new_cluster.as_deref(),
        pending: pending.as_ref(),
        node_facts: node_facts.as_ref(),
        local: &local,
        undone: &undone,
        repair: repair.as_ref(),
        hosts: Some(&master.term.hosts()),
        user: &caller.job_user(),
        caller: Some(&caller),
        is_confined: confined_to.is_some(),
        reason: &reason,
        dry_run,
        now_ms: wall_clock_ms(),
    };
    let cluster = cluster_for(question.cluster, question.new_cluster).map_err(refused)?;
    candidate_only(&op, cluster).map_err(refused)?;
    let found = explained(question).map_err(refused)?;
    let listings = listings(handle, cluster, &found, &local).await;
    (answer.prefix, answer.effects) = (prefix.map(str::to_owned), found.prepared.effects.lines.clone());
    let details = effect_details(&preview_file(&op, cluster, &found.prepared.plan), &call.audience());
    answer.effect_details = details.list;
    answer.effects_omitted = details.omitted;
    answer.placeholders = found.placeholders.iter().map(|name| format!("{VARIABLE_PREFIX}{name}")).collect();
    let phases = [HookPhase::Pre, HookPhase::Post].into_iter().filter(|phase| row.runs_in(version, *phase));
    let phases = phases.filter_map(|phase| Some(explained_phase(phase, prefix?, &found, &listings)));
    answer.phases = phases.collect();
    if let Some(own) = listings.get(&local) {
        add_global(&mut answer.phases, own, &found);
    }
    Ok(answer)
}

/// Returns for whom it is explained, and completes its names. Only a supposed caller needs the right to submit it.
fn submitter(
    call: &ClientRequest,
    supposed: Option<v1::Caller>,
    cluster: Option<&Cluster>,
    op: &mut Op,
) -> Result<Authorized, Status> {
    let Some(supposed) = supposed else {
        cluster.into_iter().for_each(|cluster| op.write_out_names(cluster));
        return Ok(Authorized { caller: call.who.caller.clone(), confined_to: None });
    };
    call.who.require(Need::Cluster(ClientRole::Admin), "explaining for another caller").map_err(denied)?;
    let who = suppose(cluster.ok_or_else(muster_proto::transport::no_cluster)?, supposed)?;
    op.authorize(cluster, &who)
        .map_err(|why| Status::failed_precondition(format!("refused before any hook: {why}")))
}

fn refused(why: Refusal) -> Status {
    unmet(why.reworded(format!("refused: {why}")))
}

/// The old master gives the office to a candidate alone, whatever the operation's own check says.
fn candidate_only(op: &Op, cluster: &Cluster) -> Result<(), Refusal> {
    let Op::MasterFailover(failover) = op else { return Ok(()) };
    let name = &failover.new_master;
    match cluster.nodes.get(name) {
        Some(node) if !node.master_candidate && *name != cluster.master => {
            Err(Refusal::wrong_state(format!(
                "node {name} is not a master candidate; to make it one, an admin can run: gnt-node modify --master-candidate yes {name}"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// What each node of both sets says of its hooks, and the master's own, which has the global ones.
async fn listings(
    handle: &ClusterHandle,
    cluster: &Cluster,
    found: &Explanation,
    local: &NodeName,
) -> BTreeMap<NodeName, v1::NodeHooks> {
    let nodes = &found.prepared.nodes;
    let mut names: Vec<&NodeName> = nodes.pre.iter().chain(&nodes.post).chain([local]).collect();
    names.sort();
    names.dedup();
    let asked = names.into_iter().map(|name| async move {
        let hooks = match cluster.nodes.get(name) {
            Some(node) => node_hooks(handle, node).await,
            None => v1::NodeHooks {
                node: name.to_string(),
                not_reached: Some("it is not in the cluster yet, so it cannot be queried".to_owned()),
                ..v1::NodeHooks::default()
            },
        };
        (name.clone(), hooks)
    });
    futures::future::join_all(asked).await.into_iter().collect()
}

/// Adds the global directories and those of the effects, if they have entries. The global ones also say that nobody knows.
fn add_global(phases: &mut Vec<v1::ExplainedPhase>, own: &v1::NodeHooks, found: &Explanation) {
    let explained = |phase: HookPhase, prefix: &str| {
        let directory = phase.directory(prefix);
        let mut env = env_of(phase, found, phase == HookPhase::Post).set("HOOKS_PATH", prefix);
        if phase == HookPhase::Post {
            // It runs however the job ended; of a failed one it is told the error too.
            env = env.set("POST_STATUS", AFTER_PLACEHOLDER);
        }
        let node = explained_node(own, &directory, &env);
        let is_unknown = prefix == GLOBAL_PREFIX && node.not_reached.is_some();
        let is_shown =
            is_unknown || node.failure.is_some() || !node.scripts.is_empty() || !node.skipped.is_empty();
        is_shown.then(|| v1::ExplainedPhase {
            phase: v1::HookPhase::from(phase).into(),
            directory,
            nodes: vec![node],
        })
    };
    let effects = &found.prepared.effects;
    phases.splice(0..0, effects.master_prefixes().filter_map(|prefix| explained(HookPhase::Pre, prefix)));
    let after = effects.kinds.iter().map(|kind| kind.prefix()).chain([GLOBAL_PREFIX]);
    phases.extend(after.filter_map(|prefix| explained(HookPhase::Post, prefix)));
}

/// A phase's environment; what only the job knows when it is done has a placeholder.
fn env_of(phase: HookPhase, found: &Explanation, tells_of_job: bool) -> Env {
    let mut env = found.prepared.env_in(phase).set(OPERATION_VARIABLE, FILE_PLACEHOLDER);
    if tells_of_job {
        for (name, ..) in AFTER_VARIABLES.iter().filter(|(.., with_success)| *with_success) {
            env = env.set(name, AFTER_PLACEHOLDER);
        }
    }
    env
}

fn explained_phase(
    phase: HookPhase,
    prefix: &str,
    found: &Explanation,
    listings: &BTreeMap<NodeName, v1::NodeHooks>,
) -> v1::ExplainedPhase {
    let prepared = &found.prepared;
    let set = match phase {
        HookPhase::Pre | HookPhase::Failed => &prepared.nodes.pre,
        HookPhase::Post => &prepared.nodes.post,
    };
    let directory = phase.directory(prefix);
    let env = env_of(phase, found, prepared.policy.version.tells_of_job(phase));
    let nodes = set.iter().filter_map(|name| listings.get(name));
    let nodes = nodes.map(|hooks| explained_node(hooks, &directory, &env)).collect();
    v1::ExplainedPhase { phase: v1::HookPhase::from(phase).into(), directory, nodes }
}

fn explained_node(hooks: &v1::NodeHooks, directory: &str, env: &Env) -> v1::ExplainedNode {
    let listed = hooks.hooks.clone().unwrap_or_default();
    let mut found =
        listed.directories.into_iter().find(|listed| listed.name == directory).unwrap_or_default();
    if !is_master_only(directory) {
        found.scripts.retain(|script| !script.copy.as_ref().is_some_and(|copy| copy.is_standby));
    }
    v1::ExplainedNode {
        node: hooks.node.clone(),
        not_reached: hooks.not_reached.clone(),
        hooks_dir: listed.hooks_dir,
        scripts: found.scripts.into_iter().map(explained_script).collect(),
        skipped: found.skipped,
        failure: listed.failure.or(found.failure),
        r#unsafe: found.r#unsafe,
        env: variables(&env.clone().on_node(&hooks.node, listed.data_dir.as_deref())),
    }
}

/// A node's listing with the limits that hold in the cluster: a node knows only what its scripts set themselves (X8).
pub(super) fn with_limits(mut listed: v1::ListHooksResponse, policy: &HookPolicy) -> v1::ListHooksResponse {
    for directory in &mut listed.directories {
        let bounds = policy.limit_bounds(&directory.name);
        for script in &mut directory.scripts {
            let own = script.own_limits.unwrap_or_default();
            let own = OwnLimits { warn_ms: own.warn_timeout_ms, kill_ms: own.kill_timeout_ms };
            (script.warn_timeout_ms, script.kill_timeout_ms) = bounds.applied(own);
        }
    }
    listed
}

fn explained_script(script: v1::HookScript) -> v1::ExplainedScript {
    let env = variables(&Env::new().for_script(script.kill_timeout_ms));
    v1::ExplainedScript { script: Some(script), env }
}

fn variables(env: &Env) -> Vec<v1::EnvVariable> {
    let variable = |(name, value): (&str, &str)| v1::EnvVariable {
        name: format!("{VARIABLE_PREFIX}{name}"),
        value: value.to_owned(),
    };
    env.iter().map(variable).collect()
}

#[cfg(test)]
mod tests {
    use muster_core::hooks::DirectoryPolicy;

    use super::*;

    #[test]
    fn x8_a_limit_is_the_scripts_own_else_the_directorys_else_the_clusters() {
        let own = DirectoryPolicy { kill_ms: Some(5_000), ..DirectoryPolicy::default() };
        let policy = HookPolicy {
            timeout_max_ms: 60_000,
            warn_ms: 1_000,
            directories: [("node-add-pre.d".to_owned(), own)].into(),
            ..HookPolicy::default()
        };
        let script = |kill_timeout_ms| v1::HookScript {
            kill_timeout_ms: 300_000,
            warn_timeout_ms: 30_000,
            own_limits: Some(v1::OwnLimits { kill_timeout_ms, warn_timeout_ms: None }),
            ..v1::HookScript::default()
        };
        let directory = |name: &str, scripts| v1::HookDirectory {
            name: name.to_owned(),
            scripts,
            ..v1::HookDirectory::default()
        };
        let scripts = vec![script(None), script(Some(20_000)), script(Some(120_000))];
        let directories =
            vec![directory("node-add-pre.d", scripts.clone()), directory("node-add-post.d", scripts)];
        let listed = v1::ListHooksResponse { directories, ..v1::ListHooksResponse::default() };
        let listed = with_limits(listed, &policy);
        let limits = |at: usize| -> Vec<(u64, u64)> {
            let scripts = listed.directories[at].scripts.iter();
            scripts.map(|script| (script.warn_timeout_ms, script.kill_timeout_ms)).collect()
        };
        assert_eq!(limits(0), [(1_000, 5_000), (1_000, 20_000), (1_000, 60_000)]);
        assert_eq!(limits(1), [(1_000, 60_000), (1_000, 20_000), (1_000, 60_000)]);
        let explained = explained_script(listed.directories[0].scripts[0].clone());
        assert_eq!(explained.env, variables(&Env::new().set("HOOK_KILL_TIMEOUT_S", "5")));
    }

    #[test]
    fn a_node_that_says_nothing_is_shown_with_what_is_known() {
        let hooks = v1::NodeHooks {
            node: "node4".to_owned(),
            not_reached: Some("connection refused".to_owned()),
            ..v1::NodeHooks::default()
        };
        let env = Env::new().set("MASTER", "node1");
        let node = explained_node(&hooks, "node-add-post.d", &env);
        assert_eq!(node.not_reached.as_deref(), Some("connection refused"));
        let names: Vec<&str> = node.env.iter().map(|variable| variable.name.as_str()).collect();
        assert_eq!(names, ["GANETI_HOST_NAME", "GANETI_HOST_TYPE", "GANETI_MASTER"]);
    }
}
