//! OP_USER_ADD: adds a user to the cluster's store.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{Secret, User},
    locks::Locks,
    model::Cluster,
    names::{GroupName, UserName},
    ops::{
        CheckInput, NeededRelease, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserAdd {
    pub name: UserName,
    pub password_hash: Option<Secret>,
    pub groups: Vec<GroupName>,
}

impl Operation for UserAdd {
    const ROW: Row = Row {
        op_id: "OP_USER_ADD",
        title: "creation of user",
        action: "add user",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-user add",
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
        Properties { needs_release: Some(NeededRelease::ACCESS), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        if given.cluster.access.users.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!("user {} already exists", self.name)));
        }
        let UserAdd { name, password_hash, groups } = self.clone();
        let groups = groups.into_iter().collect();
        common::put_user(User { name, password_hash, groups, disabled: false, stamp: given.context.seed })
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = UserAdd {
            name: examples::label("bob"),
            password_hash: None,
            groups: vec![examples::label("devs")],
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
