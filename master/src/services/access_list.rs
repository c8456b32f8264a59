//! Lists the users, tokens and grants that a caller may see: all for an admin, and otherwise its own and those of the projects
//! that it administers.

use std::collections::BTreeSet;

use muster_core::{
    access::{CallerKind, Token, User},
    model::Cluster,
};
use muster_proto::{convert::access as convert, v1};

use super::access::ClientRequest;
use crate::leader::state::LeaderState;

fn grants(call: &ClientRequest, cluster: &Cluster) -> Vec<v1::GrantAdd> {
    let (access, who) = (&cluster.access, &call.who);
    let own = BTreeSet::from_iter(access.grants_of(&who.caller).map(|it| &it.grantee));
    let administered =
        BTreeSet::from_iter(who.rights.administered.iter().map(|it| cluster.project_name(*it)));
    // A token may be narrower than its user.
    let is_narrowed = who.caller.kind == CallerKind::Token && call.is_confined();
    let is_in_reach = |project: &str| {
        !is_narrowed || cluster.projects_of(&who.rights).any(|it| it.name.as_str() == project)
    };
    let mut shown = Vec::new();
    for grants in access.grants.values() {
        let is_own = own.contains(&grants.grantee);
        shown.extend(convert::grant_infos(cluster, grants).filter(|grant| {
            call.is_admin()
                || administered.contains(grant.project())
                || (is_own && is_in_reach(grant.project()))
        }));
    }
    shown
}

pub(super) fn list(term: &LeaderState, call: &ClientRequest, cluster: &Cluster) -> v1::ListAccessResponse {
    let (access, caller, owner) = (&cluster.access, &call.who.caller, call.who.caller.owner());
    let is_managed = |user: &User| {
        call.is_admin() || user.project.is_some_and(|it| call.who.rights.administered.contains(&it))
    };
    let is_own = |user: &User| owner.kind == CallerKind::Password && owner.name == user.name.as_str();
    // A confined token sees no other token of its user.
    let is_in_reach = |token: &Token| {
        caller.kind != CallerKind::Token
            || !call.is_confined()
            || caller.name == format!("{}/{}", token.user, token.name)
    };
    let mut tokens = Vec::new();
    for token in access.tokens.values() {
        if access
            .users
            .get(&token.user)
            .is_some_and(|user| is_managed(user) || (is_own(user) && is_in_reach(token)))
        {
            tokens.push(convert::token_info(cluster, token, term.problems.token_use.last_ms(token.hash())));
        }
    }
    tokens.sort_by(|one, other| (&one.user, &one.name).cmp(&(&other.user, &other.name)));
    let users = access.users.values().filter(|user| is_managed(user) || is_own(user));
    let requires_second_factor = access.login_policy.unwrap_or_default().requires_second_factor;
    v1::ListAccessResponse {
        users: users.map(|user| convert::user_info(cluster, user, term.sessions.factors.has(user))).collect(),
        tokens,
        grants: grants(call, cluster),
        oidc: access.oidc.as_ref().filter(|_| call.is_admin()).map(|(it, _)| convert::provider_info(it)),
        login_policy: Some(v1::LoginPolicySet { requires_second_factor }),
    }
}
