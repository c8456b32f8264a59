//! Checks that the nodes have what an operation needs before it becomes a job, so that no guard runs and no disk is
//! created for an operation that cannot succeed. It does not wait for an unresponsive node: the job will report that.

mod comparison;
mod ganeti;
mod import;
mod os;
mod placement;
mod protocol;
mod storage;
mod stray_guest;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use muster_core::{
    disk_template::DiskTemplate,
    edit::Edit,
    facts::NodeFacts,
    hypervisor::HypervisorNeeds,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{InstanceAdd, InstanceMultiAlloc, Op, PlacementInput, RebootKind},
    params::{Accel, HvParams, ParamChange, Params, resolve},
};
use muster_proto::convert::host::node_facts;
use tonic::Status;

use super::explain;
use crate::{
    leader::{backups, cluster_handle::ClusterHandle, host_facts::HostFactsStore, state::LeaderState},
    nodes::CallError,
};

/// The instances of a batch that are checked at once. Each may call every node.
const BATCH_CHECKS_MAX: usize = 20;

/// What an operation needs of a node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Needs {
    node: NodeName,
    /// A guest is to be started.
    starts: bool,
    /// That guest does not start without KVM.
    kvm: bool,
    /// Copies of a running guest's disks are to be served to its primary.
    serves: bool,
}

/// Refuses an operation for which a node lacks something. One that is submitted once more, since its answer was lost, is a job
/// already.
pub(super) async fn check(
    term: &LeaderState,
    op: &mut Op,
    request_id: &str,
) -> Result<PlacementInput, Status> {
    let is_known = || {
        let view = &term.handle.view;
        let present = || view.jobs().iter().any(|view| view.job.submission.request_id == request_id);
        let finished = || view.finished_jobs().iter().any(|job| job.request_id == request_id);
        !request_id.is_empty() && (present() || finished())
    };
    let checked = if let Op::InstanceMultiAlloc(batch) = op {
        check_batch(term, batch).await
    } else {
        check_new(term, op).await
    };
    checked.or_else(|refused| if is_known() { Ok(PlacementInput::default()) } else { Err(refused) })
}

/// Checks each creation of a batch as if it were submitted alone, and records the findings for its job.
async fn check_batch(term: &LeaderState, batch: &mut InstanceMultiAlloc) -> Result<PlacementInput, Status> {
    for adds in batch.instances.chunks(BATCH_CHECKS_MAX) {
        batch.found.extend(try_join_all(adds.iter().map(|add| check_batch_member(term, add))).await?);
    }
    Ok(PlacementInput::default())
}

async fn check_batch_member(term: &LeaderState, add: &InstanceAdd) -> Result<PlacementInput, Status> {
    let checked = match add.source {
        Some(_) => Err(Status::invalid_argument("a batch cannot import instances: use gnt-backup import")),
        None => check_new(term, &mut add.clone().into()).await,
    };
    checked.map_err(|status| Status::new(status.code(), format!("{}: {}", add.name, status.message())))
}

async fn check_new(term: &LeaderState, op: &mut Op) -> Result<PlacementInput, Status> {
    let LeaderState { handle, host_facts, .. } = term;
    handle.check_takes_jobs()?;
    let Some(cluster) = handle.view.cluster() else { return Ok(PlacementInput::default()) };
    if let Op::ClusterInit(_) = op {
        let text = format!("this host is already the master of cluster {}", cluster.name);
        return Err(Status::failed_precondition(text));
    }
    backups::records::prepare(handle, &cluster, op).await;
    comparison::confirm_first(handle, &cluster, op).await?;
    let cluster = handle.cluster()?;
    import::read_source(handle, &cluster, op).await?;
    ganeti::read(handle, &cluster, op).await?;
    comparison::read(handle, op).await?;
    let op = &*op;
    let children = follow_ups(term, &cluster, op);
    // Nodes that are still to be chosen cannot be checked: placement avoids those that would fail here.
    let named = Some(op).filter(|op| op.open_roles(&cluster).is_none());
    let ops: Vec<&Op> = named.into_iter().chain(&children).collect();
    check_silent(handle, &cluster, &ops).await?;
    stray_guest::check(handle, &cluster, op).await?;
    check_disks(handle, &cluster, &ops).await?;
    protocol::check(handle, &cluster, &ops).await?;
    os::check(handle, &cluster, op).await?;
    for needs in ops.iter().flat_map(|op| needs(op, &cluster)).collect::<BTreeSet<_>>() {
        check_host(handle, host_facts, &cluster, &needs).await?;
    }
    storage::check_new_pool(term, &cluster, op).await?;
    storage::refresh_pools(term, &cluster, op).await;
    let adopted_mib = storage::adopted_sizes(term, &cluster, op).await?;
    Ok(PlacementInput { adopted_mib, ..placement::gather(term, &cluster, op).await? })
}

/// Returns the operations of the jobs that this one would create. They are never submitted, so they are checked with it.
fn follow_ups(term: &LeaderState, cluster: &Cluster, op: &Op) -> Vec<Op> {
    // Planning every submission twice would slow down all the others.
    if !matches!(op, Op::NodeEvacuate(_) | Op::NodeMigrate(_)) {
        return Vec::new();
    }
    let jobs = explain::prepared_on(&term.handle, cluster, op, Some(&term.hosts()))
        .map(|prepared| prepared.plan.follow_ups);
    jobs.unwrap_or_default().into_iter().map(|job| job.op).collect()
}

/// Nothing is stopped or made for an operation that can only fail, as a node that it needs is silent. Only those count that are
/// known to be, and still are.
async fn check_silent(handle: &ClusterHandle, cluster: &Cluster, ops: &[&Op]) -> Result<(), Status> {
    let is_silent =
        |name: &NodeName| !cluster.nodes[name].offline && handle.nodes.not_reached(name).is_some();
    if !cluster.nodes.keys().any(is_silent) {
        return Ok(());
    }
    // What is refused is refused by the job, in its own words.
    let prepared: Vec<_> = ops.iter().flat_map(|op| explain::prepared_now(handle, cluster, op)).collect();
    let is_needed = |name: &&NodeName| cluster.nodes.contains_key(*name) && is_silent(name);
    let needed: BTreeSet<&NodeName> =
        prepared.iter().flat_map(|prepared| prepared.plan.needs()).filter(is_needed).collect();
    for name in needed {
        let Ok(client) = handle.nodes.node(name) else { continue };
        match client.hello(false).await {
            Ok(_) => {}
            Err(CallError::NotReached(why)) => {
                return Err(Status::failed_precondition(format!(
                    "{name} is needed for this operation, but is unreachable: {why}; if its host is down: gnt-node \
                     modify --offline yes {name}"
                )));
            }
            Err(CallError::Incompatible(why)) => {
                return Err(Status::failed_precondition(format!(
                    "{name} is needed for this operation, but {why}"
                )));
            }
            Err(CallError::Refused { message, .. }) => {
                let text = format!("{name} is needed for this operation, but rejects this master: {message}");
                return Err(Status::failed_precondition(text));
            }
        }
    }
    Ok(())
}

/// A node that an instance comes to must see its disks where all nodes do. It is asked: what is known may be of before its
/// configuration changed.
async fn check_disks(handle: &ClusterHandle, cluster: &Cluster, ops: &[&Op]) -> Result<(), Status> {
    let arrivals: BTreeMap<_, _> = ops.iter().flat_map(|op| shared_arrivals(handle, cluster, op)).collect();
    for (node, template) in &arrivals {
        let mut live = handle.nodes.refresh_live(std::slice::from_ref(node)).await;
        // One that does not answer is asked by the job.
        let Some(Ok(state)) = live.remove(node) else { continue };
        if !state.disk_templates.iter().any(|kept| kept == template.as_str()) {
            return Err(Status::failed_precondition(format!(
                "{node} cannot store disks of the template {}: in its configuration file, set shared_storage_dir to \
                 the directory that all nodes share, and restart its daemon",
                template.as_str()
            )));
        }
    }
    Ok(())
}

/// Returns the nodes that become the primary of an instance on shared storage, with its template.
fn shared_arrivals(handle: &ClusterHandle, cluster: &Cluster, op: &Op) -> Vec<(NodeName, DiskTemplate)> {
    let template = if let Op::InstanceAdd(add) = op {
        Some(add.template)
    } else {
        let instance = InstanceName::parse(&op.target()).ok().and_then(|name| cluster.instances.get(&name));
        instance.map(|instance| instance.template)
    };
    if !template.is_some_and(DiskTemplate::is_shared) {
        return Vec::new();
    }
    let edits = explain::prepared_now(handle, cluster, op).map(|prepared| prepared.plan.edits);
    let arrival = |edit: Edit| {
        let Edit::InstancePut { instance } = edit else { return None };
        let stays =
            cluster.instances.get(&instance.name).is_some_and(|before| before.primary == instance.primary);
        let uses_dir = instance.shared_volumes().any(|volume| volume.pool.is_built_in());
        (!stays && uses_dir).then_some((instance.primary, DiskTemplate::SharedFile))
    };
    edits.unwrap_or_default().into_iter().filter_map(arrival).collect()
}

fn needs(op: &Op, cluster: &Cluster) -> Vec<Needs> {
    primary_needs(op, cluster).into_iter().chain(secondary_needs(op, cluster)).collect()
}

/// What the node needs that is to get copies of a running guest's disks.
fn secondary_needs(op: &Op, cluster: &Cluster) -> Option<Needs> {
    let is_up = |name: &InstanceName| cluster.instances.get(name).is_some_and(|instance| instance.up);
    let node = if let Op::InstanceAdd(add) = op {
        add.secondary.as_ref().filter(|_| !add.no_start && !add.no_install)
    } else if let Op::InstanceModify(modify) = op {
        modify.secondary.as_ref().filter(|_| is_up(&modify.instance))
    } else if let Op::MirrorAdd(add) = op {
        Some(&add.node).filter(|_| is_up(&add.instance))
    } else if let Op::DisksReplace(replace) = op {
        replace.new_secondary.as_ref().filter(|_| is_up(&replace.instance))
    } else {
        None
    };
    Some(Needs { node: node?.clone(), starts: false, kvm: false, serves: true })
}

/// Returns the needs of a guest with these parameters, after a change for this start or instance.
fn start_needs(node: &NodeName, mut hv: HvParams, change: &ParamChange<HvParams>) -> Needs {
    change.iter().for_each(|(name, value)| hv.set(name, value));
    Needs { node: node.clone(), starts: true, kvm: hv.accelerator() == Accel::Kvm, serves: false }
}

/// Returns the hypervisor parameters that a new instance inherits.
fn inherited(cluster: &Cluster, add: &InstanceAdd) -> HvParams {
    let oses =
        add.os.iter().flat_map(|os| [os.base(), os.clone()]).filter_map(|os| cluster.defaults.os.get(&os));
    resolve(&Vec::from_iter(std::iter::once(&cluster.defaults.hv).chain(oses.map(|os| &os.hv))))
}

fn primary_needs(op: &Op, cluster: &Cluster) -> Option<Needs> {
    let instance = |name: &InstanceName| cluster.instances.get(name);
    let starts =
        |it: &Instance, node: &NodeName| Some(start_needs(node, cluster.hv_of(it), &ParamChange::default()));
    if let Op::InstanceAdd(add) = op {
        let primary = add.primary.as_ref().filter(|_| !add.no_start && !add.no_install)?;
        Some(start_needs(primary, inherited(cluster, add), &add.hv))
    } else if let Op::InstanceStart(start) = op {
        instance(&start.instance).map(|it| start_needs(&it.primary, cluster.hv_of(it), &start.hv))
    } else if let Op::InstanceReboot(reboot) = op {
        let gets_new_guest =
            |it: &&Instance| reboot.kind == RebootKind::Full || (cluster.ganeti_compat && !it.up);
        instance(&reboot.instance).filter(gets_new_guest).and_then(|it| starts(it, &it.primary))
    } else if let Op::InstanceMove(relocate) = op {
        starts(instance(&relocate.instance).filter(|moved| moved.up)?, relocate.node.as_ref()?)
    } else if let Op::InstanceFailover(failover) = op {
        instance(&failover.instance).and_then(|it| starts(it, &other_node(it, failover.node.as_ref())?))
    } else if let Op::InstanceMigrate(migrate) = op {
        instance(&migrate.instance).and_then(|it| starts(it, &other_node(it, migrate.node.as_ref())?))
    } else {
        None
    }
}

/// Where an instance that is up runs once it has changed its places.
fn other_node(instance: &Instance, named: Option<&NodeName>) -> Option<NodeName> {
    named.cloned().or_else(|| instance.secondaries().into_iter().next()).filter(|_| instance.up)
}

/// What a host lacks of what is needed of it: one that starts a guest serves no copies, and the other way round.
fn lacks(needs: &Needs, cluster: &Cluster, facts: &NodeFacts) -> Option<String> {
    let is_needed = |program: &&String| match program.starts_with("qemu-system") {
        true => needs.starts,
        false => needs.serves,
    };
    let missing_programs: Vec<String> = facts.missing_programs.iter().filter(is_needed).cloned().collect();
    if missing_programs.is_empty() && !needs.starts {
        return None;
    }
    let accel = if needs.kvm { Accel::Kvm } else { Accel::Auto };
    NodeFacts { missing_programs, ..facts.clone() }
        .lacks(&HypervisorNeeds { kind: cluster.hypervisor, accel })
}

/// What is known of the host may be of before QEMU was installed: it is asked again before anything is refused.
async fn check_host(
    handle: &ClusterHandle,
    host_facts: &HostFactsStore,
    cluster: &Cluster,
    needs: &Needs,
) -> Result<(), Status> {
    let node = &needs.node;
    let lacks = |facts: &NodeFacts| lacks(needs, cluster, facts);
    if host_facts.get(node).and_then(|kept| lacks(&kept.facts)).is_none() {
        return Ok(());
    }
    let mut live = handle.nodes.refresh_live(std::slice::from_ref(node)).await;
    let Some(Ok(state)) = live.remove(node) else { return Ok(()) };
    match state.host.clone().map(node_facts).as_ref().and_then(lacks) {
        Some(lacking) => {
            Err(Status::failed_precondition(format!("{node} cannot run instances: it lacks {lacking}")))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_that_start_guests_or_serve_replicas_need_a_capable_node() {
        let found: Vec<(&str, Needs)> = examples_of_all()
            .iter()
            .flat_map(|(cluster, op)| {
                needs(op, cluster).into_iter().map(move |needs| (op.row().op_id, needs))
            })
            .collect();
        let some = |op_id: &str, is_wanted: &dyn Fn(&Needs) -> bool| {
            assert!(
                found.iter().any(|(known, needs)| *known == op_id && is_wanted(needs)),
                "{op_id}: {found:?}"
            );
        };
        for op_id in ["OP_INSTANCE_ADD", "OP_INSTANCE_START", "OP_INSTANCE_MOVE", "OP_INSTANCE_REBOOT"] {
            some(op_id, &|needs| needs.starts);
        }
        some("OP_INSTANCE_FAILOVER", &|needs| needs.starts && needs.node.as_str() == "node3");
        for op_id in ["OP_INSTANCE_ADD", "OP_INSTANCE_ADD_MDDRBD", "OP_INSTANCE_REPLACE_DISKS"] {
            some(op_id, &|needs| needs.serves);
        }
    }

    #[test]
    fn what_serves_copies_is_missed_only_where_copies_are_to_be_served() {
        let mut cluster = muster_core::ops::examples::cluster();
        cluster.hypervisor = muster_core::hypervisor::HypervisorKind::Qemu;
        let node = cluster.master.clone();
        let found = |missing: &str, starts, serves| {
            let facts = NodeFacts { missing_programs: vec![missing.to_owned()], ..NodeFacts::default() };
            lacks(&Needs { node: node.clone(), starts, kvm: false, serves }, &cluster, &facts)
        };
        assert!(found("qemu-storage-daemon", false, true).unwrap().starts_with("qemu-storage-daemon ("));
        assert_eq!(found("qemu-storage-daemon", true, false), None);
        assert!(found("qemu-system-x86_64", true, false).is_some());
        assert_eq!(found("qemu-system-x86_64", false, true), None);
    }

    #[test]
    fn kvm_is_needed_by_the_parameters_of_the_start() {
        let mut cluster = muster_core::ops::examples::cluster();
        cluster.defaults.hv = muster_core::params::Overrides::from_pairs([("accel", "kvm")]).unwrap();
        let needs_kvm = |list| {
            let start = muster_core::ops::InstanceStart::new(InstanceName::parse("web1").unwrap());
            let start = muster_core::ops::InstanceStart { hv: ParamChange::parse(list).unwrap(), ..start };
            primary_needs(&start.into(), &cluster).unwrap().kvm
        };
        assert_eq!(["", "accel=tcg", "kvm_flag=disabled"].map(needs_kvm), [true, false, false]);
    }

    fn examples_of_all() -> Vec<(Cluster, Op)> {
        muster_core::ops::all_examples().into_iter().map(|(cluster, _, op)| (cluster, op)).collect()
    }
}
