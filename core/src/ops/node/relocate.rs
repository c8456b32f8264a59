//! Planning of the jobs that move instances off a node. They are ordinary jobs, and each is checked again when it
//! starts.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::{
    disk_template::Reach,
    model::Instance,
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, DisksReplace, FollowUp, InstanceFailover, InstanceMigrate, InstanceMove, Op, Operation,
        PlacementOptions, Plan, Refusal,
        common::{allocation, lookup, placing, plan_parts},
    },
    placement::{Candidates, Guest, Model, Nodes, Request, Severity},
};

/// The operator's options for all jobs of a relocation.
#[derive(Debug, Clone, Default)]
pub(crate) struct MoveOptions {
    /// Goes on from copies that miss writes.
    pub(crate) ignore_consistency: bool,
    /// The node, which is marked offline, runs nothing any more.
    pub(crate) fenced: bool,
    pub(crate) ignore_cpu_mismatch: bool,
    /// Also moves instances with unmirrored local disks.
    pub(crate) copy_disks: bool,
    pub(crate) placement: PlacementOptions,
}

/// The jobs collected so far, and the reasons why some instances cannot be moved.
#[derive(Debug)]
pub(crate) struct Relocation<'a> {
    given: CheckInput<'a>,
    /// The node that the instances leave.
    node: &'a NodeName,
    options: MoveOptions,
    /// The cluster after the jobs so far.
    model: Model,
    jobs: Vec<FollowUp>,
    /// Each cause of refusal, with the instances to which it applies.
    refused: BTreeMap<String, Vec<InstanceName>>,
    warnings: Vec<String>,
}

impl<'a> Relocation<'a> {
    /// Starts a plan. Emptying a node is what the N+1 reserve is for, so its jobs may break soft rules.
    pub(crate) fn new(given: CheckInput<'a>, node: &'a NodeName, mut options: MoveOptions) -> Self {
        (options.placement.ignore_soft_errors, options.placement.best_effort) = (true, true);
        let model = Model::of(given.cluster, &given.hosts.cloned().unwrap_or_default());
        Relocation {
            given,
            node,
            options,
            model,
            jobs: Vec::new(),
            refused: BTreeMap::new(),
            warnings: Vec::new(),
        }
    }

    /// Lists the node's primary instances, largest first, because those are the hardest to place.
    pub(crate) fn primaries(&self) -> Vec<&'a Instance> {
        let mut instances: Vec<&Instance> = self.given.cluster.primaries_on(self.node).collect();
        instances.sort_by_cached_key(|instance| Reverse(self.given.cluster.be_of(instance).memory_mib()));
        instances
    }

    /// Sends an instance to its secondary, or to the best node if any will do. Returns the position of that job.
    pub(crate) fn leave_primary(&mut self, instance: &Instance) -> Option<usize> {
        let op = self.primary_job(instance).map_err(|why| self.refuse(instance, why)).ok()?;
        self.jobs.push(FollowUp::new(op));
        Some(self.jobs.len() - 1)
    }

    /// Sends an instance's replicas to the named node or the best one. `after` is the job that makes the node its secondary.
    pub(crate) fn leave_secondary(
        &mut self,
        instance: &Instance,
        named: Option<&NodeName>,
        after: Option<usize>,
    ) {
        match self.secondary_job(instance, named, after.is_some()) {
            Ok(op) => self.jobs.push(FollowUp { after, ..FollowUp::new(op) }),
            Err(why) => self.refuse(instance, why),
        }
    }

    /// Chooses a migration for a running guest. An instance that is down or offline, has `always_failover`, or is on an
    /// offline node fails over instead, which does not start it unless it is configured to be up.
    fn primary_job(&mut self, instance: &Instance) -> Result<Op, Refusal> {
        let cluster = self.given.cluster;
        let is_away = lookup::node(cluster, &instance.primary)?.offline;
        let migrates = cluster.hypervisor.migrates_live() && !cluster.be_of(instance).always_failover;
        let is_running = instance.up && !is_away;
        let has_devices = cluster.hv_of(instance).passes_devices();
        if is_running && migrates && has_devices {
            return Err(Refusal::wrong_state(
                "a guest with a passed PCI device cannot be migrated: shut it down, or set always_failover=true to have it \
                 restarted on another node"
                    .to_owned(),
            ));
        }
        let is_live = is_running && migrates;
        let template = instance.template.as_str();
        let node = match instance.template.reach() {
            Reach::Secondary => None,
            Reach::AnyNode => Some(self.choose(instance, None, is_live)?),
            Reach::Primary if is_away => {
                return Err(Refusal::wrong_state(format!(
                    "disks are not mirrored (template {template}): run gnt-instance shutdown, then \
                     gnt-instance recreate-disks -n NODE to create new, empty disks on another node"
                )));
            }
            Reach::Primary if self.options.copy_disks => Some(self.choose(instance, None, is_live)?),
            Reach::Primary => {
                return Err(Refusal::wrong_state(format!(
                    "disks are not mirrored (template {template}): use gnt-instance move -n NODE, or --copy-disks"
                )));
            }
        };
        let name = instance.name.clone();
        let MoveOptions { ignore_consistency, fenced, ignore_cpu_mismatch, .. } = self.options;
        let placement = self.job_options(node.is_some());
        let copy_disks = instance.template.reach() == Reach::Primary;
        let op: Op = if is_live {
            InstanceMigrate { node, ignore_cpu_mismatch, copy_disks, placement, ..InstanceMigrate::new(name) }
                .into()
        } else if copy_disks {
            InstanceMove { instance: name, node, pool: None, shutdown_timeout_s: None, placement }.into()
        } else {
            InstanceFailover { node, ignore_consistency, fenced, placement, ..InstanceFailover::new(name) }
                .into()
        };
        let after = op.claim(self.given)?.expect("a move commits its instance");
        self.book(instance, &Nodes::of(&after), is_live)?;
        if is_running && has_devices {
            let (name, node) = (&instance.name, &after.primary);
            self.warnings
                .push(format!("{name} has a passed PCI device, so it is shut down and started on {node}"));
        }
        Ok(op)
    }

    fn secondary_job(
        &mut self,
        instance: &Instance,
        named: Option<&NodeName>,
        has_swapped: bool,
    ) -> Result<Op, Refusal> {
        let cluster = self.given.cluster;
        let primary = plan_parts::secondary(instance)
            .filter(|_| has_swapped)
            .unwrap_or_else(|| instance.primary.clone());
        let node = match named {
            Some(node) if *node == primary => {
                return Err(Refusal::invalid(format!(
                    "node {node} is or will be the primary node: the replicas must be on another node"
                )));
            }
            Some(node) => node.clone(),
            None => self.choose(instance, Some(&primary), false)?,
        };
        let placement = self.job_options(named.is_none());
        let op = DisksReplace {
            instance: instance.name.clone(),
            new_secondary: Some(node.clone()),
            on_primary: false,
            auto: false,
            placement,
        };
        if has_swapped {
            // The operation's own check would see the old primary.
            lookup::node_for_instances(cluster, &node)?;
            allocation::node_for(cluster, instance, &node)?;
        } else {
            op.check(self.given)?;
        }
        self.book(instance, &Nodes { primary: primary.into(), secondary: Some(node.into()) }, false)?;
        Ok(op.into())
    }

    /// Returns the options of a job. One whose node was chosen here may choose again when it starts.
    fn job_options(&self, is_proposal: bool) -> PlacementOptions {
        let allocator = self.options.placement.allocator.clone().filter(|_| is_proposal);
        PlacementOptions { allocator, group: None, is_proposal, ..self.options.placement.clone() }
    }

    fn tolerated(&self, instance: &Instance) -> Severity {
        self.options.placement.tolerated(self.given.cluster, Some(instance), &instance.primary, true)
    }

    /// Chooses a secondary for this primary, or else a new primary, in the same group.
    fn choose(
        &mut self,
        instance: &Instance,
        primary: Option<&NodeName>,
        is_live: bool,
    ) -> Result<NodeName, Refusal> {
        let (cluster, own) = (self.given.cluster, primary.unwrap_or(&instance.primary));
        let nodes = cluster.nodes_in(lookup::node(cluster, own)?.group);
        let nodes = nodes.filter(|node| {
            node.name != *self.node && node.name != *own && placing::is_candidate(node).is_ok()
        });
        let names: Vec<String> = nodes
            .filter(|node| lookup::allocatable(cluster, node).is_ok())
            .map(|node| node.name.to_string())
            .collect();
        if names.is_empty() {
            let (what, hint) = match primary {
                Some(_) => ("the replicas", "; to remove them instead: gnt-instance remove-mirror"),
                None => ("the instance", ""),
            };
            return Err(Refusal::no_capacity(format!(
                "no other node in the group of {own} can take {what} (it must be online and not drained){hint}"
            )));
        }
        let (primaries, secondaries) =
            if primary.is_some() { (vec![own.to_string()], Some(names)) } else { (names, None) };
        let candidates = vec![Candidates {
            primaries,
            secondaries,
            is_last_resort: false,
            tolerated: self.tolerated(instance),
        }];
        let guest = Guest::of(cluster, instance).ignoring_cpu(self.options.ignore_cpu_mismatch);
        let request = Request { guest, is_live, candidates, excluded: BTreeMap::new() };
        let nodes = self.model.choose(&request, 1).map_err(Refusal::no_capacity)?.nodes;
        Ok(NodeName::parse(&nodes.secondary.unwrap_or(nodes.primary))
            .expect("the model has the cluster's nodes"))
    }

    /// Checks that the nodes have room, and counts the instance there from now on.
    fn book(&mut self, instance: &Instance, nodes: &Nodes, is_live: bool) -> Result<(), Refusal> {
        let guest = Guest::of(self.given.cluster, instance);
        self.model.check(&guest, nodes, is_live, self.tolerated(instance)).map_err(Refusal::no_capacity)?;
        self.model.put(guest, nodes);
        Ok(())
    }

    fn refuse(&mut self, instance: &Instance, why: Refusal) {
        self.refused.entry(why.message).or_default().push(instance.name.clone());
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
    pub(crate) fn leaving(self, ignore_unmovable: bool) -> Result<RelocationRequest, Refusal> {
        let hint = if self.jobs.is_empty() { "" } else { " (--ignore-unmovable moves the others)" };
        let may_stay = ignore_unmovable && !self.jobs.is_empty();
        self.finish(may_stay, hint)
    }

    /// Returns all jobs, of which there may be none. Stopped instances may always stay.
    pub(crate) fn for_maintenance(mut self, ignore_unmovable: bool) -> Result<RelocationRequest, Refusal> {
        self.refused.retain(|_, names| {
            names.retain(|name| self.given.cluster.instances[name].up);
            !names.is_empty()
        });
        self.finish(ignore_unmovable, " (--ignore-unmovable leaves them running there)")
    }

    fn finish(self, may_stay: bool, hint: &str) -> Result<RelocationRequest, Refusal> {
        let (node, causes) = (self.node, self.causes());
        if !self.refused.is_empty() && !may_stay {
            return Err(Refusal::other(match &causes[..] {
                [cause] => format!("not all instances can leave {node}: {cause}{hint}"),
                several => format!("not all instances can leave {node}{hint}:\n  {}", several.join("\n  ")),
            }));
        }
        FollowUp::check_count(self.jobs.len())?;
        let warnings =
            causes.iter().map(|cause| format!("left on {node}: {cause}")).chain(self.warnings).collect();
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
