//! Authorization of a submitted operation: finds what it needs, and lets [`crate::access::decide`] judge.

use std::collections::BTreeSet;

use crate::{
    access::{Caller, CallerKind, Denial, Need, Principal, Project, ProjectRef},
    catalogue::Purpose,
    certificates::ClientRole::{self, Admin, Operator},
    model::{Cluster, TrashEntry},
    ops::{InstanceAdd, InstanceApply, Op, RequiredRole, backup, common::lookup},
};

/// The result of a successful authorization.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorized {
    /// With the role that allows the operation.
    pub caller: Caller,
    /// The project in which it has that role, unless it has it on the whole cluster.
    pub confined_to: Option<ProjectRef>,
}

impl Op {
    /// Checks that a caller may submit it, and completes its names from what that caller sees.
    pub fn authorize(&mut self, cluster: Option<&Cluster>, who: &Principal) -> Result<Authorized, Denial> {
        if let Op::InstanceWhileStopped(op) = self {
            return op.job.authorize(cluster, who);
        }
        let authorized = |role: Option<ClientRole>, confined_to| Authorized {
            caller: Caller { role, ..who.caller.clone() },
            confined_to,
        };
        if let Some(cluster) = cluster {
            self.authorize_trash(cluster, who)?;
        }
        let required = self.required_role();
        let needed = match required {
            RequiredRole::Team(_) | RequiredRole::Operator => Operator,
            RequiredRole::Owner | RequiredRole::Admin | RequiredRole::Local => Admin,
        };
        if required == RequiredRole::Local
            && !(who.caller.kind == CallerKind::Local && who.rights.allow(None, Admin))
        {
            let title = self.title();
            return Err(Denial::Forbidden(format!(
                "{title} must be requested on the host itself, by root or the daemon's user"
            )));
        }
        match (who.require(Need::Cluster(needed), &self.title()), required, cluster) {
            (Ok(role), ..) => {
                cluster.into_iter().for_each(|cluster| self.write_out_names(cluster));
                Ok(authorized(Some(role), None))
            }
            (Err(denial), RequiredRole::Team(_), Some(cluster)) if !who.rights.projects.is_empty() => {
                let project = self.authorize_team(cluster, who)?.ok_or(denial)?;
                Ok(authorized(Some(Operator), Some(project)))
            }
            (Err(_), RequiredRole::Owner, Some(cluster)) if self.is_self_service(who) => {
                if let Op::TokenAdd(token) = self {
                    token.role = token.role.into_iter().chain(who.ceiling).min();
                    let project =
                        token.project.as_ref().map(|name| cluster.visible_project(&who.rights, name));
                    project.transpose().map_err(Denial::Unknown)?;
                }
                Ok(authorized(who.rights.highest(), None))
            }
            (Err(denial), RequiredRole::Owner | RequiredRole::Admin, Some(cluster)) => {
                let project = self.authorize_delegated(cluster, who)?.ok_or(denial)?;
                Ok(authorized(Some(Operator), Some(project.to_ref())))
            }
            (Err(denial), ..) => Err(denial),
        }
    }

    /// Hides the trash of other projects, and leaves the decision about writes that exist nowhere else to admins.
    fn authorize_trash(&self, cluster: &Cluster, who: &Principal) -> Result<(), Denial> {
        let Some(uuid) = self.trash_entry() else { return Ok(()) };
        match cluster.trash.get(&uuid).filter(|entry| who.rights.role_in(entry.project).is_some()) {
            Some(entry) if entry.is_pinned() => {
                self.require_admin(cluster, who, &format!("deciding about {}", entry.describe()))
            }
            None if who.rights.is_confined() => Err(Denial::Unknown(TrashEntry::unknown(uuid))),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the caller is an admin of the cluster, or of the operation's project.
    pub fn require_admin(&self, cluster: &Cluster, who: &Principal, action: &str) -> Result<(), Denial> {
        if self.project(cluster).is_some_and(|project| who.rights.administered.contains(&project.uuid)) {
            return Ok(());
        }
        who.require(Need::Cluster(Admin), &format!("{action}, except by an admin of the project,")).map(drop)
    }

    /// Whether a logged-in user changes their own tokens or password. A token could otherwise outlive or outgrow itself.
    fn is_self_service(&self, who: &Principal) -> bool {
        let user = if let Op::TokenAdd(op) = self {
            &op.user
        } else if let Op::TokenRemove(op) = self {
            &op.user
        } else if let Op::UserModify(op) = self
            && op.is_password_only()
        {
            &op.name
        } else {
            return false;
        };
        let is_user =
            who.has_session && who.caller.kind == CallerKind::Password && who.caller.name == user.as_str();
        is_user && who.ceiling.is_none_or(|role| role >= Operator)
    }

    /// Returns the project in which the caller may do it, or `None` if it does not concern exactly one.
    fn authorize_team(&mut self, cluster: &Cluster, who: &Principal) -> Result<Option<ProjectRef>, Denial> {
        self.check_confined_fields()?;
        if self.trash_entry().is_some() {
            let Some(project) = self.project(cluster) else { return Ok(None) };
            who.require(Need::Project(project.uuid, Operator), &self.title())?;
            self.write_out_names(cluster);
            return Ok(Some(project.to_ref()));
        }
        if let Some(group) = self.security_group() {
            let Some(owner) = group.project() else { return Ok(None) };
            let project = cluster.visible_project(&who.rights, &owner).map_err(Denial::Unknown)?;
            who.require(Need::Project(project.uuid, Operator), &self.title())?;
            return Ok(Some(project.to_ref()));
        }
        let reduced = (who.rights.is_confined() && !self.names_only_own(cluster, who)).then(|| {
            let projects = BTreeSet::from_iter(who.rights.projects.keys().copied());
            let exports = self.reads_backups().then(|| cluster.exports_in(&projects));
            Cluster { exports: exports.unwrap_or_default(), ..cluster.reduced_to(&projects) }
        });
        let visible = reduced.as_ref().unwrap_or(cluster);
        self.write_out_names(visible);
        if let Op::InstanceApply(op) = self {
            let project = op.choose_project(cluster, who)?;
            who.require(Need::Project(project.uuid, Operator), &self.title())?;
            return Ok(Some(project.to_ref()));
        }
        for name in self.used_instances() {
            lookup::instance(visible, &name).map_err(Denial::Unknown)?;
        }
        if let Some((node, name)) = self.selected_backups() {
            backup::remove::select(visible, name.as_str(), node, None).map_err(Denial::Unknown)?;
        }
        if let Op::InstanceAdd(add) = self {
            add.choose_project(visible, who)?;
        } else if let Op::InstanceMultiAlloc(batch) = self {
            batch.instances.iter_mut().try_for_each(|add| add.choose_project(visible, who))?;
        }
        let Some(project) = self.project(visible) else { return Ok(None) };
        who.require(Need::Project(project.uuid, Operator), &self.title())?;
        // Only the whole configuration knows the images of other projects.
        self.check_confined_values(cluster, project)?;
        // Admission would otherwise settle the choice among the backups of all projects.
        let clones_standby = matches!(self, Op::BackupDrill(drill) if drill.means_standby(visible));
        if let Some(choice) = self.backup_choice().filter(|it| it.source.is_none() && !clones_standby) {
            let name = &self.used_instances()[0];
            let purpose = if matches!(self, Op::BackupDrill(_)) { Purpose::Read } else { Purpose::Restore };
            choice.check(visible, name, purpose).map_err(Denial::Unknown)?;
        }
        self.confine_backups(cluster, project);
        Ok(Some(project.to_ref()))
    }

    /// Whether it has no name to look up, so that a reduced copy of the configuration would change nothing.
    fn names_only_own(&self, cluster: &Cluster, who: &Principal) -> bool {
        let is_own =
            |name| cluster.instances.get(name).is_some_and(|it| who.rights.role_in(it.project).is_some());
        let names = self.used_instances();
        !self.reads_backups() && names.iter().all(is_own)
    }
}

impl InstanceApply {
    /// Returns the project to which a team's job is confined. Its steps are authorized when they are known.
    fn choose_project<'a>(&self, cluster: &'a Cluster, who: &Principal) -> Result<&'a Project, Denial> {
        let instance =
            cluster.instances.get(self.present_name()).filter(|it| who.rights.role_in(it.project).is_some());
        let any = || cluster.projects().find(|it| self.absent && who.rights.allow(Some(it.uuid), Operator));
        match (instance.and_then(|it| cluster.project(it.project)), &self.description.project) {
            (Some(project), _) => Ok(project),
            (None, Some(name)) => cluster.visible_project(&who.rights, name).map_err(Denial::Unknown),
            (None, None) => any().map_or_else(|| only_project(cluster, who), Ok),
        }
    }
}

impl InstanceAdd {
    fn choose_project(&mut self, visible: &Cluster, who: &Principal) -> Result<(), Denial> {
        if let Some(source) = &self.source {
            if let Some(path) = source.path() {
                who.require(Need::Cluster(Operator), &format!("an import from the path {path}"))?;
            }
            if source.remote.is_none() {
                source.check(visible, self.requested_project(visible)).map_err(Denial::Unknown)?;
            }
        }
        let of_source = self.project_of_source(visible);
        let project = match (&self.project, of_source) {
            (Some(name), _) => visible.visible_project(&who.rights, name).map_err(Denial::Unknown)?,
            (None, Some(project)) => project,
            (None, None) => only_project(visible, who)?,
        };
        // A remote has yet to be read, and then shows only the project's own backups.
        let is_local_copy =
            self.source.as_ref().is_some_and(|it| it.remote.is_none()) || self.clone_of.is_some();
        if is_local_copy && of_source != Some(project) {
            who.require(Need::Cluster(Operator), "a copy from one project to another")?;
        }
        self.project = Some(project.name.clone());
        // The remote API always asks for it, and it would overcommit nodes that other teams use.
        self.placement.best_effort = false;
        Ok(())
    }
}

fn only_project<'a>(cluster: &'a Cluster, who: &Principal) -> Result<&'a Project, Denial> {
    who.require(Need::Somewhere(Operator), "creating an instance")?;
    let projects = Vec::from_iter(cluster.projects().filter(|it| who.rights.allow(Some(it.uuid), Operator)));
    if let [only] = projects[..] {
        return Ok(only);
    }
    let names = Vec::from_iter(projects.iter().map(|it| it.name.as_str())).join(", ");
    Err(Denial::Forbidden(format!(
        "{} has several projects: choose one of {names} with --project",
        who.caller.subject()
    )))
}
