//! The operations of the cluster's admins that a project may perform on what is its own.

use crate::{
    access::{Ability, Denial, Need, Principal, Project},
    certificates::ClientRole::{Admin, Operator},
    model::Cluster,
    names::{OsName, ProjectName},
    ops::{
        FactorRule, GrantAdd, GrantRemove, Op, OsAdd, OsCapture, OsRemove, TokenAdd, TokenRemove,
        TokenResume, UserAdd, UserModify, UserRemove, common::lookup,
    },
};

/// Returns the project for which a caller who is no admin of the cluster adds an image: the one that the name starts with.
pub fn image_owner<'a>(cluster: &'a Cluster, who: &Principal, name: &OsName) -> Result<&'a Project, Denial> {
    let operated = Vec::from_iter(cluster.projects().filter(|it| who.rights.allow(Some(it.uuid), Operator)));
    let named =
        operated.iter().filter(|it| it.is_prefix_of(name.as_str())).max_by_key(|it| it.name.as_str().len());
    let able = operated.iter().find(|it| it.abilities.contains(&Ability::Images));
    match named.or(able).or(operated.first().filter(|_| who.rights.is_confined())) {
        Some(project) => project.require(Ability::Images).map(|()| *project).map_err(Denial::Unlisted),
        None => Err(who
            .require(Need::Cluster(Admin), "uploading an image")
            .expect_err("an admin operates all projects")),
    }
}

impl Op {
    fn authorize_image<'a>(
        &mut self,
        cluster: &'a Cluster,
        who: &Principal,
    ) -> Result<Option<&'a Project>, Denial> {
        let is_operated = |project: &&Project| who.rights.allow(Some(project.uuid), Operator);
        if let Op::OsRemove(OsRemove { name, project }) = self {
            let owner = cluster.images.get(name).and_then(|it| cluster.project(it.project?));
            let found = owner
                .filter(is_operated)
                .or_else(|| cluster.projects().filter(is_operated).find(|it| it.is_prefix_of(name.as_str())));
            *project = project.take().or(found.map(|it| it.name.clone()));
            return Ok(found.filter(|it| project.as_ref() == Some(&it.name)));
        }
        if who.rights.highest() < Some(Operator) {
            return Ok(None);
        }
        let (Op::OsAdd(OsAdd { name, project, .. }) | Op::OsCapture(OsCapture { name, project, .. })) = self
        else {
            return Ok(None);
        };
        let owner = match project {
            Some(named) => cluster.visible_project(&who.rights, named).map_err(Denial::Unknown)?,
            None => image_owner(cluster, who, name)?,
        };
        who.require(Need::Project(owner.uuid, Operator), "adding an image")?;
        owner.require(Ability::Images).map_err(Denial::Unlisted)?;
        *project = Some(owner.name.clone());
        if let Op::OsCapture(OsCapture { instance, .. }) = self {
            let own = cluster.reduced_to(&[owner.uuid].into());
            *instance = instance.meant(&own.instances).unwrap_or(instance).clone();
            lookup::instance(&own, instance).map_err(Denial::Unknown)?;
        }
        Ok(Some(owner))
    }

    /// Returns the project on whose behalf a caller may submit it; `None` if the caller must be an admin of the cluster.
    pub(super) fn authorize_delegated<'a>(
        &mut self,
        cluster: &'a Cluster,
        who: &Principal,
    ) -> Result<Option<&'a Project>, Denial> {
        if matches!(self, Op::OsAdd(_) | Op::OsRemove(_) | Op::OsCapture(_)) {
            return self.authorize_image(cluster, who);
        }
        let administered = || cluster.projects().filter(|it| who.rights.administered.contains(&it.uuid));
        if let Op::TrashPurge(_) = self {
            return Ok(self
                .project(cluster)
                .filter(|project| who.rights.administered.contains(&project.uuid)));
        }
        let named = |name: &ProjectName| administered().find(|it| it.name == *name);
        if let Op::GrantAdd(GrantAdd { project, .. }) | Op::GrantRemove(GrantRemove { project, .. }) = self {
            return Ok(project.as_ref().and_then(named));
        }
        if let Op::UserAdd(UserAdd { second_factor: Some(rule), .. })
        | Op::UserModify(UserModify { second_factor: Some(rule), .. }) = self
            && *rule != FactorRule::Required
        {
            return Ok(None);
        }
        if let Op::UserAdd(UserAdd { name, project, .. }) = self {
            let by_name =
                || administered().find(|it| it.is_prefix_of(name.as_str())).or_else(|| administered().next());
            let found = project.as_ref().map_or_else(by_name, named);
            *project = found.map(|it| it.name.clone());
            return Ok(found);
        }
        let (Op::UserModify(UserModify { name: user, .. })
        | Op::UserRemove(UserRemove { name: user })
        | Op::TokenAdd(TokenAdd { user, .. })
        | Op::TokenRemove(TokenRemove { user, .. })
        | Op::TokenResume(TokenResume { user, .. })) = self
        else {
            return Ok(None);
        };
        let owner = cluster.access.users.get(user).and_then(|it| it.project);
        let Some(project) = administered().find(|it| Some(it.uuid) == owner) else { return Ok(None) };
        if let Op::TokenAdd(TokenAdd { project: Some(name), .. }) = self {
            cluster.visible_project(&who.rights, name).map_err(Denial::Unknown)?;
        }
        Ok(Some(project))
    }
}
