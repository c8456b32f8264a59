//! OP_SECURITY_GROUP_ADD: adds a security group to the cluster or a project.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    firewall::{Rule, SecurityGroup},
    locks::{LockName, Locks},
    model::Cluster,
    names::SecurityGroupName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::plan_parts, examples,
    },
};

/// These bound the rules that one owner can make a node load.
const CLUSTER_GROUPS_MAX: usize = 1024;
const PROJECT_GROUPS_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityGroupAdd {
    pub name: SecurityGroupName,
    pub rules: Vec<Rule>,
}

impl Operation for SecurityGroupAdd {
    const ROW: Row = Row {
        op_id: "OP_SECURITY_GROUP_ADD",
        title: "addition of security group",
        action: "add security group",
        object: ObjectKind::SecurityGroup,
        required_role: RequiredRole::Team(&["name", "rules"]),
        command: "gnt-firewall add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = SecurityGroup;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::SecurityGroup(&self.name));
        match self.name.project() {
            Some(project) => locks.shared(LockName::Project(&project)),
            None => locks,
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<SecurityGroup, Refusal> {
        let (cluster, name) = (given.cluster, &self.name);
        let project = name.project();
        if let Some(project) = &project {
            let explain =
                |why: Refusal| why.reworded(format!("a name with a dot is PROJECT.NAME, and {why}"));
            cluster.project_named(project).map_err(explain)?;
        }
        if cluster.security_groups.contains_key(name) {
            return Err(Refusal::already_exists(format!("security group {name} already exists")));
        }
        let (owner, limit) = match project {
            Some(_) => ("a project", PROJECT_GROUPS_MAX),
            None => ("the cluster", CLUSTER_GROUPS_MAX),
        };
        if cluster.security_groups.keys().filter(|it| it.project() == project).count() >= limit {
            return Err(Refusal::no_capacity(format!("{owner} can have at most {limit} security groups")));
        }
        let group = SecurityGroup {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: name.clone(),
            rules: self.rules.iter().cloned().collect(),
            serial: 1,
        };
        common::check_rules(cluster, &group)?;
        Ok(group)
    }

    fn plan(&self, given: CheckInput<'_>, group: &SecurityGroup) -> Plan {
        common::plan(given.cluster, group)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let rules = ["in tcp/5432 from group:web", "out any to any"].map(examples::label).into();
        let op = SecurityGroupAdd { name: examples::label("db"), rules };
        vec![(examples::with_firewall(examples::networked()), examples::context(), op)]
    }
}
