//! OP_NODE_MIGRATE: moves all primary instances off a node, with one job per instance.

use serde::{Deserialize, Serialize};

use super::relocate::{MoveOptions, Relocation, RelocationRequest};
use crate::{
    hooks::Env,
    locks::{LockName, Locks},
    model::Cluster,
    names::NodeName,
    ops::{
        CheckInput, HookObject, HookRow, Hooks, KnownName, ObjectKind, Operation, PlacementOptions, Plan,
        Refusal, RequiredRole, Row,
        common::{hooks, lookup},
        examples,
    },
};

/// The operation that migrates a node's primary instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMigrate {
    pub name: NodeName,
    /// What can't leave stays, and is told; else nothing leaves then.
    pub ignore_unmovable: bool,
    /// Also moves instances with unmirrored local disks, by copying those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy_disks: bool,
    /// Passed on to each migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_cpu_mismatch: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

impl Operation for NodeMigrate {
    const ROW: Row = Row {
        op_id: "OP_NODE_MIGRATE",
        title: "migration of the instances of",
        action: "migrate the instances of",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node migrate",
        hooks1: None,
        hooks2: Some(HookRow::both("node-migrate", "OP_NODE_MIGRATE", hooks::MASTER)),
    };
    type Checked = RelocationRequest;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // Whoever puts an instance on the node at the moment is waited for.
        Locks::within_cluster().exclusive(LockName::Node(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<RelocationRequest, Refusal> {
        let cluster = given.cluster;
        lookup::node_online(cluster, &self.name)?;
        let (ignore_cpu_mismatch, placement) = (self.ignore_cpu_mismatch, self.placement.clone());
        let options = MoveOptions {
            ignore_cpu_mismatch,
            copy_disks: self.copy_disks,
            placement,
            ..MoveOptions::default()
        };
        let mut relocation = Relocation::new(given, &self.name, options);
        for instance in relocation.primaries() {
            relocation.leave_primary(instance);
        }
        relocation.leaving(self.ignore_unmovable)
    }

    fn hooks(&self, given: CheckInput<'_>, _leaving: &RelocationRequest) -> Hooks {
        let node = hooks::node_before(given, &self.name).clone();
        Hooks::on_master(given, HookObject::Node(Box::new(node)))
            .with(Env::new().boolean("ALLOW_RUNTIME_CHANGES", false))
    }

    fn plan(&self, _given: CheckInput<'_>, leaving: &RelocationRequest) -> Plan {
        leaving.plan()
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let migrate = |cluster: Cluster, name: &str| {
            (
                cluster,
                examples::context(),
                NodeMigrate {
                    name: examples::node_name(name),
                    ignore_unmovable: false,
                    ignore_cpu_mismatch: false,
                    placement: Default::default(),
                    copy_disks: false,
                },
            )
        };
        vec![migrate(examples::in_sync("mail1"), "node2"), migrate(examples::cluster(), "node3")]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hypervisor::HypervisorKind,
        ops::{FollowUp, Op},
    };

    fn jobs(cluster: &Cluster, name: &str) -> Vec<FollowUp> {
        let op = NodeMigrate {
            name: examples::node_name(name),
            ignore_unmovable: false,
            ignore_cpu_mismatch: false,
            placement: Default::default(),
            copy_disks: false,
        };
        examples::prepared(&op, cluster, &examples::context(), &cluster.master).plan.follow_ups
    }

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = NodeMigrate {
                name: examples::node_name(name),
                ignore_unmovable: false,
                ignore_cpu_mismatch: false,
                placement: Default::default(),
                copy_disks: false,
            };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::cluster();
        check(&cluster, "node9", "there is no node node9");
        check(&examples::offline("node2"), "node2", "node node2 is marked offline");
        // All that can't leave are named.
        let text = "not all instances can leave node1: web1: disks are not mirrored (template file): use gnt-instance move -n NODE";
        check(&cluster, "node1", text);
        check(&cluster, "node2", "mail1: the replica of sda on node3 is stale");
    }

    #[test]
    fn a_guest_that_computes_migrates_and_any_other_fails_over() {
        let mut cluster = examples::in_sync("mail1");
        let [FollowUp { op: Op::InstanceMigrate(op), after: None, .. }] = &jobs(&cluster, "node2")[..] else {
            panic!("a migration")
        };
        assert_eq!(op.instance.as_str(), "mail1");
        cluster.instances.get_mut(&op.instance).unwrap().up = false;
        assert!(matches!(&jobs(&cluster, "node2")[..], [FollowUp { op: Op::InstanceFailover(_), .. }]));
        cluster.instances.get_mut(&op.instance).unwrap().up = true;
        cluster.defaults.be = examples::overrides("always_failover");
        assert!(matches!(&jobs(&cluster, "node2")[..], [FollowUp { op: Op::InstanceFailover(_), .. }]));
        cluster.defaults.be = examples::overrides("");
        cluster.hypervisor = HypervisorKind::Fake;
        assert!(matches!(&jobs(&cluster, "node2")[..], [FollowUp { op: Op::InstanceFailover(_), .. }]));
        assert_eq!(jobs(&cluster, "node3"), [], "a node that is the primary of nothing has nothing to do");
    }

    #[test]
    fn the_cpu_option_is_passed_on_and_offline_instances_fail_over() {
        let cluster = examples::in_sync("mail1");
        let op = NodeMigrate {
            name: examples::node_name("node2"),
            ignore_unmovable: false,
            ignore_cpu_mismatch: true,
            placement: Default::default(),
            copy_disks: false,
        };
        let asked = examples::prepared(&op, &cluster, &examples::context(), &cluster.master).plan.follow_ups;
        assert!(matches!(&asked[0].op, Op::InstanceMigrate(op) if op.ignore_cpu_mismatch));
        let cluster =
            examples::with_instance(cluster, "mail1", |mail| (mail.up, mail.offline) = (false, true));
        assert!(matches!(&jobs(&cluster, "node2")[..], [FollowUp { op: Op::InstanceFailover(_), .. }]));
    }
}
