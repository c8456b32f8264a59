//! OP_LOGIN_POLICY_SET: sets whether stored users need a second factor. Sessions without one then end.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{LoginPolicy, Record},
    locks::Locks,
    model::Cluster,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

/// The need of one user for a second factor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FactorRule {
    Required,
    Optional,
    /// The cluster's policy decides.
    Default,
}

impl FactorRule {
    pub const EXPECTED: &str = "expected required, optional or default";

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Required => "required",
            Self::Optional => "optional",
            Self::Default => "default",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        [Self::Required, Self::Optional, Self::Default].into_iter().find(|it| it.as_str() == text)
    }

    pub(super) fn is_required(self) -> Option<bool> {
        (self != Self::Default).then_some(self == Self::Required)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginPolicySet {
    pub requires_second_factor: bool,
}

impl Operation for LoginPolicySet {
    const ROW: Row = Row {
        op_id: "OP_LOGIN_POLICY_SET",
        title: "change of the login policy of",
        action: "change the login policy of",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-user policy",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, _given: CheckInput<'_>) -> Result<(), Refusal> {
        Ok(())
    }

    fn plan(&self, _given: CheckInput<'_>, (): &()) -> Plan {
        let LoginPolicySet { requires_second_factor } = *self;
        let mut plan = Plan::new();
        if requires_second_factor {
            plan.warnings.push(
"a program that sends a password now needs a token, or gnt-user modify --second-factor optional".to_owned(),
);
        }
        plan.edit(common::put(Record::LoginPolicy(LoginPolicy { requires_second_factor })))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(examples::with_team(), examples::context(), LoginPolicySet { requires_second_factor: true })]
    }
}
