//! The access decision.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Caller;
use crate::{certificates::ClientRole, refusal::Refusal};

/// Roles on the whole cluster and in projects. The default is none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    pub cluster: Option<ClientRole>,
    /// At most that of an operator, so that no check for an admin can mistake a project's for the cluster's.
    pub projects: BTreeMap<Uuid, ClientRole>,
    /// The projects whose members it manages, besides being their operator.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub administered: BTreeSet<Uuid>,
}

/// The role that a request requires, and where.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Cluster(ClientRole),
    Project(Uuid, ClientRole),
    /// In any project. The objects that the request concerns are then checked one by one.
    Somewhere(ClientRole),
}

/// Decides a request. Either way, it returns the role that the caller has there.
pub fn decide(rights: &Rights, need: Need) -> Result<ClientRole, Option<ClientRole>> {
    let (in_project, needed) = match need {
        Need::Cluster(role) => (None, role),
        Need::Project(project, role) => (rights.projects.get(&project), role),
        Need::Somewhere(role) => (rights.projects.values().max(), role),
    };
    let held = rights.cluster.max(in_project.copied());
    held.filter(|held| *held >= needed).ok_or(held)
}

impl Rights {
    /// Returns one role, in a project or else on the cluster.
    pub fn of(project: Option<Uuid>, role: Option<ClientRole>) -> Self {
        let mut rights = Rights::default();
        rights.set(project, role);
        rights
    }

    /// Replaces one role, and returns the former one.
    pub(crate) fn set(&mut self, project: Option<Uuid>, role: Option<ClientRole>) -> Option<ClientRole> {
        match (project, role) {
            (None, _) => std::mem::replace(&mut self.cluster, role),
            (Some(project), Some(role)) => self.projects.insert(project, role.min(ClientRole::Operator)),
            (Some(project), None) => self.projects.remove(&project),
        }
    }

    /// Replaces one grant, which may make it a project's admin, and returns the former role.
    pub(crate) fn grant(&mut self, project: Option<Uuid>, role: Option<ClientRole>) -> Option<ClientRole> {
        if let Some(project) = project {
            self.administered.remove(&project);
            self.administered.extend((role == Some(ClientRole::Admin)).then_some(project));
        }
        self.set(project, role)
    }

    /// Iterates over the roles as they were granted, each with its project.
    pub fn granted(&self) -> impl Iterator<Item = (Option<Uuid>, ClientRole)> {
        let is_admin = |project: Option<Uuid>| project.is_some_and(|it| self.administered.contains(&it));
        self.iter()
            .map(move |(project, role)| (project, if is_admin(project) { ClientRole::Admin } else { role }))
    }

    /// Iterates over the roles, each with its project.
    pub fn iter(&self) -> impl Iterator<Item = (Option<Uuid>, ClientRole)> {
        let in_projects = self.projects.iter().map(|(project, role)| (Some(*project), *role));
        self.cluster.map(|role| (None, role)).into_iter().chain(in_projects)
    }

    /// Returns the higher role of both everywhere.
    #[must_use]
    pub fn with(mut self, other: &Rights) -> Self {
        for (project, role) in other.iter() {
            let former = self.set(project, None);
            self.set(project, former.max(Some(role)));
        }
        self.administered.extend(&other.administered);
        self
    }

    /// Lowers each role to a ceiling, and keeps only the role in one project.
    #[must_use]
    pub fn narrowed(mut self, ceiling: Option<ClientRole>, project: Option<Uuid>) -> Self {
        if let Some(ceiling) = ceiling {
            self.cluster.iter_mut().chain(self.projects.values_mut()).for_each(|it| *it = ceiling.min(*it));
        }
        let may_administer = ceiling.is_none_or(|it| it == ClientRole::Admin);
        self.administered.retain(|it| may_administer && project.is_none_or(|only| only == *it));
        match project {
            Some(only) => {
                Rights { administered: self.administered.clone(), ..Rights::of(project, self.role_in(only)) }
            }
            None => self,
        }
    }

    /// Whether these allow everything that the others do.
    pub fn include(&self, other: &Rights) -> bool {
        let administers_all =
            self.allow(None, ClientRole::Admin) || self.administered.is_superset(&other.administered);
        administers_all && other.iter().all(|(project, role)| self.allow(project, role))
    }

    /// Whether they have a role in a project, or else on the cluster.
    pub fn allow(&self, project: Option<Uuid>, role: ClientRole) -> bool {
        decide(self, project.map_or(Need::Cluster(role), |project| Need::Project(project, role))).is_ok()
    }

    pub fn role_in(&self, project: Uuid) -> Option<ClientRole> {
        decide(self, Need::Project(project, ClientRole::Reader)).ok()
    }

    pub fn highest(&self) -> Option<ClientRole> {
        decide(self, Need::Somewhere(ClientRole::Reader)).ok()
    }

    /// Whether they show no more than some projects.
    pub fn is_confined(&self) -> bool {
        !self.allow(None, ClientRole::Reader)
    }
}

/// The refusal of a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("{0}")]
    Forbidden(String),
    /// The object does not exist, or the caller must not learn that it does.
    #[error("{0}")]
    Unknown(Refusal),
    /// The caller's project may not use something that the request names.
    #[error("{0}")]
    Unlisted(Refusal),
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Forbidden(why) => Refusal::permission_denied(why),
            Denial::Unknown(why) | Denial::Unlisted(why) => why,
        }
    }
}

/// A caller with its present rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub caller: Caller,
    pub rights: Rights,
    /// The role of the gateway's certificate, to which `rights` are lowered.
    pub ceiling: Option<ClientRole>,
    /// Whether the master has checked its password or its single sign-on.
    pub has_session: bool,
}

impl Principal {
    pub fn new(caller: Caller, rights: Rights) -> Self {
        Principal {
            caller: Caller { role: rights.highest(), ..caller },
            rights,
            ceiling: None,
            has_session: false,
        }
    }

    /// Applies [`decide`], and words the refusal of `what`.
    pub fn require(&self, need: Need, what: &str) -> Result<ClientRole, Denial> {
        decide(&self.rights, need).map_err(|held| {
            let (Need::Cluster(needed) | Need::Project(_, needed) | Need::Somewhere(needed)) = need;
            let place = match need {
                Need::Cluster(_) if !self.rights.projects.is_empty() => " on the whole cluster",
                Need::Project(..) => " in its project",
                Need::Cluster(_) | Need::Somewhere(_) => "",
            };
            let (needed, held) = (needed.as_str(), held.map_or("no role", ClientRole::as_str));
            let (caller, there) = (self.caller.subject(), if place.is_empty() { "" } else { " there" });
            Denial::Forbidden(format!("{what} requires the role {needed}{place}; {caller} has {held}{there}"))
        })
    }
}
