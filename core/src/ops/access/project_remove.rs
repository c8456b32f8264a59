//! OP_PROJECT_REMOVE: removes an empty project, with the grants and tokens for it.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    access::{DEFAULT_PROJECT, Key},
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::ProjectName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, common::trash,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectRemove {
    pub name: ProjectName,
}

impl Operation for ProjectRemove {
    const ROW: Row = Row {
        op_id: "OP_PROJECT_REMOVE",
        title: "removal of project",
        action: "remove project",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-project remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::locks().exclusive(LockName::Project(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let cluster = given.cluster;
        let uuid = cluster.project_named(&self.name)?.uuid;
        if uuid == DEFAULT_PROJECT {
            return Err(Refusal::invalid("every cluster has the default project".to_owned()));
        }
        let instances = cluster.instances.in_project(uuid).map(|it| format!("instance {}", it.name));
        let backups = cluster.exports.values().filter(|it| it.project == Some(uuid));
        let clients = cluster.clients.values().filter(|it| it.project == Some(uuid));
        let users = cluster.access.users.values().filter(|it| it.project == Some(uuid));
        let groups =
            cluster.security_groups.keys().filter(|name| name.project().as_ref() == Some(&self.name));
        let mut contents = instances
            .chain(users.map(|it| format!("user {}", it.name)))
            .chain(cluster.images_of(uuid).map(|it| format!("image {}", it.name)))
            .chain(groups.map(|name| format!("security group {name}")))
            .chain(backups.map(|it| format!("{} on {}", it.describe(), it.node)))
            .chain(clients.map(|it| format!("the certificate of client {}", it.name)));
        if let Some(first) = contents.next() {
            return Err(Refusal::in_use(format!("it is not empty: it has {first}")));
        }
        let entries = Vec::from_iter(cluster.trash.values().filter(|entry| entry.project == uuid));
        trash::refuse_pinned(&entries)?;
        let grants = cluster.access.grants.values().filter(|it| it.rights.projects.contains_key(&uuid));
        let grants = grants.map(|it| common::set_role(cluster, it.grantee.clone(), Some(uuid), None).1);
        let tokens = common::remove_tokens(cluster, |token| token.project == Some(uuid));
        Ok(grants
            .chain(tokens)
            .fold(trash::plan_discard(Plan::new(), cluster, &entries), Plan::edit)
            .edit(Edit::AccessRemove { key: Key::Project(uuid) }))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = ProjectRemove { name: examples::label("blue") };
        vec![(examples::with_team(), examples::context(), op)]
    }
}
