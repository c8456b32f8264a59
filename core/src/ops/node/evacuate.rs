//! OP_NODE_EVACUATE: moves a node's primary instances, secondary instances or both elsewhere, with one or two jobs per
//! instance.

use serde::{Deserialize, Serialize};

use super::relocate::{MoveOptions, Relocation, RelocationRequest};
use crate::{
    locks::{LockName, Locks},
    model::Cluster,
    names::NodeName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, PlacementOptions, Plan, Refusal, RequiredRole, Row,
        common::lookup, examples,
    },
};

/// The set of instances that an evacuation moves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EvacuationScope {
    /// Those of both kinds; primaries leave it wholly.
    #[default]
    All,
    /// Those whose primary it is; it is their secondary then.
    Primaries,
    /// Those whose copies it has.
    Secondaries,
}

impl EvacuationScope {
    /// `all`, `primaries` or `secondaries`.
    pub fn as_str(self) -> &'static str {
        match self {
            EvacuationScope::All => "all",
            EvacuationScope::Primaries => "primaries",
            EvacuationScope::Secondaries => "secondaries",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        [EvacuationScope::All, EvacuationScope::Primaries, EvacuationScope::Secondaries]
            .into_iter()
            .find(|which| which.as_str() == text)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEvacuate {
    pub name: NodeName,
    pub which: EvacuationScope,
    /// Gets the copies; by default placement chooses a node for each instance.
    pub new_secondary: Option<NodeName>,
    /// Goes on from copies that miss writes.
    pub ignore_consistency: bool,
    /// The operator has made sure that the node, which is marked offline, runs nothing any more.
    pub fenced: bool,
    /// What can't leave stays, and is told; else nothing leaves then.
    pub ignore_unmovable: bool,
    /// Also moves instances with unmirrored local disks, by copying those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy_disks: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

impl Operation for NodeEvacuate {
    const ROW: Row = Row {
        op_id: "OP_NODE_EVACUATE",
        title: "evacuation of",
        action: "evacuate node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node evacuate",
        // The jobs that it asks for have theirs.
        hooks1: None,
        hooks2: None,
    };
    type Checked = RelocationRequest;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        std::iter::once(&mut self.name).chain(&mut self.new_secondary).map(KnownName::Node).collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Node(&self.name));
        match &self.new_secondary {
            Some(node) => locks.shared(LockName::Node(node)),
            None => locks,
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<RelocationRequest, Refusal> {
        let cluster = given.cluster;
        lookup::node(cluster, &self.name)?;
        if let Some(node) = &self.new_secondary {
            if self.which == EvacuationScope::Primaries {
                return Err(Refusal::invalid(
                    "primary instances move to their secondary nodes: a new secondary cannot be specified"
                        .to_owned(),
                ));
            }
            if *node == self.name {
                return Err(Refusal::invalid(format!("node {node} is the node being evacuated")));
            }
            lookup::node_for_instances(cluster, node)?;
        }
        let options = MoveOptions {
            ignore_consistency: self.ignore_consistency,
            fenced: self.fenced,
            ignore_cpu_mismatch: false,
            copy_disks: self.copy_disks,
            placement: self.placement.clone(),
        };
        let mut relocation = Relocation::new(given, &self.name, options);
        if self.which != EvacuationScope::Secondaries {
            for instance in relocation.primaries() {
                let moved = relocation.leave_primary(instance);
                if moved.is_some() && instance.template.has_copies() && self.which == EvacuationScope::All {
                    relocation.leave_secondary(instance, self.new_secondary.as_ref(), moved);
                }
            }
        }
        if self.which != EvacuationScope::Primaries {
            for instance in cluster.secondaries_on(&self.name) {
                relocation.leave_secondary(instance, self.new_secondary.as_ref(), None);
            }
        }
        relocation.leaving(self.ignore_unmovable)
    }

    fn plan(&self, _given: CheckInput<'_>, leaving: &RelocationRequest) -> Plan {
        leaving.plan()
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let evacuate = |cluster: Cluster, name: &str, which: EvacuationScope, new_secondary: Option<&str>| {
            let (name, new_secondary) = (examples::node_name(name), new_secondary.map(examples::node_name));
            let op = NodeEvacuate {
                name,
                which,
                new_secondary,
                ignore_consistency: false,
                fenced: false,
                ignore_unmovable: false,
                placement: Default::default(),
                copy_disks: false,
            };
            (cluster, examples::context(), op)
        };
        let mut lost = evacuate(examples::offline("node2"), "node2", EvacuationScope::Primaries, None);
        (lost.2.ignore_consistency, lost.2.fenced) = (true, true);
        let mut rest = evacuate(examples::in_sync("mail1"), "node1", EvacuationScope::All, None);
        rest.2.ignore_unmovable = true;
        vec![
            evacuate(examples::cluster(), "node3", EvacuationScope::Secondaries, None),
            evacuate(examples::in_sync("mail1"), "node2", EvacuationScope::All, Some("node1")),
            evacuate(examples::offline("node3"), "node3", EvacuationScope::All, None),
            lost,
            rest,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::Instance,
        ops::{FollowUp, Op},
    };

    fn evacuate(name: &str, which: EvacuationScope, new_secondary: Option<&str>) -> NodeEvacuate {
        let new_secondary = new_secondary.map(examples::node_name);
        let name = examples::node_name(name);
        NodeEvacuate {
            name,
            which,
            new_secondary,
            ignore_consistency: false,
            fenced: false,
            ignore_unmovable: false,
            placement: Default::default(),
            copy_disks: false,
        }
    }

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, op: NodeEvacuate, text: &str| {
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::cluster();
        let (all, primaries, secondaries) =
            (EvacuationScope::All, EvacuationScope::Primaries, EvacuationScope::Secondaries);
        check(&cluster, evacuate("node9", all, None), "there is no node node9");
        check(&cluster, evacuate("node3", all, Some("node9")), "there is no node node9");
        check(&cluster, evacuate("node3", all, Some("node3")), "node node3 is the node being evacuated");
        check(
            &cluster,
            evacuate("node2", primaries, Some("node1")),
            "primary instances move to their secondary nodes",
        );
        check(&cluster, evacuate("node1", primaries, None), "web1: disks are not mirrored (template file)");
        check(&cluster, evacuate("node2", all, None), "mail1: the replica of sda on node3 is stale");
        let taken = "db1: node node1 is or will be the primary node";
        check(&cluster, evacuate("node3", secondaries, Some("node1")), taken);
        let drained = examples::drained("node1");
        check(&drained, evacuate("node3", secondaries, Some("node1")), "node node1 is drained");
        let nowhere = "mail1: no other node in the group of node2 can take the replicas";
        check(&drained, evacuate("node3", secondaries, None), nowhere);
        let unfenced = Cluster { fence_command: None, ..examples::fenced("mail1") };
        check(&unfenced, evacuate("node2", primaries, None), "mail1: node node2 is marked offline");
    }

    #[test]
    fn what_can_not_leave_stays_where_the_operator_says_so() {
        let (mut cluster, context, op) = NodeEvacuate::examples().remove(4);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        assert!(!plan.follow_ups.is_empty());
        let stays =
            |name: &str| plan.warnings.iter().any(|it| it.starts_with(&format!("left on node1: {name}:")));
        assert!(stays("web1") && !stays("null1"), "{:?}", plan.warnings);
        let strict = NodeEvacuate { ignore_unmovable: false, ..op.clone() };
        let hint = " (--ignore-unmovable moves the others)";
        examples::refused(&strict, &cluster, &context, &cluster.master, hint);
        // Where nothing leaves there is nothing to be done.
        let web = examples::instance_name("web1");
        cluster.instances = [(web.clone(), cluster.instances[&web].clone())].into_iter().collect();
        examples::refused(&op, &cluster, &context, &cluster.master, "not all instances can leave node1: ");
    }

    #[test]
    fn refusals_are_grouped_by_cause() {
        let mut cluster = examples::cluster();
        let web = cluster.instances[&examples::instance_name("web1")].clone();
        let copy = |name: &str, uuid: u128| Instance {
            name: examples::instance_name(name),
            uuid: uuid::Uuid::from_u128(uuid),
            ..web.clone()
        };
        let no_secondary =
            Instance { template: crate::disk_template::DiskTemplate::Mirror, ..copy("web3", 903) };
        let instances = [copy("web1", 901), copy("web2", 902), no_secondary];
        cluster.instances = instances.into_iter().map(|instance| (instance.name.clone(), instance)).collect();
        let op = evacuate("node1", EvacuationScope::Primaries, None);
        let text = "not all instances can leave node1:\n  \
                    web1, web2: disks are not mirrored (template file): use gnt-instance move -n NODE, or --copy-disks\n  \
                    web3: web3 has no secondary node";
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn copies_go_to_the_node_with_the_least_memory_in_use() {
        let places = |cluster: &Cluster| -> Vec<(String, String)> {
            let op = evacuate("node3", EvacuationScope::Secondaries, None);
            let jobs =
                examples::prepared(&op, cluster, &examples::context(), &cluster.master).plan.follow_ups;
            let place = |job: &FollowUp| {
                let Op::DisksReplace(op) = &job.op else { panic!("{:?}", job.op) };
                let node = op.new_secondary.as_ref().map(ToString::to_string).unwrap_or_default();
                (op.instance.to_string(), node)
            };
            jobs.iter().map(place).collect()
        };
        let pair = |instance: &str, node: &str| (instance.to_owned(), node.to_owned());
        let mut cluster = examples::cluster();
        assert_eq!(places(&cluster), [pair("db1", "node2"), pair("mail1", "node1")]);
        // A fourth node without anything gets the first; it counts with it for the second.
        let node4 = crate::model::Node {
            name: examples::node_name("node4"),
            ..cluster.nodes[&cluster.master].clone()
        };
        cluster.nodes.insert(node4.name.clone(), node4);
        assert_eq!(places(&cluster), [pair("db1", "node4"), pair("mail1", "node4")]);
        // Another group's node is none of theirs.
        cluster.nodes.get_mut(&examples::node_name("node4")).unwrap().group = uuid::Uuid::from_u128(77);
        assert_eq!(places(&cluster), [pair("db1", "node2"), pair("mail1", "node1")]);
    }

    #[test]
    fn a_primary_that_leaves_wholly_has_two_jobs_in_order() {
        let (cluster, context, op) = NodeEvacuate::examples().remove(1);
        let jobs = examples::prepared(&op, &cluster, &context, &cluster.master).plan.follow_ups;
        let [first, second] = &jobs[..] else { panic!("two jobs") };
        assert!(matches!(&first.op, Op::InstanceMigrate(_)) && first.after.is_none());
        assert!(matches!(&second.op, Op::DisksReplace(_)) && second.after == Some(0));
    }
}
