//! Lookups and edits that the access operations share.

use uuid::Uuid;

use crate::{
    access::{CallerKind, Grantee, Grants, Key, Record, Subject, Token, User},
    certificates::ClientRole,
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::{ProjectName, TokenName, UserName},
    ops::{CheckInput, Plan, Refusal},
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

/// Looks up a user whom the job's caller manages. A project's admin gets no suggestions, which would name other users.
pub(super) fn managed_user<'a>(given: CheckInput<'a>, name: &UserName) -> Result<&'a User, Refusal> {
    let Some(project) = given.context.confined_to() else { return user(given.cluster, name.as_str()) };
    let found = given.cluster.access.users.get(name).filter(|it| it.project == Some(project.uuid));
    found.ok_or_else(|| {
        Refusal::not_found(format!("project {} has no user {name}", project.name)).about("user", name)
    })
}

/// Refuses rights that would reach beyond the project of a user, whose admins can log in as that user.
pub(super) fn refuse_outside(cluster: &Cluster, user: &User, what: &str) -> Result<(), Refusal> {
    let Some(project) = user.project else { return Ok(()) };
    Err(Refusal::policy_violation(format!(
        "user {} is managed by the admins of project {}, and so cannot have {what}",
        user.name,
        cluster.project_name(project)
    )))
}

/// Suspends the tokens that someone has made for other users. Whoever makes a token sees its secret.
pub(super) fn suspend_tokens_by(mut plan: Plan, cluster: &Cluster, creator: &Subject) -> Plan {
    let mut names = Vec::new();
    for token in cluster.access.tokens.values() {
        let is_own = *creator == stored(&token.user);
        if token.creator.as_ref() == Some(creator) && !is_own && !token.is_suspended() {
            plan.edits.extend(token.suspend());
            names.push(token.full_name());
        }
    }
    names.sort();
    if !names.is_empty() {
        plan.warnings.push(format!(
            "the tokens that {creator} has made for others are suspended: {}; replace them, or run gnt-token resume",
            names.join(", ")
        ));
    }
    plan
}

/// Returns the subject of a stored user.
pub(super) fn stored(name: &UserName) -> Subject {
    Subject { kind: CallerKind::Password, name: name.to_string() }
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
            "a certificate cannot be a project's admin: sign it as an operator, and add a grant for it"
                .to_owned(),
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
    let former = rights.grant(project, role);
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

/// Looks up a token of a user whom the job's caller manages, or of the caller.
pub(super) fn token<'a>(
    given: CheckInput<'a>,
    user: &UserName,
    name: &TokenName,
) -> Result<&'a Token, Refusal> {
    if given.context.is_confined {
        managed_user(given, user)?;
    }
    let found = given.cluster.access.tokens.values().find(|it| it.user == *user && it.name == *name);
    found.ok_or_else(|| Refusal::not_found(format!("user {user} has no token {name}: see gnt-token list")))
}
