//! OP_INSTANCE_MIGRATE: live-migrates a running instance to its secondary node, which swaps roles with the primary. An
//! instance on shared storage can migrate to any node, and so can one whose local disks are copied along.

mod live;

use serde::{Deserialize, Serialize};

use super::failover::{self, InstanceFailover};
use crate::{
    devices::Device,
    disk_template::Reach,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, PlacementOptions, Plan,
        Properties, Refusal, RequiredRole, Row,
        common::{hooks, plan_parts},
        examples,
        instance::r#move::{self, InstanceMove},
    },
    storage::PoolName,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceMigrate {
    pub instance: InstanceName,
    /// Where it goes; for one that has no secondary, as it can go to any node.
    pub node: Option<NodeName>,
    /// Migrates a guest to a node that lacks some of its CPU features.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_cpu_mismatch: bool,
    /// Fails over an instance that cannot be migrated, because it is down or its hypervisor cannot migrate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_failover: bool,
    /// Copies the local disks of an unmirrored instance to the target. Instead of a failover, it then falls back to a move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy_disks: bool,
    /// Copies all disks into this pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<PoolName>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    method: Method,
    warnings: Vec<String>,
}

/// The way in which the instance reaches its new node.
#[derive(Debug)]
enum Method {
    Live,
    Failover(Box<failover::Checked>),
    Move(Box<r#move::Checked>),
}

impl InstanceMigrate {
    /// Returns a migration without options.
    pub fn new(instance: InstanceName) -> Self {
        InstanceMigrate {
            instance,
            node: None,
            ignore_cpu_mismatch: false,
            allow_failover: false,
            copy_disks: false,
            pool: None,
            placement: PlacementOptions::default(),
        }
    }

    fn copies(&self, instance: &Instance) -> bool {
        self.pool.is_some() || (self.copy_disks && instance.template.reach() == Reach::Primary)
    }

    fn as_move(&self) -> InstanceMove {
        let InstanceMigrate { instance, node, pool, placement, .. } = self.clone();
        InstanceMove { instance, node, pool, shutdown_timeout_s: None, placement }
    }

    fn as_failover(&self) -> InstanceFailover {
        InstanceFailover {
            node: self.node.clone(),
            placement: self.placement.clone(),
            ..InstanceFailover::new(self.instance.clone())
        }
    }

    /// Returns the reason to fail over instead, or refuses an instance that can do neither.
    fn failover_reason(&self, cluster: &Cluster, instance: &Instance) -> Result<Option<String>, Refusal> {
        let obstacle = if cluster.be_of(instance).always_failover {
            return Ok(Some("its backend parameter always_failover is set".to_owned()));
        } else if !cluster.hypervisor.migrates_live() {
            format!("guests of the {} hypervisor cannot be migrated", cluster.hypervisor.as_str())
        } else if !instance.up {
            format!("instance {} is down", self.instance)
        } else if cluster.hv_of(instance).passes_devices() {
            format!("{} has a passed PCI device, whose state cannot be migrated", self.instance)
        } else {
            return Ok(None);
        };
        if self.allow_failover {
            Ok(Some(obstacle))
        } else {
            Err(Refusal::wrong_state(format!(
                "{obstacle}: use {} instead",
                if self.copies(instance) { "move" } else { "failover" }
            )))
        }
    }
}

/// The instance on its new primary. Where the other node has copies, the nodes change places; each disk has one copy then,
/// which holds everything.
fn turned(before: &Instance, target: &NodeName) -> Result<Instance, Refusal> {
    let mut after = Instance { primary: target.clone(), generation: before.generation + 1, ..before.clone() };
    for (index, disk) in after.disks.iter_mut().enumerate().filter(|(_, disk)| disk.is_local()) {
        let label = disk.label(index);
        let [copy] = &mut disk.mirrors[..] else {
            return Err(Refusal::wrong_state(format!(
                "disk {label} of {} has {} replicas, but migration needs exactly one",
                before.name,
                disk.mirrors.len()
            )));
        };
        if copy.state != CopyState::Consistent {
            return Err(Refusal::wrong_state(format!(
                "the replica of {label} on {} is {}: it must be in sync",
                copy.node,
                copy.state.as_str()
            )));
        }
        std::mem::swap(&mut disk.volume, &mut copy.volume);
        copy.node = before.primary.clone();
    }
    Ok(after)
}

impl Operation for InstanceMigrate {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MIGRATE",
        title: "migration of",
        action: "migrate",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance migrate",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-migrate", "OP_INSTANCE_MIGRATE", hooks::MOVED)),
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
        if self.copies(cluster.instances.get(&self.instance)?) {
            return self.as_move().open_roles(cluster);
        }
        self.placement.open_target(cluster, &self.instance, self.node.as_ref())
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, _secondary: Option<NodeName>) {
        self.node = primary;
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        let ignores_cpu = self.ignore_cpu_mismatch;
        Properties {
            is_copy: true,
            moves_live: true,
            ignores_cpu,
            waives_policy: true,
            ..Properties::default()
        }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        plan_parts::lock_next_primary(locks, self.node.as_ref())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = plan_parts::instance_reachable(cluster, &self.instance)?.clone();
        let reason = self.failover_reason(cluster, &before)?;
        let instead = |verb| {
            reason.as_ref().map(|reason| format!("{} {verb} instead of migrating: {reason}", self.instance))
        };
        if self.copies(&before) {
            let checked = self.as_move().check(given)?;
            let (after, warnings) = (
                checked.after.clone(),
                instead("is moved").map_or_else(|| checked.warnings.clone(), |it| vec![it]),
            );
            let method = if reason.is_some() { Method::Move(Box::new(checked)) } else { Method::Live };
            return Ok(Checked { before, after, method, warnings });
        }
        if let Some(warning) = instead("fails over") {
            let checked = Box::new(self.as_failover().check(given)?);
            return Ok(Checked {
                before,
                after: checked.after.clone(),
                method: Method::Failover(checked),
                warnings: vec![warning],
            });
        }
        let target = plan_parts::next_primary(cluster, &before, self.node.as_ref())?;
        // The primary is online, so there is no warning.
        plan_parts::may_take_over(cluster, &before, &target)?;
        let after = turned(&before, &target)?;
        Ok(Checked { before, after, method: Method::Live, warnings: Vec::new() })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = Env::new()
            .boolean("MIGRATE_LIVE", matches!(checked.method, Method::Live))
            .boolean("MIGRATE_CLEANUP", false)
            .boolean("ALLOW_RUNTIME_CHANGES", false);
        hooks::turned(given, &checked.before, &checked.after.primary).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let mut plan = match &checked.method {
            Method::Live => {
                live::plan(given.cluster, &checked.before, &checked.after, self.ignore_cpu_mismatch)
            }
            Method::Failover(checked) => self.as_failover().plan(given, checked),
            Method::Move(checked) => self.as_move().plan(given, checked),
        };
        plan.warnings.extend(checked.warnings.clone());
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let migrate = |name: &str, node: Option<&str>| {
            let (instance, node) = (examples::instance_name(name), node.map(examples::node_name));
            let op = InstanceMigrate { node, ..InstanceMigrate::new(instance) };
            (examples::in_sync("mail1"), examples::context(), op)
        };
        let (_, context, shared) = migrate("web1", Some("node2"));
        let (cluster, _, mail) = migrate("mail1", None);
        let down = InstanceMigrate {
            instance: examples::instance_name("db1"),
            allow_failover: true,
            ..mail.clone()
        };
        let always = examples::with_instance(cluster.clone(), "mail1", |mail| {
            mail.params.be = examples::overrides("always_failover");
        });
        vec![
            migrate("mail1", None),
            migrate("null1", Some("node2")),
            (examples::shared(true), context.clone(), shared.clone()),
            (cluster.clone(), context.clone(), down),
            (always, context.clone(), mail),
            (cluster.clone(), context.clone(), InstanceMigrate { copy_disks: true, ..shared.clone() }),
            (
                examples::with_pools(cluster.clone()),
                context.clone(),
                InstanceMigrate { pool: PoolName::parse("ceph").ok(), ..shared.clone() },
            ),
            (examples::in_pool("san"), context.clone(), shared),
            (examples::with_firewall(cluster.clone()), context.clone(), migrate("mail1", None).2),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edit::Edit;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = InstanceMigrate {
                instance: examples::instance_name(name),
                ..InstanceMigrate::examples().remove(0).2
            };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::in_sync("mail1");
        check(&cluster, "mail2", "there is no instance mail2");
        check(&cluster, "db1", "instance db1 is down: use failover instead");
        check(&cluster, "web1", "the disks of web1 are not mirrored (template file) and exist only on node1");
        check(&examples::cluster(), "mail1", "guests of the fake hypervisor cannot be migrated");
        let away = |node: &str| {
            let mut cluster = examples::in_sync("mail1");
            cluster.nodes.get_mut(&examples::node_name(node)).unwrap().offline = true;
            cluster
        };
        check(&away("node3"), "mail1", "node node3 is marked offline");
        check(&away("node2"), "mail1", "the primary node of mail1 is unavailable");
        let mut stale = cluster;
        let mail = stale.instances.get_mut(&examples::instance_name("mail1")).unwrap();
        mail.disks[1].mirrors[0].state = CopyState::Stale;
        check(&stale, "mail1", "the replica of sdb on node3 is stale: it must be in sync");
    }

    #[test]
    fn an_unallocable_group_keeps_what_it_has_and_a_drained_node_gets_nothing() {
        let (mut cluster, context, op) = InstanceMigrate::examples().remove(0);
        for group in cluster.groups.values_mut() {
            group.alloc_policy = crate::groups::AllocPolicy::Unallocable;
        }
        examples::prepared(&op, &cluster, &context, &cluster.master);
        cluster.nodes.get_mut(&examples::node_name("node3")).unwrap().drained = true;
        examples::refused(&op, &cluster, &context, &cluster.master, "node node3 is drained");
    }

    #[test]
    fn no_report_is_awaited_while_the_guest_is_paused() {
        let (cluster, context, op) = InstanceMigrate::examples().remove(0);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let send = plan.steps.iter().position(|step| step.call.text().starts_with("send ")).unwrap();
        let counts = Vec::from_iter((send - 1..plan.steps.len()).map(|it| plan.nodes_to_refresh(it).len()));
        assert_eq!(counts, [1, 0, 0, 0, 0, 0, 0, 2]);
    }

    #[test]
    fn the_nodes_and_their_files_change_places_in_a_new_generation() {
        let (cluster, context, op) = InstanceMigrate::examples().remove(0);
        let before = &cluster.instances[&op.instance];
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [Edit::InstancePut { instance: after }] = &plan.edits[..] else { panic!("one edit") };
        assert_eq!(after.generation, before.generation + 1);
        assert_eq!(
            (&after.primary, after.secondaries()),
            (&before.secondaries()[0], vec![before.primary.clone()])
        );
        for (new, old) in after.disks.iter().zip(&before.disks) {
            assert_eq!((&new.volume, &new.mirrors[0].volume), (&old.mirrors[0].volume, &old.volume));
        }
    }
}
