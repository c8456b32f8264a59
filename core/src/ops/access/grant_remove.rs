//! OP_GRANT_REMOVE: takes a role from a user or a group, with immediate effect.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{CallerKind, Grantee, Subject},
    locks::Locks,
    model::Cluster,
    names::ProjectName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRemove {
    pub subject: Subject,
    pub is_group: bool,
    /// `None` for the whole cluster.
    pub project: Option<ProjectName>,
}

impl Operation for GrantRemove {
    const ROW: Row = Row {
        op_id: "OP_GRANT_REMOVE",
        title: "removal of a grant of",
        action: "remove a grant of",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-grant remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.subject.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { revokes: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let project = common::scope(given.cluster, self.project.as_ref(), None)?;
        let grantee = Grantee { is_group: self.is_group, subject: self.subject.clone() };
        let place =
            self.project.as_ref().map_or("on the whole cluster".to_owned(), |it| format!("in project {it}"));
        match common::set_role(given.cluster, grantee.clone(), project, None) {
            (Some(_), edit) => Ok(Plan::new().edit(edit)),
            (None, _) => {
                Err(Refusal::not_found(format!("{grantee} has no grant {place}: see gnt-grant list")))
            }
        }
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = GrantRemove {
            subject: Subject { kind: CallerKind::Password, name: "alice".to_owned() },
            is_group: false,
            project: Some(examples::label("blue")),
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
