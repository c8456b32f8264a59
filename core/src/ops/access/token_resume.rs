//! OP_TOKEN_RESUME: makes a suspended API token valid again.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::Caller,
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::{TokenName, UserName},
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenResume {
    pub user: UserName,
    pub name: TokenName,
}

impl Operation for TokenResume {
    const ROW: Row = Row {
        op_id: "OP_TOKEN_RESUME",
        title: "resumption of token",
        action: "resume token",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-token resume",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        format!("{}/{}", self.user, self.name)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let token = common::token(given, &self.user, &self.name)?;
        if !token.is_suspended() {
            return Err(Refusal::wrong_state("it is not suspended".to_owned()));
        }
        let mut plan = Plan::new();
        if common::user(given.cluster, self.user.as_str())?.disabled {
            plan.warnings.push(format!("it works only after gnt-user modify --enable {}", self.user));
        }
        plan.edits.extend(token.resume(given.context.caller.as_deref().map(Caller::owner)));
        Ok(plan)
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let mut cluster = examples::with_team();
        let token = cluster.access.tokens.values().next().expect("the team has a token").clone();
        for edit in token.suspend() {
            if let Edit::AccessRemove { key } = edit {
                cluster.access.remove(&key);
            } else if let Edit::AccessPut { record } = edit {
                cluster.access.put(*record);
            }
        }
        vec![(cluster, examples::context(), TokenResume { user: token.user, name: token.name })]
    }
}
