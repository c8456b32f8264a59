//! OP_TOKEN_REMOVE: revokes an API token with immediate effect.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::Key,
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::{TokenName, UserName},
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRemove {
    pub user: UserName,
    pub name: TokenName,
}

impl Operation for TokenRemove {
    const ROW: Row = Row {
        op_id: "OP_TOKEN_REMOVE",
        title: "removal of token",
        action: "remove token",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Owner,
        command: "gnt-token remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        format!("{}/{}", self.user, self.name)
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { revokes: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let key = Key::Token(common::token(given, &self.user, &self.name)?.secret_sha256.0.clone());
        Ok(Plan::new().edit(Edit::AccessRemove { key }))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = TokenRemove { user: examples::label("alice"), name: examples::label("ci") };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
