//! OP_GRANT_ADD: gives a user or a group a role, in place of the one that it has there.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{CallerKind, Grantee, Subject},
    certificates::ClientRole,
    locks::Locks,
    model::Cluster,
    names::ProjectName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

/// Bounds what the admin of a project adds to the store.
const PROJECT_GRANTS_MAX: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantAdd {
    pub subject: Subject,
    pub is_group: bool,
    /// `None` for the whole cluster.
    pub project: Option<ProjectName>,
    pub role: ClientRole,
}

impl Operation for GrantAdd {
    const ROW: Row = Row {
        op_id: "OP_GRANT_ADD",
        title: "grant for",
        action: "grant a role to",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-grant add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.subject.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let (cluster, Subject { kind, name }) = (given.cluster, &self.subject);
        let project = common::scope(cluster, self.project.as_ref(), None)?;
        let is_confined = given.context.is_confined;
        let grantee = Grantee { is_group: self.is_group, subject: self.subject.clone() };
        let mut on_cluster = cluster.access.grants.get(&grantee).and_then(|it| it.rights.cluster);
        match (kind, self.is_group) {
            (CallerKind::Password, false) => {
                let known = cluster.access.users.keys().map(|it| it.as_str()).filter(|_| !is_confined);
                let user = cluster.access.user(name).ok_or_else(|| Refusal::unknown("user", name, known))?;
                if user.project != project {
                    common::refuse_outside(cluster, user, "a role elsewhere")?;
                }
            }
            (CallerKind::Certificate, false) => {
                let client = cluster.clients.values().find(|it| it.name.as_str() == name);
                let known = cluster.clients.keys().map(|it| it.as_str()).filter(|_| !is_confined);
                let client = client.ok_or_else(|| Refusal::unknown("client", name, known))?;
                on_cluster = on_cluster.max(client.project.is_none().then_some(client.role));
            }
            (CallerKind::Local | CallerKind::Oidc, _) | (CallerKind::Password, true) => {}
            (CallerKind::Certificate, true) => {
                return Err(Refusal::invalid("certificates have no groups".to_owned()));
            }
            (CallerKind::Token | CallerKind::System, _) => {
                return Err(Refusal::invalid(
                    "only local, certificate, password and oidc callers have grants".to_owned(),
                ));
            }
        }
        let others = cluster.access.grants.values().filter(|it| it.grantee != grantee);
        let granted =
            others.filter(|it| project.is_some_and(|project| it.rights.projects.contains_key(&project)));
        if is_confined && granted.count() >= PROJECT_GRANTS_MAX {
            return Err(Refusal::no_capacity(format!(
                "the project has {PROJECT_GRANTS_MAX} grants: remove one first"
            )));
        }
        let mut plan = Plan::new();
        let mut groups = cluster.access.users.values().flat_map(|user| &user.groups);
        if self.is_group && *kind == CallerKind::Password && groups.all(|group| group.as_str() != name) {
            plan.warnings.push(format!("no user of the cluster is in group {name} yet"));
        }
        if let Some(role) = on_cluster.filter(|_| project.is_some() && !is_confined) {
            plan.warnings.push(format!("{grantee} keeps the role {} on the whole cluster", role.as_str()));
        }
        Ok(plan.edit(common::set_role(cluster, grantee, project, Some(self.role)).1))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = GrantAdd {
            subject: Subject { kind: CallerKind::Password, name: "alice".to_owned() },
            is_group: false,
            project: None,
            role: ClientRole::Reader,
        };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
