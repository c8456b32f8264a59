//! Output for callers, users, grants, tokens and the OpenID Connect provider.

use std::collections::BTreeMap;

use muster_host::wall_clock_ms;
use muster_proto::v1::{ApiTokenInfo, Caller, GetCallerResponse, GrantAdd, OidcProvider, UserInfo};
use serde_json::{Value as Json, json};

use super::fields::{Field, Value, field};

pub(crate) const USER_DEFAULT: &[&str] = &["name", "groups", "password", "disabled"];
pub(crate) const USER_FIELDS: &[Field<UserInfo>] = &[
    field("name", "User", |it: &UserInfo| Value::text(&it.name)),
    field("groups", "Groups", |it: &UserInfo| Value::List(it.groups.clone())),
    field("password", "Password", |it: &UserInfo| Value::Bool(it.has_password)),
    field("disabled", "Disabled", |it: &UserInfo| Value::Bool(it.disabled)),
    field("project", "Project", |it: &UserInfo| Value::text(it.project())),
    field("second_factor", "SecondFactor", |it: &UserInfo| Value::Bool(it.has_second_factor)),
    field("second_factor_required", "Required", |it: &UserInfo| Value::Bool(it.requires_second_factor)),
];

pub(crate) const GRANT_DEFAULT: &[&str] = &["type", "subject", "project", "role"];
pub(crate) const GRANT_FIELDS: &[Field<GrantAdd>] = &[
    field("type", "Type", |it: &GrantAdd| Value::text(if it.is_group { "group" } else { "user" })),
    field("subject", "Subject", |it: &GrantAdd| Value::text(&it.subject)),
    field("project", "Project", |it: &GrantAdd| Value::text(it.project())),
    field("role", "Role", |it: &GrantAdd| Value::text(&it.role)),
];

pub(crate) const TOKEN_DEFAULT: &[&str] =
    &["user", "name", "project", "role", "expires", "expired", "creator", "last_used", "suspended"];
pub(crate) const TOKEN_FIELDS: &[Field<ApiTokenInfo>] = &[
    field("user", "User", |it: &ApiTokenInfo| Value::text(&it.user)),
    field("name", "Token", |it: &ApiTokenInfo| Value::text(&it.name)),
    field("project", "Project", |it: &ApiTokenInfo| Value::text(it.project())),
    field("role", "Role", |it: &ApiTokenInfo| Value::text(it.role())),
    field("ctime", "CTime", |it: &ApiTokenInfo| Value::Time(it.created_ms)),
    field("expires", "Expires", |it: &ApiTokenInfo| Value::Time(it.expires_ms)),
    field("expired", "Expired", |it: &ApiTokenInfo| Value::Bool(it.expires_ms <= wall_clock_ms())),
    field("creator", "Creator", |it: &ApiTokenInfo| Value::text(it.creator())),
    field("last_used", "LastUsed", |it: &ApiTokenInfo| Value::optional(it.last_used_ms, Value::Time)),
    field("suspended", "Suspended", |it: &ApiTokenInfo| Value::Bool(it.suspended)),
];

pub(crate) const OIDC_FIELDS: &[Field<OidcProvider>] = &[
    field("issuer", "Issuer", |it: &OidcProvider| Value::text(&it.issuer)),
    field("client_id", "ClientID", |it: &OidcProvider| Value::text(&it.client_id)),
    field("name_claim", "NameClaim", |it: &OidcProvider| Value::text(&it.name_claim)),
    field("groups_claim", "GroupsClaim", |it: &OidcProvider| Value::text(&it.groups_claim)),
    field("scopes", "Scopes", |it: &OidcProvider| Value::List(it.scopes.clone())),
    field("custom_ca", "CustomCA", |it: &OidcProvider| Value::Bool(it.ca_pem.is_some())),
    field("other_audiences", "OtherAudiences", |it: &OidcProvider| Value::List(it.other_audiences.clone())),
    field("trust_email", "TrustEmail", |it: &OidcProvider| Value::Bool(it.trust_email)),
    field("lowercase_names", "LowercaseNames", |it: &OidcProvider| Value::Bool(it.lowercase_names)),
    field("no_userinfo", "NoUserInfo", |it: &OidcProvider| Value::Bool(it.no_userinfo)),
    field("require_groups", "RequireGroups", |it: &OidcProvider| Value::Bool(it.require_groups)),
];

/// The fields of `gnt-user whoami` beside the caller.
pub(crate) const ROLE_FIELDS: &[Field<GetCallerResponse>] = &[
    field("groups", "Groups", |it: &GetCallerResponse| {
        Value::List(it.caller.clone().unwrap_or_default().groups)
    }),
    field("cluster_role", "ClusterRole", |it: &GetCallerResponse| Value::text(&it.cluster_role)),
    field("project_roles", "ProjectRoles", |it: &GetCallerResponse| {
        Value::Structured(json!(BTreeMap::from_iter(&it.project_roles)))
    }),
    field("administered_projects", "Administers", |it: &GetCallerResponse| {
        Value::List(it.administered_projects.clone())
    }),
];

/// Formats a caller as `KIND:NAME`; empty if it was not authenticated.
pub(crate) fn subject(caller: &Caller) -> String {
    if caller.kind.is_empty() { String::new() } else { format!("{}:{}", caller.kind, caller.name) }
}

/// Describes a caller on one line, such as `local:root, logged in as alice, from node1`.
pub(crate) fn caller_text(caller: &Caller) -> String {
    let login = if caller.login_user == caller.name { "" } else { &caller.login_user };
    let parts = [("logged in as", login), ("from", &caller.address), ("via", &caller.gateway)];
    let known = parts.iter().filter(|(_, value)| !value.is_empty());
    known.fold(subject(caller), |text, (label, value)| format!("{text}, {label} {value}"))
}

/// Converts a caller to the form that it has in the operation file.
pub(crate) fn caller_json(caller: &Caller) -> Json {
    let Caller { kind, name, groups, role, address, gateway, login_user } = caller;
    json!({
        "kind": kind, "name": name, "groups": groups, "role": role, "address": address, "gateway": gateway,
        "login_user": login_user,
    })
}
