//! What operations share: preparation, look-ups, the variables of instance operations.

use super::{
    CheckInput, HookNodes, ObjectKind, Operation, Plan, Prepared, ROWS, Refusal, groups, hooks::points,
    point_directories,
};
use crate::{
    calls::Guest,
    edit::Edit,
    facts::facts_env,
    hooks::{Env, HookPhase, HooksVersion},
    hypervisor::{HypervisorParams, NicMode},
    model::{Cluster, Instance, Node},
    names::{self, DiskName, InstanceName, NodeName},
    networks::LinkMode,
};

/// What of the job scripts see.
#[derive(Debug, Clone, Copy)]
pub struct JobFacts<'a> {
    /// `GANETI_JOB_ID`.
    pub id: u64,
    /// `GANETI_JOB_USER`.
    pub user: &'a str,
    /// `GANETI_JOB_REASON`.
    pub reason: &'a str,
    /// `GANETI_DRY_RUN`.
    pub dry_run: bool,
}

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
        (Some(cluster), Some(_)) => {
            Err(Refusal(format!("this host is the master of cluster {} already", cluster.name)))
        }
        (None, None) => Err(Refusal("there is no cluster here: run `gnt-cluster init`".to_owned())),
    }
}

/// Check, node sets, environment and plan of one operation (hook rules E4, E5, R6).
pub(super) fn prepare<O: Operation>(
    op: &O,
    given: CheckInput<'_>,
    job: &JobFacts<'_>,
) -> Result<Prepared, Refusal> {
    let checked = op.check(given)?;
    let prepared = prepare_checked(op, given, &checked, job);
    // As post scripts get them: all together.
    prepared.env.clone().with(prepared.env_post.clone()).validate()?;
    Ok(prepared)
}

pub(super) fn prepare_checked<O: Operation>(
    op: &O,
    given: CheckInput<'_>,
    checked: &O::Checked,
    job: &JobFacts<'_>,
) -> Prepared {
    let plan = op.plan(given, checked);
    let (nodes, env, env_post) = hooks(op, given, checked, &plan, job);
    let nodes = node_sets(nodes, given.cluster, &plan);
    let master_post = plan
        .edits
        .iter()
        .find_map(|edit| if let Edit::MasterSet { node } = edit { Some(node.clone()) } else { None });
    Prepared {
        policy: given.cluster.hooks.clone(),
        hook_prefix: O::ROW.prefix_in(given.cluster.hooks.version).map(str::to_owned),
        env,
        env_post,
        master_post: master_post.unwrap_or_else(|| given.cluster.master.clone()),
        nodes,
        plan,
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
        ObjectKind::Instance | ObjectKind::Cluster | ObjectKind::Group | ObjectKind::Network => Env::new(),
    }
}

/// Each node once, and those marked offline left out: in post, by what the edits make of it (hook rules E5, R6).
fn node_sets(mut nodes: HookNodes, cluster: &Cluster, plan: &Plan) -> HookNodes {
    let offline_before = |name: &NodeName| cluster.nodes.get(name).is_some_and(|node| node.offline);
    let put = |name: &NodeName| {
        let puts = plan
            .edits
            .iter()
            .filter_map(|edit| if let Edit::NodePut { node } = edit { Some(node) } else { None });
        puts.filter(|node| node.name == *name).map(|node| node.offline).next_back()
    };
    nodes.pre.retain(|name| !offline_before(name));
    nodes.post.retain(|name| !put(name).unwrap_or_else(|| offline_before(name)));
    for set in [&mut nodes.pre, &mut nodes.post] {
        set.sort();
        set.dedup();
    }
    nodes
}

/// Refuses an unknown name, with what may have been meant.
pub(super) fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Refusal {
    Refusal(names::unknown(what, name, known))
}

/// A node by its name, or a refusal with the nearest known name.
pub(super) fn node<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let known = || cluster.nodes.keys().map(NodeName::as_str);
    cluster.nodes.get(name).ok_or_else(|| unknown("node", name.as_str(), known()))
}

/// A node that can be asked: known and not offline.
pub(super) fn node_online<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node(cluster, name)?;
    if found.offline {
        return Err(Refusal(format!("node {name} is marked offline")));
    }
    Ok(found)
}

/// A node that can hold disks, guests and exports: online, and not one that runs hooks only.
pub(super) fn node_with_disks<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_online(cluster, name)?;
    if found.hooks_only {
        return Err(Refusal(format!("node {name} runs hooks only: it holds no instances, disks or exports")));
    }
    Ok(found)
}

/// A node that may get instances which have a place there already: online, and not drained.
pub(super) fn node_not_drained<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_with_disks(cluster, name)?;
    if found.drained {
        return Err(Refusal(format!("node {name} is drained: it gets no new instances")));
    }
    Ok(found)
}

/// A node that may get new instances: online, not drained, and its group not unallocable.
pub(super) fn node_for_instances<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_not_drained(cluster, name)?;
    groups::allocatable(cluster, found)?;
    Ok(found)
}

/// An instance by its name, or a refusal with the nearest known name.
pub(super) fn instance<'a>(cluster: &'a Cluster, name: &InstanceName) -> Result<&'a Instance, Refusal> {
    let known = || cluster.instances.keys().map(InstanceName::as_str);
    cluster.instances.get(name).ok_or_else(|| unknown("instance", name.as_str(), known()))
}

/// The master node, the primary and the secondaries of an instance, in this order.
pub(super) fn master_primary_secondaries(cluster: &Cluster, instance: &Instance) -> Vec<NodeName> {
    let mut nodes = vec![cluster.master.clone(), instance.primary.clone()];
    nodes.extend(instance.secondaries());
    nodes
}

/// The variables that every instance operation has (`docs/hooks/rules.md`, below the table of operations).
pub(super) fn instance_env(instance: &Instance) -> Env {
    Env::new()
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_PRIMARY", instance.primary.as_str())
        .list("INSTANCE_SECONDARIES", &instance.secondaries())
        .set("INSTANCE_DISK_TYPE", instance.template.as_str())
        .set("INSTANCE_DISK_SIZE", instance.disk_size_mib(DiskName::Sda).to_string())
        .set("INSTANCE_OS", instance.os.as_str())
}

/// The cluster's parameters; where guests have bridges, an instance of a network has that network's there.
fn parameters(cluster: &Cluster, instance: &Instance) -> HypervisorParams {
    let mut parameters = cluster.hypervisor.clone();
    if let (NicMode::Bridge(bridge), Some(connection)) =
        (&mut parameters.nic, cluster.connection_of(instance))
    {
        match connection.mode {
            LinkMode::Bridged => bridge.clone_from(&connection.link),
            // The site's scripts see to its routes.
            LinkMode::Routed => {}
        }
    }
    parameters
}

/// An instance as its hypervisor sees it.
pub(super) fn guest(cluster: &Cluster, instance: &Instance) -> Guest {
    Guest {
        uuid: instance.uuid,
        name: instance.name.clone(),
        memory_mib: instance.memory_mib,
        vcpus: instance.vcpus,
        disks: instance.disks.iter().map(|disk| (disk.name, disk.uuid, disk.size_mib)).collect(),
        ip: instance.ip,
        mac: instance.mac.clone(),
        os: instance.os.clone(),
        hypervisor: parameters(cluster, instance),
        generation: instance.generation,
    }
}

/// The names of all hook directories that an operation uses in a version of the interface.
pub fn used_directories(version: HooksVersion) -> impl Iterator<Item = String> {
    ROWS.iter().flat_map(move |row| {
        let phases =
            [HookPhase::Pre, HookPhase::Post].into_iter().filter(move |phase| row.runs_in(version, *phase));
        let prefix = row.prefix_in(version).into_iter();
        prefix.flat_map(move |prefix| phases.clone().map(move |phase| phase.directory(prefix)))
    })
}

/// The names of all directories that run anything in a version: those of operations, of operations that failed, the
/// global ones and those of events.
pub fn hook_directories(version: HooksVersion) -> impl Iterator<Item = String> {
    let prefixes = ROWS.iter().filter_map(move |row| row.prefix_in(version));
    let failed = prefixes.map(|prefix| HookPhase::Failed.directory(prefix));
    used_directories(version).chain(failed).chain(point_directories(version))
}
