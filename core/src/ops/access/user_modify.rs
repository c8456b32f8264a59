//! OP_USER_MODIFY: changes a user's password or groups, or disables the user.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::Secret,
    locks::Locks,
    model::Cluster,
    names::{GroupName, UserName},
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserModify {
    pub name: UserName,
    pub password_hash: Option<Secret>,
    pub add_groups: Vec<GroupName>,
    pub remove_groups: Vec<GroupName>,
    pub disabled: Option<bool>,
}

impl Operation for UserModify {
    const ROW: Row = Row {
        op_id: "OP_USER_MODIFY",
        title: "change of user",
        action: "modify user",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Owner,
        command: "gnt-user modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {
        self.password_hash.iter_mut().for_each(Secret::redact);
    }

    fn properties(&self) -> Properties {
        Properties { revokes: self.disabled == Some(true), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let mut user = common::user(given.cluster, self.name.as_str())?.clone();
        let UserModify { name, password_hash, add_groups, remove_groups, disabled } = self.clone();
        if password_hash.is_none() && disabled.is_none() && add_groups.is_empty() && remove_groups.is_empty()
        {
            return Err(Refusal::invalid(
                "nothing to change: specify a password, groups, or whether it is disabled".to_owned(),
            ));
        }
        for group in remove_groups {
            user.groups
                .take(&group)
                .ok_or_else(|| Refusal::wrong_state(format!("user {name} is not in group {group}")))?;
        }
        user.groups.extend(add_groups);
        if password_hash.is_some() || disabled == Some(true) {
            user.stamp = given.context.seed;
        }
        user.password_hash = password_hash.or(user.password_hash);
        user.disabled = disabled.unwrap_or(user.disabled);
        common::put_user(user)
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = UserModify {
            name: examples::label("alice"),
            password_hash: None,
            add_groups: vec![examples::label("devs")],
            remove_groups: Vec::new(),
            disabled: Some(true),
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
