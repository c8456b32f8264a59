//! OP_INSTANCE_MOVE: moves an unmirrored instance to another node. It is down while its disks are copied. Disks on
//! shared storage stay where they are.

use serde::{Deserialize, Serialize};

use crate::{
    disk_template::Reach,
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, PlacementOptions,
        Plan, Properties, Refusal, RequiredRole, Row,
        common::{
            allocation, guest, hooks, lookup,
            mirroring::{self, StartOptions},
            plan_parts, volumes,
        },
        examples,
    },
    storage::PoolName,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceMove {
    pub instance: InstanceName,
    /// By default placement chooses one.
    pub node: Option<NodeName>,
    /// The pool of all disks afterwards; by default each keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    /// Seconds to wait for a clean shutdown; 0 forces it at once; default 120.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout_s: Option<u32>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    pub(super) after: Instance,
    pub(super) warnings: Vec<String>,
}

/// What has nothing on its node can leave one that is marked offline.
fn check_left(before: &Instance) -> Result<(), Refusal> {
    let (name, node) = (&before.name, &before.primary);
    if before.up {
        return Err(Refusal::node_unavailable(format!(
            "node {node} is marked offline, and {name} is up there: first mark it down with \
             gnt-instance shutdown"
        ))
        .about("node", node));
    }
    if before.template.reach() == Reach::Primary {
        return Err(Refusal::node_unavailable(format!(
            "node {node} is marked offline and holds the disks of {name}: gnt-instance recreate-disks -n NODE \
             creates new, empty disks on another node"
        )).about("node", node));
    }
    Ok(())
}

impl Operation for InstanceMove {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MOVE",
        title: "move of",
        action: "move",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance move",
        hooks1: None,
        hooks2: Some(HookRow::both(
            "instance-move",
            "OP_INSTANCE_MOVE",
            "the master, the instance's primary node and the new one",
        )),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        std::iter::once(KnownName::Instance(&mut self.instance))
            .chain(self.node.as_mut().map(KnownName::Node))
            .collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        let is_movable = !cluster.instances.get(&self.instance)?.template.has_copies();
        OpenRoles::of(is_movable && (self.node.is_none() || self.placement.is_proposal), false)
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, _secondary: Option<NodeName>) {
        self.node = primary;
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        // As a failover does, a move to another node takes the instance as it is.
        Properties { is_copy: true, waives_policy: self.pool.is_none(), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        plan_parts::lock_next_primary(locks, self.node.as_ref())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        let before = lookup::instance(given.cluster, &self.instance)?.clone();
        if before.template.has_copies() {
            return Err(Refusal::wrong_state(format!(
                "the disks of {} are mirrored (template {}): make {} its secondary node (replace-disks -n), \
                 then migrate it or fail it over",
                self.instance,
                before.template.as_str(),
                self.node.as_ref().map_or("another node", NodeName::as_str)
            )));
        }
        let node =
            self.node.as_ref().ok_or_else(|| Refusal::invalid("no target node was chosen".to_owned()))?;
        if lookup::node(given.cluster, &before.primary)?.offline {
            check_left(&before)?;
        } else {
            plan_parts::instance_reachable(given.cluster, &self.instance)?;
        }
        if *node == before.primary {
            return Err(Refusal::wrong_state(format!("{} is already on node {node}", self.instance)));
        }
        lookup::node_for_instances(given.cluster, node)?;
        allocation::node_for(given.cluster, &before, node)?;
        let generation = before.generation + 1;
        let mut after = Instance { primary: node.clone(), generation, ..before.clone() };
        volumes::relocate(given, &mut after, self.pool.as_ref())?;
        let mut warnings = Vec::new();
        if self.pool.is_some() {
            plan_parts::instance_reachable(given.cluster, &self.instance)?;
            warnings.extend(guest::check_recovery(given.cluster, Some(&before), &after)?);
        }
        if after.up {
            guest::check(given.cluster, &after)?;
        }
        Ok(Checked { before, after, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let Checked { before, after, .. } = checked;
        let nodes = vec![given.cluster.master.clone(), before.primary.clone(), after.primary.clone()];
        let own = Env::new().set("TARGET_NODE", after.primary.as_str()).set(
            "SHUTDOWN_TIMEOUT",
            hooks::seconds(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s)),
        );
        Hooks::instance(given, before).at(HookNodes::both(nodes)).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after, .. } = checked;
        let is_online = lookup::node_online(given.cluster, &before.primary).is_ok();
        let mut plan = Plan { warnings: checked.warnings.clone(), ..Plan::new() };
        if is_online {
            plan = volumes::plan_share(plan, before, after);
        }
        plan = volumes::plan_sees(plan, before, after);
        let copied = volumes::moved(before, after);
        for (_, disk) in &copied {
            plan = volumes::plan_disk(plan, after, disk);
        }
        if is_online {
            // Also where nobody wants it up: a guest that runs all the same would write to what is copied.
            let timeout_ms = plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s);
            plan = plan_parts::plan_stop(plan, given.cluster, before, timeout_ms);
        }

        for (old, new) in &copied {
            let (from, to) = (
                (&before.primary, volumes::image(&old.volume)),
                (&after.primary, volumes::image(&new.volume)),
            );
            plan = plan.harmless(plan_parts::copy(from, to));
        }
        if after.up {
            plan = plan_parts::plan_elsewhere(plan, given, after);
            plan = mirroring::plan_start(
                plan,
                given.cluster,
                None,
                after,
                StartOptions { force: false, undone: true, once: None },
            );
        }
        plan = plan.edit(Edit::InstancePut { instance: Box::new(after.clone()) });
        for (old, _) in &copied {
            plan = plan.cleanup(volumes::remove(&before.primary, &old.volume));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let moved = |cluster: Cluster, name: &str, node: &str| {
            let (instance, node) = (examples::instance_name(name), Some(examples::node_name(node)));
            (
                cluster,
                examples::context(),
                InstanceMove {
                    instance,
                    node,
                    shutdown_timeout_s: None,
                    placement: Default::default(),
                    pool: None,
                },
            )
        };
        let mut down = examples::cluster();
        down.instances.get_mut(&examples::instance_name("web1")).expect("it is an example").up = false;
        let mut left = examples::offline("node1");
        left.master = examples::node_name("node2");
        left.instances.get_mut(&examples::instance_name("null1")).expect("it is an example").up = false;
        vec![
            moved(examples::cluster(), "web1", "node3"),
            moved(examples::cluster(), "null1", "node2"),
            moved(down, "web1", "node2"),
            moved(left, "null1", "node2"),
            moved(examples::shared(true), "web1", "node2"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, node: &str, text: &str| {
            let op = InstanceMove {
                instance: examples::instance_name(name),
                node: Some(examples::node_name(node)),
                shutdown_timeout_s: None,
                placement: Default::default(),
                pool: None,
            };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::cluster();
        check(&cluster, "web3", "node2", "there is no instance web3");
        check(&cluster, "web1", "node9", "there is no node node9");
        check(&cluster, "web1", "node1", "web1 is already on node node1");
        check(
            &cluster,
            "mail1",
            "node1",
            "the disks of mail1 are mirrored (template mirror): make node1 its secondary node",
        );
        check(&examples::drained("node2"), "web1", "node2", "node node2 is drained");
        check(&examples::offline("node2"), "web1", "node2", "node node2 is marked offline");
        check(&examples::hooks_only("node2"), "web1", "node2", "node node2 runs hooks only");
        let mut left = examples::offline("node1");
        check(&left, "web1", "node2", "and web1 is up there: first mark it down with gnt-instance shutdown");
        left.instances.get_mut(&examples::instance_name("web1")).unwrap().up = false;
        check(
            &left,
            "web1",
            "node2",
            "and holds the disks of web1: gnt-instance recreate-disks -n NODE creates",
        );
    }

    #[test]
    fn what_all_nodes_see_stays_where_it_is() {
        let (cluster, context, op) = InstanceMove::examples().remove(4);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [Edit::InstancePut { instance: after }] = &plan.edits[..] else { panic!("one edit") };
        assert_eq!(after.disks, cluster.instances[&op.instance].disks);
        // A look for each disk, a stop and a start.
        assert_eq!((plan.steps.len(), plan.cleanups.len()), (4, 0));
    }

    #[test]
    fn files_are_new_and_the_old_ones_go_after_the_commit() {
        let (cluster, context, op) = InstanceMove::examples().remove(0);
        let before = &cluster.instances[&op.instance];
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [Edit::InstancePut { instance: after }] = &plan.edits[..] else { panic!("one edit") };
        assert_eq!((after.primary.as_str(), after.generation), ("node3", before.generation + 1));
        assert!(after.disks.iter().zip(&before.disks).all(|(new, old)| new.volume.name != old.volume.name));
        // Two files made, a stop, two copies, a start.
        assert_eq!((plan.steps.len(), plan.cleanups.len()), (6, 2));
    }
}
