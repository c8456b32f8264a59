//! OP_INSTANCE_MIGRATE: live-migrates a running instance to its secondary node, which swaps roles with the primary. An
//! instance on shared storage can migrate to any node.

use serde::{Deserialize, Serialize};

use super::failover::{self, InstanceFailover};
use crate::{
    calls::{Call, MigrationCall, MigrationLimits, MirrorCall, NodeCall, Sync},
    devices::Device,
    disk_template::Reach,
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, PlacementOptions, Plan,
        Refusal, Row, Submitter, examples, hooks, mirror::mirroring, plan_parts,
    },
    spec::GuestSpec,
};

/// What can be done where the copies miss writes.
const ADVICE: &str = "wait until it is in sync again";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceMigrate {
    pub instance: InstanceName,
    /// Where it goes; for one that has no secondary, as it can go to any node.
    pub node: Option<NodeName>,
    /// Migrates a guest with `cpu_type=host` between different CPU models.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_cpu_mismatch: bool,
    /// Fails over an instance that cannot be migrated, because it is down or its hypervisor cannot migrate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_failover: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    /// The failover that takes the place of the migration, and the reason.
    failover: Option<(failover::Checked, String)>,
}

impl InstanceMigrate {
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
        } else {
            return Ok(None);
        };
        if self.allow_failover {
            Ok(Some(obstacle))
        } else {
            Err(Refusal(format!("{obstacle}: use failover instead")))
        }
    }
}

/// The instance on its new primary. Where the other node has copies, the nodes change places; each disk has one copy then,
/// which holds everything.
fn turned(before: &Instance, target: &NodeName) -> Result<Instance, Refusal> {
    let mut after = Instance { primary: target.clone(), generation: before.generation + 1, ..before.clone() };
    for (index, disk) in after.disks.iter_mut().enumerate().filter(|_| before.template.has_copies()) {
        let label = disk.label(index);
        let [copy] = &mut disk.mirrors[..] else {
            return Err(Refusal(format!(
                "disk {label} of {} has {} replicas, but migration needs exactly one",
                before.name,
                disk.mirrors.len()
            )));
        };
        if copy.state != CopyState::Consistent {
            return Err(Refusal(format!(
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
        submitter: Submitter::Operator,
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
        self.placement.open_target(cluster, &self.instance, self.node.as_ref())
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, _secondary: Option<NodeName>) {
        self.node = primary;
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        plan_parts::lock_next_primary(locks, self.node.as_ref())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = plan_parts::instance_reachable(cluster, &self.instance)?.clone();
        if let Some(reason) = self.failover_reason(cluster, &before)? {
            let failover = self.as_failover().check(given)?;
            return Ok(Checked { before, after: failover.after.clone(), failover: Some((failover, reason)) });
        }
        let target = plan_parts::next_primary(cluster, &before, self.node.as_ref())?;
        // The primary is online, so there is no warning.
        plan_parts::may_take_over(cluster, &before, &target)?;
        let after = turned(&before, &target)?;
        Ok(Checked { before, after, failover: None })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = Env::new()
            .boolean("MIGRATE_LIVE", checked.failover.is_none())
            .boolean("MIGRATE_CLEANUP", false)
            .boolean("ALLOW_RUNTIME_CHANGES", false);
        hooks::turned(given, &checked.before, &checked.after.primary).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after, failover } = checked;
        if let Some((failover, reason)) = failover {
            let mut plan = self.as_failover().plan(given, failover);
            plan.warnings.push(format!("{} fails over instead of migrating: {reason}", self.instance));
            return plan;
        }
        let hv = given.cluster.hv_of(before);
        let (source, target) = (&before.primary, &after.primary);
        let (instance, name) = (before.uuid, before.name.clone());
        let on = |node: &NodeName, call: MigrationCall| Call::Node(node.clone(), NodeCall::Migration(call));
        let receive = MigrationCall::Receive {
            guest: Box::new(GuestSpec::of(given.cluster, after)),
            ignore_cpu_mismatch: self.ignore_cpu_mismatch,
            peer: source.clone(),
            listen: mirroring::data_address(given.cluster, target),
        };
        let send = MigrationCall::Send {
            instance,
            name: name.clone(),
            peer: target.clone(),
            address: mirroring::data_address(given.cluster, target),
            port: None,
            sees_disks: before.template.reach() == Reach::AnyNode,
            limits: MigrationLimits {
                bandwidth_mib_s: hv.migration_bandwidth.0,
                downtime_ms: hv.migration_downtime.0,
            },
        };
        let old = mirroring::copies(before, |_| true);
        // The guest takes its machine along: what it is to have from its next start on would not take its state.
        let machine = MigrationCall::Machine { instance, name: name.clone() };
        let mut plan = mirroring::plan_rely(Plan::new(), given.cluster, before, &old, ADVICE)
            .harmless(on(source, machine))
            .step(on(target, receive), plan_parts::guest_stop(after, 0))
            .step(on(source, send), on(source, MigrationCall::Cancel { instance, name: name.clone() }));
        if !old.is_empty() {
            // The mirrors have ended; the files are the new guest's now.
            let copies = old.iter().map(|copy| copy.mirror.volume.name).collect();
            let release = NodeCall::Mirror(MirrorCall::Release { copies });
            plan = plan.harmless(Call::Node(target.clone(), release));
        }
        plan = plan.last(on(source, MigrationCall::Finish { instance, name: name.clone() }));
        // The guest is paused until its new copies follow, or can't.
        let new = mirroring::copies(after, |_| true);
        let stale = mirroring::set_all(after, &new, CopyState::Stale);
        let serve = mirroring::serve(given.cluster, after, &new);
        let start = mirroring::start(given.cluster, after, &new, Sync::Unproven, true);
        if let (Some(serve), Some(start)) = (serve, start) {
            plan = plan
                .optional(mirroring::clean(before, &old), stale.clone())
                .optional(serve, stale.clone())
                .optional(start, stale);
        }
        // There is no way back: a guest that does not go on is where the configuration says, and is started there.
        let advice = format!("{name} is on {target} now: gnt-instance start {name} resumes or starts it");
        plan.kept(Call::Node(target.clone(), NodeCall::GuestResume { instance, name }), advice)
            .edit(Edit::InstancePut { instance: Box::new(after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let migrate = |name: &str, node: Option<&str>| {
            let (instance, node) = (examples::instance_name(name), node.map(examples::node_name));
            let op = InstanceMigrate {
                instance,
                node,
                ignore_cpu_mismatch: false,
                allow_failover: false,
                placement: Default::default(),
            };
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
            (examples::shared(true), context.clone(), shared),
            (cluster, context.clone(), down),
            (always, context, mail),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
