//! OP_SECURITY_GROUP_REMOVE: removes a security group that nothing uses.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    firewall::SecurityGroup,
    locks::{LockName, Locks},
    model::Cluster,
    names::SecurityGroupName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityGroupRemove {
    pub name: SecurityGroupName,
}

impl Operation for SecurityGroupRemove {
    const ROW: Row = Row {
        op_id: "OP_SECURITY_GROUP_REMOVE",
        title: "removal of security group",
        action: "remove security group",
        object: ObjectKind::SecurityGroup,
        required_role: RequiredRole::Team(&["name"]),
        command: "gnt-firewall remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::SecurityGroup(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        let (cluster, name) = (given.cluster, &self.name);
        cluster.security_group(name)?;
        let names_it = |other: &&SecurityGroup| {
            other.name != *name && other.rules.iter().any(|rule| rule.peer.group() == Some(name))
        };
        let networks = cluster.networks.values().filter(|it| it.security_groups.0.contains(name));
        let mut users = networks
            .map(|it| format!("network {}", it.name))
            .chain(cluster.members_of(name).map(|(it, index)| format!("NIC {index} of {}", it.name)))
            .chain(
                cluster.security_groups.values().filter(names_it).map(|it| format!("a rule of {}", it.name)),
            );
        match users.next() {
            Some(user) => Err(Refusal::in_use(format!("{user} uses it"))),
            None => Ok(()),
        }
    }

    fn plan(&self, _given: CheckInput<'_>, (): &()) -> Plan {
        Plan::new().edit(Edit::SecurityGroupRemove { group: self.name.clone() })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = SecurityGroupRemove { name: examples::label("ssh") };
        vec![(examples::with_firewall(examples::networked()), examples::context(), op)]
    }
}
