//! A user's roles, as the master reports them. They select what pages offer; the master checks each call itself.

use std::collections::BTreeMap;

use muster_client::Master;
use muster_proto::{
    transport::{ClientRole, Role},
    v1::GetCallerResponse,
};

use crate::{
    answer::Refusal,
    auth::{Credential, User},
};

/// The roles that decide how a page looks. Users with equal values can share its rendering.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Roles {
    pub(crate) cluster: Role,
    pub(crate) projects: BTreeMap<String, Role>,
    /// The projects whose members the user manages.
    pub(crate) administered: Vec<String>,
    /// The subject of a confined user, who also sees own jobs outside any project.
    subject: Option<(String, String)>,
    /// Equal for users who see the same objects; empty for the whole cluster.
    pub(crate) view: String,
}

pub(crate) fn role_named(name: &str) -> Option<Role> {
    name.parse::<ClientRole>().ok().map(Role::from)
}

impl Roles {
    pub(crate) fn on_cluster(cluster: Role) -> Self {
        Self {
            cluster,
            projects: BTreeMap::new(),
            administered: Vec::new(),
            subject: None,
            view: String::new(),
        }
    }

    pub(crate) fn is_confined(&self) -> bool {
        self.cluster == Role::None
    }

    /// Returns the highest role anywhere.
    pub(crate) fn highest(&self) -> Role {
        self.projects.values().copied().fold(self.cluster, Role::max)
    }

    pub(crate) fn within(&self, project: &str) -> Role {
        self.projects.get(project).map_or(self.cluster, |role| self.cluster.max(*role))
    }

    /// Whether the user's operations have the limits of a project: no nodes, no paths, and only some parameters.
    pub(crate) fn is_restricted(&self) -> bool {
        self.is_confined() || self.cluster < Role::Operator && self.highest() >= Role::Operator
    }

    /// Lists the projects in which a grant makes the user an operator.
    pub(crate) fn operated(&self) -> impl Iterator<Item = &str> {
        self.projects.iter().filter(|(_, role)| **role >= Role::Operator).map(|(name, _)| name.as_str())
    }

    /// Describes them for a page's header.
    pub(crate) fn summary(&self) -> String {
        let higher = Vec::from_iter(self.projects.iter().filter(|(_, role)| **role > self.cluster));
        let projects = match higher[..] {
            [] if self.is_confined() => "no role".to_owned(),
            [] => return self.cluster.to_string(),
            [(project, _)] if self.administered.contains(project) => format!("admin in {project}"),
            [(project, role)] => format!("{role} in {project}"),
            _ => format!("{} projects", higher.len()),
        };
        if self.is_confined() { projects } else { format!("{}, {projects}", self.cluster) }
    }
}

/// A user's name and roles.
pub(crate) struct Rights {
    pub(crate) name: String,
    /// Whether the cluster stores the user, who then has a password and tokens to manage.
    pub(crate) is_stored: bool,
    pub(crate) roles: Roles,
}

impl Rights {
    /// Returns a connection that acts for a user, and the user's current rights. For the users file it makes no call.
    pub(crate) async fn fetch(gateway: &Master, user: &User) -> Result<(Master, Self), Refusal> {
        let (master, caller) = user.connect(gateway).await?;
        let rights = match &user.credential {
            Credential::File { name, role } => {
                Self { name: name.clone(), is_stored: false, roles: Roles::on_cluster(*role) }
            }
            Credential::Secret(_) => caller.unwrap_or_default().into(),
        };
        Ok((master, rights))
    }
}

impl From<GetCallerResponse> for Rights {
    fn from(response: GetCallerResponse) -> Self {
        let caller = response.caller.unwrap_or_default();
        let mut roles = Roles::on_cluster(role_named(&response.cluster_role).unwrap_or(Role::None));
        let projects = response.project_roles.into_iter();
        roles.projects = projects.filter_map(|(name, role)| Some((name, role_named(&role)?))).collect();
        roles.administered = response.administered_projects;
        if roles.is_confined() {
            roles.subject = Some((caller.kind.clone(), caller.name.clone()));
            roles.view = format!("confined:{}", response.view);
        }
        Self { name: caller.name, is_stored: caller.kind == "password", roles }
    }
}
