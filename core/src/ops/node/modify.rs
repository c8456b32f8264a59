//! OP_NODE_MODIFY: marks a node offline, drained or a master candidate, or changes its addresses.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Node, NodeMode},
    names::NodeName,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row,
        common::{
            addresses, hooks, lookup,
            plan_parts::{candidate_add, candidate_remove},
        },
        examples,
    },
    recovery::is_covered,
    text::counted,
};

/// The operation that modifies a node. Absent fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeModify {
    pub name: NodeName,
    /// Not contacted any more.
    pub offline: Option<bool>,
    /// Gets no new instances.
    pub drained: Option<bool>,
    /// May become the master; for admins, since the cluster's keys go with it.
    pub master_candidate: Option<bool>,
    pub primary_ip: Option<IpAddr>,
    pub secondary_ip: Option<IpAddr>,
}

/// Whether the node is offline and drained afterwards.
fn check_marks(op: &NodeModify, given: CheckInput<'_>, node: &Node) -> Result<(bool, bool), Refusal> {
    let name = &node.name;
    let is_master = *name == given.cluster.master || name == given.local;
    if is_master && (op.offline == Some(true) || op.drained == Some(true)) {
        return Err(Refusal::wrong_state(format!(
            "node {name} is the master and cannot be offline or drained"
        )));
    }
    if node.mode() == Some(NodeMode::Maintenance) && op.drained == Some(false) {
        return Err(Refusal::wrong_state(format!(
            "node {name} is in maintenance: run gnt-node maintenance off {name}"
        )));
    }
    let offline = op.offline.unwrap_or(node.offline);
    if offline && op.drained == Some(true) {
        return Err(Refusal::invalid(format!(
            "node {name} cannot be both offline and drained: marking it offline is sufficient"
        )));
    }
    // Offline says all that drained says.
    let drained = !offline && op.drained.unwrap_or(node.drained);
    Ok((offline, drained))
}

/// Offline hosts are not asked for anything, and a master candidate has to answer.
fn check_candidate(before: &Node, after: &Node) -> Result<(), Refusal> {
    let name = &after.name;
    if !after.offline || !after.master_candidate {
        return Ok(());
    }
    if !before.master_candidate {
        return Err(Refusal::node_unavailable(format!(
            "node {name} is marked offline and cannot become a master candidate"
        )));
    }
    if before.primary_ip != after.primary_ip {
        return Err(Refusal::node_unavailable(format!(
            "node {name} is a master candidate and marked offline: change its address when it is online again, in the same \
             command: gnt-node modify --offline no --address {} {name}",
            after.primary_ip
        )));
    }
    Ok(())
}

impl Operation for NodeModify {
    const ROW: Row = Row {
        op_id: "OP_NODE_MODIFY",
        title: "change of",
        action: "modify node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node modify",
        hooks1: None,
        hooks2: Some(HookRow::both(
            "node-modify",
            "OP_NODE_SET_PARAMS",
            "the master and, unless it is being marked offline, the node",
        )),
    };
    /// The node after the change.
    type Checked = Node;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { needs_admin: self.master_candidate.is_some(), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks =
            Locks::within_cluster().exclusive(LockName::Node(&self.name)).shared(LockName::Certificates);
        if self.primary_ip.is_some() || self.secondary_ip.is_some() {
            locks.exclusive(LockName::NodeAddresses)
        } else {
            locks
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Node, Refusal> {
        let node = lookup::node(given.cluster, &self.name)?;
        let NodeModify { name: _, offline, drained, master_candidate, primary_ip, secondary_ip } = self;
        let marks = [offline, drained, master_candidate];
        if marks.iter().all(|mark| mark.is_none()) && primary_ip.is_none() && secondary_ip.is_none() {
            return Err(Refusal::invalid(
                "nothing to change: specify offline, drained, master candidate or an address".to_owned(),
            ));
        }
        if self.name == given.cluster.master && *master_candidate == Some(false) {
            return Err(Refusal::wrong_state(format!(
                "node {} is the master and must remain a master candidate",
                self.name
            )));
        }
        let (offline, drained) = check_marks(self, given, node)?;
        for ip in [primary_ip, secondary_ip].into_iter().flatten() {
            addresses::node_address_free(given.cluster, *ip, &self.name)?;
        }
        let primary_after = primary_ip.unwrap_or(node.primary_ip);
        // A node with one address keeps having one.
        let secondary_default =
            if node.secondary_ip == node.primary_ip { primary_after } else { node.secondary_ip };
        // Flags that an operator sets are not reverted automatically.
        let keeps_mode = match node.mode() {
            Some(NodeMode::Maintenance) => !offline,
            Some(NodeMode::Lost { .. }) => self.offline.is_none(),
            Some(NodeMode::Probation) | None => !offline && self.drained.is_none(),
        };
        let after = Node {
            offline,
            drained,
            out_of_service: node.out_of_service.filter(|_| keeps_mode),
            master_candidate: master_candidate.unwrap_or(node.master_candidate),
            primary_ip: primary_after,
            secondary_ip: secondary_ip.unwrap_or(secondary_default),
            ..node.clone()
        };
        check_candidate(node, &after)?;
        Ok(after)
    }

    fn hooks(&self, given: CheckInput<'_>, _node: &Node) -> Hooks {
        let own = Env::new()
            .set("MASTER_CANDIDATE", hooks::asked(self.master_candidate))
            .set("OFFLINE", hooks::asked(self.offline))
            .set("DRAINED", hooks::asked(self.drained));
        let hooks = Hooks::node(given, hooks::node_before(given, &self.name)).with(own);
        match self.offline {
            // It may be what is wrong: it has no say in this.
            Some(true) => hooks.at(HookNodes::both(vec![given.cluster.master.clone()])),
            Some(false) | None => hooks,
        }
    }

    fn plan(&self, given: CheckInput<'_>, node: &Node) -> Plan {
        let before = hooks::node_before(given, &self.name);
        let mut plan = match (before.master_candidate, node.master_candidate) {
            (false, true) => Plan::new().step(candidate_add(node), candidate_remove(node)),
            // The others reach it where it is. A host that lost its disk is no member of theirs any more: it is given a copy again.
            (true, true)
                if before.primary_ip != node.primary_ip
                    || self.master_candidate == Some(true) && node.name != given.cluster.master =>
            {
                Plan::new().step(candidate_add(node), candidate_add(before))
            }
            // Final, as it can't be taken back: the host may be off, and could not be given a copy again. The other
            // candidates do it among themselves, so it does not fail for that.
            (true, false) => Plan::new().last(candidate_remove(node)),
            // It may have lost its disk, and gets a copy again; one that has one keeps it.
            (true, true) if self.master_candidate == Some(true) => Plan::new().harmless(candidate_add(node)),
            (true, true) | (false, false) => Plan::new(),
        };
        let covered =
            given.cluster.primaries_on(&self.name).filter(|it| is_covered(given.cluster, it)).count();
        if self.offline == Some(true) && covered > 0 {
            let (name, instances) = (&self.name, counted(covered, "instance"));
            plan.warnings.push(format!(
                "marking {name} offline ends the automatic recovery of {instances}: fail over by hand, or resume it with \
                 `gnt-node modify --offline no {name}`"
            ));
        }
        plan.edit(Edit::NodePut { node: node.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let offline = NodeModify {
            name: examples::node_name("node2"),
            offline: Some(true),
            drained: None,
            master_candidate: None,
            primary_ip: None,
            secondary_ip: None,
        };
        let address =
            NodeModify { offline: None, primary_ip: Some(IpAddr::from([192, 0, 2, 52])), ..offline.clone() };
        let candidate = NodeModify { offline: None, master_candidate: Some(true), ..offline.clone() };
        let no_candidate = NodeModify { master_candidate: Some(false), ..offline.clone() };
        let candidates =
            [no_candidate, address.clone()].map(|op| (examples::candidate("node2"), examples::context(), op));
        let others = [offline, address, candidate].map(|op| (examples::cluster(), examples::context(), op));
        others.into_iter().chain(candidates).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn modify(name: &str) -> NodeModify {
        NodeModify { offline: None, name: examples::node_name(name), ..NodeModify::examples().remove(0).2 }
    }

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, op: NodeModify, text: &str| {
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let cluster = examples::cluster();
        let taken = Some(IpAddr::from([192, 0, 2, 3]));
        check(&cluster, modify("node2"), "nothing to change");
        check(
            &cluster,
            NodeModify { offline: Some(true), ..modify("node1") },
            "cannot be offline or drained",
        );
        check(
            &cluster,
            NodeModify { drained: Some(true), ..modify("node1") },
            "cannot be offline or drained",
        );
        check(&cluster, NodeModify { drained: Some(true), ..modify("nodes") }, "there is no node nodes");
        check(
            &cluster,
            NodeModify { secondary_ip: taken, ..modify("node2") },
            "node node3 already has the address",
        );
        let both = NodeModify { offline: Some(true), drained: Some(true), ..modify("node2") };
        check(&cluster, both, "both offline and drained");
        let drained = NodeModify { drained: Some(true), ..modify("node2") };
        check(&examples::offline("node2"), drained, "both offline and drained");
        let candidate = NodeModify { master_candidate: Some(true), ..modify("node2") };
        check(&examples::offline("node2"), candidate.clone(), "offline and cannot become a master candidate");
        let both = NodeModify { offline: Some(true), ..candidate };
        check(&cluster, both, "offline and cannot become a master candidate");
        let mut away = examples::candidate("node2");
        away.nodes.get_mut(&examples::node_name("node2")).unwrap().offline = true;
        let address = NodeModify { primary_ip: Some(IpAddr::from([192, 0, 2, 52])), ..modify("node2") };
        check(&away, address, "gnt-node modify --offline no --address 192.0.2.52 node2");
    }

    #[test]
    fn a_node_with_one_address_keeps_having_one_and_offline_clears_drained() {
        let (cluster, context, op) = NodeModify::examples().remove(1);
        let after = op
            .check(CheckInput {
                cluster: &cluster,
                context: &context,
                local: &cluster.master,
                undone: &[],
                hosts: None,
            })
            .unwrap();
        assert_eq!(after.primary_ip, after.secondary_ip);
        let cluster = examples::drained("node2");
        let op = NodeModify { offline: Some(true), ..modify("node2") };
        let after = op
            .check(CheckInput {
                cluster: &cluster,
                context: &context,
                local: &cluster.master,
                undone: &[],
                hosts: None,
            })
            .unwrap();
        assert_eq!((after.offline, after.drained), (true, false));
    }
}
