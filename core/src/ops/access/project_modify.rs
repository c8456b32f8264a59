//! OP_PROJECT_MODIFY: changes a project's quota and what it may use. Its instances keep what they have.

use serde::{Deserialize, Serialize};

use super::{common, project_settings::ProjectSettings};
use crate::{
    locks::Locks,
    model::Cluster,
    names::ProjectName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectModify {
    pub name: ProjectName,
    pub settings: ProjectSettings,
}

impl Operation for ProjectModify {
    const ROW: Row = Row {
        op_id: "OP_PROJECT_MODIFY",
        title: "change of project",
        action: "modify project",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-project modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let project = given.cluster.project_named(&self.name)?;
        if self.settings == ProjectSettings::default() {
            return Err(Refusal::invalid(
                "nothing to change: specify a quota, a description or a list".to_owned(),
            ));
        }
        self.settings.plan(given.cluster, project.clone())
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = ProjectModify { name: examples::label("blue"), settings: ProjectSettings::example() };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
