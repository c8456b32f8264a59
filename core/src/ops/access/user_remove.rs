//! OP_USER_REMOVE: removes a user with its tokens and grants, so that a later user of that name inherits nothing.
//! The tokens that the user has made for others are suspended.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{Grantee, Key},
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::UserName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRemove {
    pub name: UserName,
}

impl Operation for UserRemove {
    const ROW: Row = Row {
        op_id: "OP_USER_REMOVE",
        title: "removal of user",
        action: "remove user",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-user remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { revokes: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        common::managed_user(given, &self.name)?;
        let subject = common::stored(&self.name);
        let plan = common::suspend_tokens_by(Plan::new(), given.cluster, &subject);
        let keys = [Key::Grants(Grantee { is_group: false, subject }), Key::User(self.name.clone())];
        let tokens = common::remove_tokens(given.cluster, |token| token.user == self.name);
        Ok(tokens.chain(keys.map(|key| Edit::AccessRemove { key })).fold(plan, Plan::edit))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = UserRemove { name: examples::label("alice") };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
