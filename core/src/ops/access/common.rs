//! Lookups and edits that the access operations share.

use uuid::Uuid;

use crate::{
    access::{Grantee, Grants, Key, Record, Token, User},
    certificates::ClientRole,
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::{ProjectName, UserName},
    ops::{Plan, Refusal},
};

/// Each job of a user records them.
const GROUPS_MAX: usize = 100;

pub(super) fn locks() -> Locks {
    Locks::within_cluster().exclusive(LockName::Access)
}

pub(super) fn put(record: Record) -> Edit {
    Edit::AccessPut { record: Box::new(record) }
}

pub(super) fn user<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a User, Refusal> {
    let known = cluster.access.users.keys().map(UserName::as_str);
    cluster.access.user(name).ok_or_else(|| Refusal::unknown("user", name, known))
}

pub(super) fn put_user(user: User) -> Result<Plan, Refusal> {
    if user.groups.len() > GROUPS_MAX {
        return Err(Refusal::invalid(format!(
            "{} groups are too many: the limit is {GROUPS_MAX}",
            user.groups.len()
        )));
    }
    Ok(Plan::new().edit(put(Record::User(user))))
}

/// Looks up the project in which a role is given.
pub(in crate::ops) fn scope(
    cluster: &Cluster,
    project: Option<&ProjectName>,
    role: Option<ClientRole>,
) -> Result<Option<Uuid>, Refusal> {
    if project.is_some() && role == Some(ClientRole::Admin) {
        return Err(Refusal::invalid(
            "the role admin exists only on the whole cluster: use operator in a project".to_owned(),
        ));
    }
    project.map(|name| Ok(cluster.project_named(name)?.uuid)).transpose()
}

/// Returns the former role, and the edit that replaces it.
pub(super) fn set_role(
    cluster: &Cluster,
    grantee: Grantee,
    project: Option<Uuid>,
    role: Option<ClientRole>,
) -> (Option<ClientRole>, Edit) {
    let mut rights = cluster.access.grants.get(&grantee).map(|it| it.rights.clone()).unwrap_or_default();
    let former = rights.set(project, role);
    match rights.highest() {
        Some(_) => (former, put(Record::Grants(Grants { grantee, rights }))),
        None => (former, Edit::AccessRemove { key: Key::Grants(grantee) }),
    }
}

pub(super) fn remove_tokens(
    cluster: &Cluster,
    is_meant: impl Fn(&Token) -> bool,
) -> impl Iterator<Item = Edit> {
    let tokens = cluster.access.tokens.iter().filter(move |(_, token)| is_meant(token));
    tokens.map(|(hash, _)| Edit::AccessRemove { key: Key::Token(hash.clone()) })
}
