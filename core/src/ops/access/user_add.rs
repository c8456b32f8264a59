//! OP_USER_ADD: adds a user to the cluster's store.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{common, login_policy_set::FactorRule};
use crate::{
    access::{Secret, User},
    locks::Locks,
    model::Cluster,
    names::{GroupName, ProjectName, UserName},
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

const PROJECT_USERS_MAX: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserAdd {
    pub name: UserName,
    pub password_hash: Option<Secret>,
    pub groups: Vec<GroupName>,
    /// The project whose admins manage the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_factor: Option<FactorRule>,
}

impl UserAdd {
    /// Returns the project that is to manage the user.
    fn check_project(&self, cluster: &Cluster, name: &ProjectName) -> Result<Uuid, Refusal> {
        let project = cluster.project_named(name)?;
        if !project.is_prefix_of(self.name.as_str()) {
            return Err(Refusal::invalid(format!(
                "the users of project {name} have names such as {name}.{}",
                self.name
            )));
        }
        if cluster.access.users.values().filter(|it| it.project == Some(project.uuid)).count()
            >= PROJECT_USERS_MAX
        {
            return Err(Refusal::no_capacity(format!(
                "project {name} has {PROJECT_USERS_MAX} users: remove one first"
            )));
        }
        Ok(project.uuid)
    }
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

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        if given.cluster.access.users.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!("user {} already exists", self.name)));
        }
        let mut user = User {
            password_hash: self.password_hash.clone(),
            groups: self.groups.iter().cloned().collect(),
            requires_second_factor: self.second_factor.and_then(FactorRule::is_required),
            ..User::new(self.name.clone(), given.context.seed)
        };
        if let Some(name) = &self.project {
            user.project = Some(self.check_project(given.cluster, name)?);
        }
        if !user.groups.is_empty() {
            common::refuse_outside(given.cluster, &user, "groups")?;
        }
        common::put_user(user)
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = UserAdd {
            name: examples::label("bob"),
            password_hash: None,
            groups: vec![examples::label("devs")],
            project: None,
            second_factor: Some(FactorRule::Required),
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
