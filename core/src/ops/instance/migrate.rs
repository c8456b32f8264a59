//! OP_INSTANCE_MIGRATE: live-migrates a running instance to its secondary node, which swaps roles with the primary. An
//! instance on shared storage can migrate to any node.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MigrationCall, MirrorCall, NodeCall, Sync},
    disk_template::Reach,
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance, Mirror},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, Row, Submitter,
        examples, guest, hooks, mirror::mirroring, plan_parts,
    },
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
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
}

/// The instance on its new primary. Where the other node has copies, the nodes change places; each disk has one copy then,
/// which holds everything.
fn turned(before: &Instance, target: &NodeName) -> Result<Instance, Refusal> {
    let mut after = Instance { primary: target.clone(), generation: before.generation + 1, ..before.clone() };
    for disk in after.disks.iter_mut().filter(|_| before.template.has_copies()) {
        let [copy] = &mut disk.mirrors[..] else {
            return Err(Refusal(format!(
                "disk {} of {} has {} replicas, but migration needs exactly one",
                disk.name.as_str(),
                before.name,
                disk.mirrors.len()
            )));
        };
        if copy.state != CopyState::Consistent {
            return Err(Refusal(format!(
                "the replica of {} on {} is {}: it must be in sync",
                disk.name.as_str(),
                copy.node,
                copy.state.as_str()
            )));
        }
        let old = std::mem::replace(&mut disk.uuid, copy.uuid);
        *copy = Mirror { node: before.primary.clone(), uuid: old, ..copy.clone() };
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

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        plan_parts::lock_next_primary(locks, self.node.as_ref())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = plan_parts::instance_reachable(cluster, &self.instance)?.clone();
        if !cluster.hypervisor.kind.migrates_live() {
            let kind = cluster.hypervisor.kind.as_str();
            return Err(Refusal(format!(
                "guests of the {kind} hypervisor cannot be migrated: use failover instead"
            )));
        }
        if !before.up {
            return Err(Refusal(format!("instance {} is down: use failover instead", self.instance)));
        }
        let target = plan_parts::next_primary(cluster, &before, self.node.as_ref())?;
        // The primary is online, so there is no warning.
        plan_parts::may_take_over(cluster, &before, &target)?;
        let after = turned(&before, &target)?;
        Ok(Checked { before, after })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let own = Env::new()
            .boolean("MIGRATE_LIVE", true)
            .boolean("MIGRATE_CLEANUP", false)
            .boolean("ALLOW_RUNTIME_CHANGES", false);
        hooks::turned(given, &checked.before, &checked.after.primary).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after } = checked;
        let (source, target) = (&before.primary, &after.primary);
        let (instance, name) = (before.uuid, before.name.clone());
        let on = |node: &NodeName, call: MigrationCall| Call::Node(node.clone(), NodeCall::Migration(call));
        let receive = MigrationCall::Receive {
            guest: guest::spec(given.cluster, after),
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
            let copies = old.iter().map(|copy| copy.mirror.uuid).collect();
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
        plan.optional(Call::Node(target.clone(), NodeCall::GuestResume { instance, name }), Vec::new())
            .edit(Edit::InstancePut { instance: Box::new(after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let migrate = |name: &str, node: Option<&str>| {
            let (instance, node) = (examples::instance_name(name), node.map(examples::node_name));
            (examples::in_sync("mail1"), examples::context(), InstanceMigrate { instance, node })
        };
        let (_, context, shared) = migrate("web1", Some("node2"));
        vec![
            migrate("mail1", None),
            migrate("null1", Some("node2")),
            (examples::shared(true), context, shared),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = InstanceMigrate { instance: examples::instance_name(name), node: None };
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
            assert_eq!((new.uuid, new.mirrors[0].uuid), (old.mirrors[0].uuid, old.uuid));
        }
    }
}
