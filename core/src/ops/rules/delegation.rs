//! The operations of the cluster's admins that a project may perform on what is its own.

use crate::{
    access::{Denial, Principal, Project},
    model::Cluster,
    names::ProjectName,
    ops::{FactorRule, GrantAdd, GrantRemove, Op, TokenAdd, TokenRemove, UserAdd, UserModify, UserRemove},
};

impl Op {
    /// Returns the project on whose behalf a caller may submit it; `None` if the caller must be an admin of the cluster.
    pub(super) fn authorize_delegated<'a>(
        &mut self,
        cluster: &'a Cluster,
        who: &Principal,
    ) -> Result<Option<&'a Project>, Denial> {
        let administered = || cluster.projects().filter(|it| who.rights.administered.contains(&it.uuid));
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
        | Op::TokenRemove(TokenRemove { user, .. })) = self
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
