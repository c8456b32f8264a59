//! The objects of `change-access`. Records are destructured without `..`, so that a new field must be judged here.

use std::{collections::BTreeMap, sync::Arc};

use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    access::{Allowed, Grants, LoginPolicy, OidcProvider, Project, Token, User},
    hooks::{HookPolicy, timestamp},
    model::{Client, Cluster},
    node_access::NodeAccess,
};

/// Returns a value that changes with a stamp, and does not reveal it.
fn version(stamp: Uuid) -> String {
    Uuid::new_v5(&stamp, b"version").simple().to_string()[..8].to_owned()
}

/// Returns `"all"`, or a list of names.
fn allowed<'a, T: Ord, N: Serialize>(allowed: &'a Allowed<T>, name: impl Fn(&'a T) -> Option<N>) -> Value {
    match allowed {
        Allowed::All => json!("all"),
        Allowed::Only(items) => json!(Vec::from_iter(items.iter().filter_map(name))),
    }
}

pub(super) fn project(cluster: &Cluster, project: &Project) -> Value {
    let Project { uuid, name, description, quota, networks, pools, images, node_groups, remotes, abilities } =
        project;
    let remote =
        |uuid: &Uuid| cluster.offsite.remotes.values().find(|it| it.uuid == *uuid).map(|it| &it.name);
    json!({
        "name": name,
        "uuid": uuid,
        "description": description,
        "quota": quota,
        "networks": allowed(networks, |uuid| cluster.networks.get(uuid).map(|it| &it.name)),
        "pools": allowed(pools, Some),
        "images": allowed(images, Some),
        "node_groups": allowed(node_groups, |uuid| cluster.groups.get(uuid).map(|it| &it.name)),
        "remotes": allowed(remotes, remote),
        "abilities": allowed(abilities, Some),
    })
}

pub(super) fn user(cluster: &Cluster, user: &User) -> Value {
    let User { name, password_hash, groups, disabled, stamp, project, requires_second_factor, factor_stamp } =
        user;
    json!({
        "name": name,
        "groups": groups,
        "disabled": disabled,
        "project": project.map(|uuid| cluster.project_name(uuid)),
        "has_password": password_hash.is_some(),
        "login_version": version(*stamp),
        "requires_second_factor": requires_second_factor,
        "second_factor_version": version(*factor_stamp),
    })
}

pub(super) fn token(cluster: &Cluster, token: &Token) -> Value {
    let Token { user, name: _, secret_sha256: _, role, project, created_ms: _, expires_ms, creator } = token;
    json!({
        "name": token.full_name(),
        "user": user,
        "role": role,
        "project": project.map(|uuid| cluster.project_name(uuid)),
        "expires": timestamp(*expires_ms),
        "creator": creator.as_ref().map(ToString::to_string),
        "suspended": token.is_suspended(),
    })
}

pub(super) fn grants(cluster: &Cluster, Grants { grantee, rights }: &Grants) -> Value {
    let mut projects = BTreeMap::new();
    for (uuid, role) in &rights.projects {
        let role = if rights.administered.contains(uuid) { "admin" } else { role.as_str() };
        projects.insert(cluster.project_name(*uuid), role);
    }
    json!({"name": grantee.to_string(), "role": rights.cluster, "projects": projects})
}

pub(super) fn client(cluster: &Cluster, client: &Client) -> Value {
    let Client { name, uuid, role, is_gateway, fingerprint: _, created_ms: _, project } = client;
    json!({
        "name": name,
        "uuid": uuid,
        "role": role,
        "gateway": is_gateway,
        "project": project.map(|uuid| cluster.project_name(uuid)),
    })
}

pub(super) fn identity_provider((provider, stamp): &(Arc<OidcProvider>, Uuid)) -> Value {
    let OidcProvider {
        issuer,
        client_id,
        client_secret: _,
        name_claim,
        groups_claim,
        scopes,
        ca_pem,
        other_audiences,
        trust_email,
        lowercase_names,
        no_userinfo,
        require_groups,
    } = &**provider;
    json!({
        "issuer": issuer,
        "client_id": client_id,
        "name_claim": name_claim,
        "groups_claim": groups_claim,
        "scopes": scopes,
        "has_ca": ca_pem.is_some(),
        "other_audiences": other_audiences,
        "trust_email": trust_email,
        "lowercase_names": lowercase_names,
        "no_userinfo": no_userinfo,
        "require_groups": require_groups,
        "login_version": version(*stamp),
    })
}

pub(super) fn login_policy(LoginPolicy { requires_second_factor }: LoginPolicy) -> Value {
    json!({"requires_second_factor": requires_second_factor})
}

pub(super) fn node_access(NodeAccess { commands, files, directories }: &NodeAccess) -> Value {
    json!({"commands": commands, "files": files, "directories": directories})
}

pub(super) fn hook_policy(policy: &HookPolicy) -> Value {
    let HookPolicy {
        version,
        exit_codes,
        on_error,
        unreachable,
        timeout,
        master_required,
        timeout_max_ms,
        warn_ms,
        kill_ms,
        budget_ms,
        directories,
        modes,
        defer: _,
        redeliver: _,
    } = policy;
    json!({
        "version": version.value(),
        "exit_codes": exit_codes,
        "on_error": on_error,
        "unreachable": unreachable,
        "timeout": timeout,
        "master_required": master_required,
        "timeout_max_ms": timeout_max_ms,
        "warn_ms": warn_ms,
        "kill_ms": kill_ms,
        "budget_ms": budget_ms,
        "directories": directories,
        "modes": modes,
    })
}
