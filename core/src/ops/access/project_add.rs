//! OP_PROJECT_ADD: adds a project.

use serde::{Deserialize, Serialize};

use super::{common, project_settings::ProjectSettings};
use crate::{
    access::Project,
    locks::Locks,
    model::Cluster,
    names::ProjectName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectAdd {
    pub name: ProjectName,
    pub settings: ProjectSettings,
}

impl Operation for ProjectAdd {
    const ROW: Row = Row {
        op_id: "OP_PROJECT_ADD",
        title: "creation of project",
        action: "add project",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-project add",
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
        if given.cluster.project_named(&self.name).is_ok() {
            return Err(Refusal::already_exists(format!("project {} already exists", self.name)));
        }
        self.settings.plan(given.cluster, Project::new(given.context.seed, self.name.clone()))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = ProjectAdd { name: examples::label("red"), settings: ProjectSettings::example() };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
