//! The hooks of an operation: its directories, the nodes that run scripts, and the variables of its object.
//!
//! In version 2, one function builds the variables of an object twice: before the operation (`GANETI_NAME`) and after
//! the plan's edits (`GANETI_POST_NAME`). To add a kind of object, add a variant to [`HookObject`] and a file in this
//! directory; the compiler reports what else is missing.

mod caller;
pub(crate) mod directories;
mod instance;
pub(crate) mod job_facts;
mod network;
mod node;
pub(crate) mod points;
pub(crate) mod unused_directory;

use crate::{
    edit::Edit,
    groups::Group,
    hooks::{Env, HookPhase, HooksVersion},
    model::{Cluster, Instance, Node},
    names::{InstanceName, NodeName},
    networks::Network,
    ops::{CheckInput, HookNodes, Plan},
};

// The nodes whose scripts run, in words.
pub(crate) const MASTER: &str = "the master";
pub(crate) const ALL_NODES: &str = "all nodes";
pub(crate) const ALL_BUT_REMOVED: &str = "all nodes except the removed one";
pub(crate) const INSTANCE_NODES: &str = "the master, the instance's primary node and its secondary node";
pub(crate) const INSTANCE_NODES_AND_NEW: &str =
    "the master, the instance's primary and secondary node, and the new secondary";
pub(crate) const MOVED: &str = "the master, the old and the new primary node";
pub(crate) const GROUP: &str = "the group's nodes";
pub(crate) const MASTER_AND_GROUP: &str = "the master and the group's nodes";

/// The hooks of an operation in one version of the interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HookRow {
    /// `node-add` means `node-add-pre.d` and `node-add-post.d`.
    pub prefix: &'static str,
    /// `GANETI_OP_CODE`.
    pub op_code: &'static str,
    /// The nodes that are asked before, in words; `None` where nobody is.
    pub pre_on: Option<&'static str>,
    /// The nodes that are told afterwards, in words.
    pub post_on: &'static str,
}

impl HookRow {
    /// Before and after, on the same nodes.
    pub(crate) const fn both(prefix: &'static str, op_code: &'static str, on: &'static str) -> Self {
        HookRow::new(prefix, op_code, on, on)
    }

    /// Before and after, on different nodes.
    pub(crate) const fn new(
        prefix: &'static str,
        op_code: &'static str,
        pre_on: &'static str,
        post_on: &'static str,
    ) -> Self {
        HookRow { prefix, op_code, pre_on: Some(pre_on), post_on }
    }

    /// After the operation alone.
    pub(crate) const fn post_only(
        prefix: &'static str,
        op_code: &'static str,
        post_on: &'static str,
    ) -> Self {
        HookRow { prefix, op_code, pre_on: None, post_on }
    }

    /// Whether it runs hooks in a phase.
    pub fn runs_in(&self, phase: HookPhase) -> bool {
        phase != HookPhase::Pre || self.pre_on.is_some()
    }
}

/// The object of an operation, in its state before the operation; for an addition, as it will be created.
#[derive(Debug, Clone, PartialEq)]
pub enum HookObject {
    /// The cluster, which has no variables beside the common ones.
    Cluster,
    Node(Box<Node>),
    Instance(Box<Instance>),
    Group(Box<Group>),
    Network(Box<Network>),
}

/// The nodes that run an operation's scripts, and the variables that they see in addition to the common ones.
#[derive(Debug, Clone, PartialEq)]
pub struct Hooks {
    /// Both node sets; that of a phase without hooks counts for nothing.
    pub nodes: HookNodes,
    /// Whose variables are set.
    pub object: HookObject,
    /// The operation's own variables: what was asked for.
    pub own: Env,
}

impl Hooks {
    /// Of an operation without hooks.
    pub fn none() -> Self {
        Hooks::on(HookNodes::default())
    }

    /// On some nodes, without variables of an object.
    pub fn on(nodes: HookNodes) -> Self {
        Hooks { nodes, object: HookObject::Cluster, own: Env::new() }
    }

    /// Of an operation on the cluster: on the master.
    pub fn cluster(given: CheckInput<'_>) -> Self {
        Hooks::on_master(given, HookObject::Cluster)
    }

    /// Of an operation whose scripts run on the master alone.
    pub fn on_master(given: CheckInput<'_>, object: HookObject) -> Self {
        let nodes = HookNodes::both(vec![given.cluster.master.clone()]);
        Hooks { nodes, object, own: Env::new() }
    }

    /// Of an operation on an instance: on the master, the primary and the secondaries.
    pub fn instance(given: CheckInput<'_>, instance: &Instance) -> Self {
        let nodes = HookNodes::both(master_primary_secondaries(given.cluster, instance));
        Hooks { nodes, object: HookObject::Instance(Box::new(instance.clone())), own: Env::new() }
    }

    /// Of an operation on a node: on the master and on that node.
    pub fn node(given: CheckInput<'_>, node: &Node) -> Self {
        let nodes = HookNodes::both(vec![given.cluster.master.clone(), node.name.clone()]);
        Hooks { nodes, object: HookObject::Node(Box::new(node.clone())), own: Env::new() }
    }

    /// The same on other nodes.
    #[must_use]
    pub fn at(mut self, nodes: HookNodes) -> Self {
        self.nodes = nodes;
        self
    }

    /// The same with variables of the operation's own.
    #[must_use]
    pub fn with(mut self, own: Env) -> Self {
        self.own = self.own.with(own);
        self
    }

    /// The variables before the operation, beside the common ones.
    pub(crate) fn env(&self, cluster: &Cluster) -> Env {
        self.object.env(cluster).with(self.own.clone())
    }

    /// `POST_NAME` of each: the object as the plan leaves it. Beside them `POST_OP_TARGET`, which differs after a rename, and
    /// each rename says the new name.
    pub(crate) fn env_post(&self, cluster: &Cluster, target: &str, plan: &Plan) -> Env {
        let new_name = self.own.get("NEW_NAME").or(self.own.get("INSTANCE_NEW_NAME"));
        let after = self.object.after(plan).env(cluster).with(self.own.clone());
        let after = after.set("OP_TARGET", new_name.unwrap_or(target));
        after.iter().fold(Env::new(), |env, (name, value)| env.set(&format!("POST_{name}"), value))
    }
}

impl HookObject {
    fn env(&self, cluster: &Cluster) -> Env {
        match self {
            HookObject::Cluster => Env::new(),
            HookObject::Node(node) => node::env(node),
            HookObject::Instance(instance) => match cluster.hooks.version {
                HooksVersion::V1 => instance_env(instance),
                HooksVersion::V2 => instance::env(cluster, instance),
            },
            HookObject::Group(group) => Env::new().set("GROUP_NAME", group.name.as_str()),
            HookObject::Network(network) => network::env("", network),
        }
    }

    /// The object as the plan's edits leave it; one that is gone as it was last.
    fn after(&self, plan: &Plan) -> HookObject {
        match self {
            HookObject::Cluster => HookObject::Cluster,
            HookObject::Node(before) => {
                let puts = plan.edits.iter().rev();
                let mut puts =
                    puts.filter_map(|edit| if let Edit::NodePut { node } = edit { Some(node) } else { None });
                let last = puts.find(|node| node.uuid == before.uuid);
                HookObject::Node(last.map_or_else(|| before.clone(), |node| Box::new(node.clone())))
            }
            HookObject::Instance(before) => HookObject::Instance(Box::new(instance::after(before, plan))),
            HookObject::Group(before) => {
                let mut puts =
                    plan.edits.iter().rev().filter_map(|edit| {
                        if let Edit::GroupPut { group } = edit { Some(group) } else { None }
                    });
                let last = puts.find(|group| group.uuid == before.uuid);
                HookObject::Group(last.map_or_else(|| before.clone(), |group| Box::new(group.clone())))
            }
            HookObject::Network(before) => {
                let mut puts = plan.edits.iter().rev().filter_map(|edit| {
                    if let Edit::NetworkPut { network } = edit { Some(network) } else { None }
                });
                let last = puts.find(|network| network.uuid == before.uuid);
                HookObject::Network(last.unwrap_or(before).clone())
            }
        }
    }
}

/// The instance before the operation, where an operation proved only what it will be.
pub(crate) fn instance_before<'a>(given: CheckInput<'a>, name: &InstanceName) -> &'a Instance {
    given.cluster.instances.get(name).expect("check proved that it is there")
}

/// The node before the operation.
pub(crate) fn node_before<'a>(given: CheckInput<'a>, name: &NodeName) -> &'a Node {
    given.cluster.nodes.get(name).expect("check proved that it is there")
}

/// The variables of an operation that changes an instance's place: on the master, the old and the new primary.
pub(crate) fn turned(given: CheckInput<'_>, before: &Instance, new_primary: &NodeName) -> Hooks {
    let old_primary = &before.primary;
    let nodes = vec![given.cluster.master.clone(), old_primary.clone(), new_primary.clone()];
    // Empty where there is none, as in Ganeti.
    let secondary = |node: &NodeName| match before.template.has_copies() {
        true => node.to_string(),
        false => String::new(),
    };
    let own = Env::new()
        .set("OLD_PRIMARY", old_primary.as_str())
        .set("NEW_PRIMARY", new_primary.as_str())
        .set("OLD_SECONDARY", secondary(new_primary))
        .set("NEW_SECONDARY", secondary(old_primary));
    Hooks::instance(given, before).at(HookNodes::both(nodes)).with(own)
}

/// A change as scripts see it: empty where it was not asked for.
pub(crate) fn asked(value: Option<bool>) -> &'static str {
    match value {
        Some(true) => "True",
        Some(false) => "False",
        None => "",
    }
}

/// A limit as scripts see it, in whole seconds.
pub(crate) fn seconds(ms: u64) -> String {
    ms.div_ceil(1000).to_string()
}

/// The master node, the primary and the secondaries of an instance, in this order.
pub(crate) fn master_primary_secondaries(cluster: &Cluster, instance: &Instance) -> Vec<NodeName> {
    let mut nodes = vec![cluster.master.clone(), instance.primary.clone()];
    nodes.extend(instance.secondaries());
    nodes
}

/// The variables that every instance operation has (`docs/hooks/rules.md`, below the table of operations).
pub(crate) fn instance_env(instance: &Instance) -> Env {
    Env::new()
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_PRIMARY", instance.primary.as_str())
        .list("INSTANCE_SECONDARIES", &instance.secondaries())
        .set("INSTANCE_DISK_TYPE", instance.template.as_str())
        .set("INSTANCE_DISK_SIZE", instance.disk_size_mib(0).to_string())
        .set("INSTANCE_OS", instance.os.as_str())
}
