//! OP_USER_MODIFY: changes a user's password, groups or second factor, or disables the user.

use serde::{Deserialize, Serialize};

use super::{common, login_policy_set::FactorRule};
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_factor: Option<FactorRule>,
    /// Makes the user's second factor and recovery codes invalid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reset_second_factor: bool,
}

impl UserModify {
    /// Whether it changes at most the password.
    pub(in crate::ops) fn is_password_only(&self) -> bool {
        let UserModify {
            name: _,
            password_hash: _,
            add_groups,
            remove_groups,
            disabled,
            second_factor,
            reset_second_factor,
        } = self;
        add_groups.is_empty()
            && remove_groups.is_empty()
            && disabled.is_none()
            && second_factor.is_none()
            && !reset_second_factor
    }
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
        let mut user = common::managed_user(given, &self.name)?.clone();
        let UserModify {
            name,
            password_hash,
            add_groups,
            remove_groups,
            disabled,
            second_factor,
            reset_second_factor,
        } = self.clone();
        if password_hash.is_none() && self.is_password_only() {
            return Err(Refusal::invalid(
                "nothing to change: specify a password, groups, the second factor, or whether it is disabled"
                    .to_owned(),
            ));
        }
        if !add_groups.is_empty() {
            common::refuse_outside(given.cluster, &user, "groups")?;
        }
        for group in remove_groups {
            user.groups
                .take(&group)
                .ok_or_else(|| Refusal::wrong_state(format!("user {name} is not in group {group}")))?;
        }
        user.groups.extend(add_groups);
        if let Some(rule) = second_factor {
            user.requires_second_factor = rule.is_required();
        }
        if reset_second_factor {
            user.factor_stamp = given.context.seed;
        }
        if password_hash.is_some() || disabled == Some(true) || reset_second_factor {
            user.stamp = given.context.seed;
        }
        user.password_hash = password_hash.or(user.password_hash);
        user.disabled = disabled.unwrap_or(user.disabled);
        let mut plan = common::put_user(user)?;
        if disabled == Some(true) {
            plan = common::suspend_tokens_by(plan, given.cluster, &common::stored(&name));
        }
        Ok(plan)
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
            second_factor: Some(FactorRule::Default),
            reset_second_factor: true,
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
