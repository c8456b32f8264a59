//! Planning of the jobs that move instances off a node. They are ordinary jobs, and each is checked again when it
//! starts.

use std::collections::BTreeMap;

use crate::{
    disk_template::Reach,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, DisksReplace, FollowUp, InstanceFailover, InstanceMigrate, Op, Operation, Plan, Refusal,
        lookup, network::allocation, plan_parts,
    },
};

/// Most jobs that one job asks for.
const FOLLOW_UPS_MAX: usize = 1_000;

/// The operator's options for all failovers and migrations of a relocation.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MoveOptions {
    /// Goes on from copies that miss writes.
    pub(crate) ignore_consistency: bool,
    /// The node, which is marked offline, runs nothing any more.
    pub(crate) fenced: bool,
    pub(crate) ignore_cpu_mismatch: bool,
}

/// The jobs collected so far, and the reasons why some instances cannot be moved.
#[derive(Debug, Default)]
pub(crate) struct Relocation {
    jobs: Vec<FollowUp>,
    /// Each cause of refusal, with the instances to which it applies.
    refused: BTreeMap<String, Vec<InstanceName>>,
}

impl Relocation {
    /// The instance goes to its secondary, or to the node with the least memory in use where any will do; the position of the
    /// job that does it.
    pub(crate) fn leave_primary(
        &mut self,
        given: CheckInput<'_>,
        instance: &Instance,
        leave: MoveOptions,
        load: &mut Load,
    ) -> Option<usize> {
        match leave_job(given, instance, leave, load) {
            Ok(op) => {
                self.jobs.push(FollowUp { op, after: None });
                Some(self.jobs.len() - 1)
            }
            Err(why) => {
                self.refuse(instance, why);
                None
            }
        }
    }

    /// The copies go to another node, after an earlier job where one is given.
    pub(crate) fn leave_secondary(
        &mut self,
        given: CheckInput<'_>,
        instance: &Instance,
        node: Result<NodeName, Refusal>,
        after: Option<usize>,
    ) {
        let job = node.and_then(|node| {
            let op = DisksReplace {
                instance: instance.name.clone(),
                new_secondary: Some(node.clone()),
                on_primary: false,
            };
            match after {
                // As things are now; the node is looked at alone where the primary is another one by then.
                None => op.check(given).map(|_| ())?,
                Some(_) => {
                    lookup::node_for_instances(given.cluster, &node)?;
                    allocation::node_for(given.cluster, instance, &node)?;
                }
            }
            Ok(FollowUp { op: Op::DisksReplace(op), after })
        });
        match job {
            Ok(job) => self.jobs.push(job),
            Err(why) => self.refuse(instance, why),
        }
    }

    fn refuse(&mut self, instance: &Instance, why: Refusal) {
        self.refused.entry(why.0).or_default().push(instance.name.clone());
    }

    /// Returns one line for each cause of refusal: `web1, web2: CAUSE`.
    fn causes(&self) -> Vec<String> {
        let line = |(why, instances): (&String, &Vec<InstanceName>)| {
            let names: Vec<&str> = instances.iter().map(InstanceName::as_str).collect();
            format!("{}: {why}", names.join(", "))
        };
        let mut lines: Vec<String> = self.refused.iter().map(line).collect();
        lines.sort();
        lines
    }

    /// All jobs. If something speaks against one of them nothing is begun, unless whoever asks lets those stay that can't
    /// leave.
    pub(crate) fn leaving(
        self,
        node: &NodeName,
        ignore_unmovable: bool,
    ) -> Result<RelocationRequest, Refusal> {
        let causes = self.causes();
        let nothing_leaves = self.jobs.is_empty() && !self.refused.is_empty();
        if nothing_leaves || (!self.refused.is_empty() && !ignore_unmovable) {
            let hint = if nothing_leaves { "" } else { " (--ignore-unmovable moves the others)" };
            return Err(Refusal(match &causes[..] {
                [cause] => format!("not all instances can leave {node}: {cause}{hint}"),
                several => format!("not all instances can leave {node}{hint}:\n  {}", several.join("\n  ")),
            }));
        }
        if self.jobs.len() > FOLLOW_UPS_MAX {
            let jobs = self.jobs.len();
            return Err(Refusal(format!(
                "{jobs} jobs would be needed, but at most {FOLLOW_UPS_MAX} can be submitted at once"
            )));
        }
        let warnings = causes.iter().map(|cause| format!("left on {node}: {cause}")).collect();
        Ok(RelocationRequest { jobs: self.jobs, warnings })
    }
}

/// The jobs to submit, and warnings about the instances that stay.
#[derive(Debug)]
pub struct RelocationRequest {
    jobs: Vec<FollowUp>,
    warnings: Vec<String>,
}

impl RelocationRequest {
    /// A plan of this alone.
    pub(crate) fn plan(&self) -> Plan {
        Plan { follow_ups: self.jobs.clone(), warnings: self.warnings.clone(), ..Plan::new() }
    }
}

/// Chooses a migration for a running guest. An instance that is down or offline, has `always_failover`, or is on an offline
/// node fails over instead, which does not start it unless it is configured to be up.
fn leave_job(
    given: CheckInput<'_>,
    instance: &Instance,
    leave: MoveOptions,
    load: &mut Load,
) -> Result<Op, Refusal> {
    let is_away = lookup::node(given.cluster, &instance.primary)?.offline;
    let template = instance.template.as_str();
    let node = match instance.template.reach() {
        Reach::Secondary => None,
        Reach::AnyNode => Some(load.place(given.cluster, instance, &instance.primary, &instance.primary)?),
        Reach::Primary if is_away => {
            return Err(Refusal(format!(
                "disks are not mirrored (template {template}): run gnt-instance shutdown, then \
                 gnt-instance recreate-disks -n NODE to create new, empty disks on another node"
            )));
        }
        Reach::Primary => {
            return Err(Refusal(format!(
                "disks are not mirrored (template {template}): use gnt-instance move -n NODE"
            )));
        }
    };
    let name = instance.name.clone();
    let MoveOptions { ignore_consistency, fenced, ignore_cpu_mismatch } = leave;
    let migrates = given.cluster.hypervisor.migrates_live() && !given.cluster.be_of(instance).always_failover;
    if instance.up && !is_away && migrates {
        let op = InstanceMigrate { instance: name, node, ignore_cpu_mismatch, allow_failover: false };
        op.check(given)?;
        return Ok(Op::InstanceMigrate(op));
    }
    let op = InstanceFailover { instance: name, node, ignore_consistency, fenced, shutdown_timeout_s: None };
    op.check(given)?;
    Ok(Op::InstanceFailover(op))
}

/// The configured memory of each node's instances, counting secondary instances as if they ran there.
#[derive(Debug)]
pub(crate) struct Load(BTreeMap<NodeName, u64>);

impl Load {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut load: BTreeMap<NodeName, u64> = cluster.nodes.keys().map(|name| (name.clone(), 0)).collect();
        for instance in cluster.instances.values() {
            let memory_mib = cluster.be_of(instance).memory_mib();
            for node in std::iter::once(instance.primary.clone()).chain(instance.secondaries()) {
                *load.entry(node).or_default() += memory_mib;
            }
        }
        Load(load)
    }

    /// The node that gets an instance or its copies: of those of its primary's group that may get some, the one with the
    /// least memory in use; of two equal ones the first by name. It counts from now on.
    pub(crate) fn place(
        &mut self,
        cluster: &Cluster,
        instance: &Instance,
        leaving: &NodeName,
        primary: &NodeName,
    ) -> Result<NodeName, Refusal> {
        let group = lookup::node(cluster, primary)?.group;
        let is_candidate = |name: &NodeName| {
            name != leaving
                && name != primary
                && lookup::node_for_instances(cluster, name).is_ok_and(|node| node.group == group)
        };
        let least =
            self.0.iter().filter(|(name, _)| is_candidate(name)).min_by_key(|(name, load)| (**load, *name));
        let node = least.map(|(name, _)| name.clone()).ok_or_else(|| {
            let (what, hint) = match instance.template.has_copies() {
                true => ("the replicas", "; to remove them instead: gnt-instance remove-mirror"),
                false => ("the instance", ""),
            };
            Refusal(format!(
                "no other node in the group of {primary} can take {what} (it must be online and not drained){hint}"
            ))
        })?;
        *self.0.entry(node.clone()).or_default() += cluster.be_of(instance).memory_mib();
        Ok(node)
    }
}

/// The node on which a mirrored instance runs once it has changed its places.
pub(crate) fn primary_after(instance: &Instance) -> NodeName {
    plan_parts::secondary(instance).unwrap_or_else(|| instance.primary.clone())
}
