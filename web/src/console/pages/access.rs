//! The page of users, grants and tokens: all for an admin, and one's own for others.

use maud::{Html, html};
use muster_client::words::text::counted;
use muster_host::wall_clock_ms;
use muster_proto::v1::{ApiTokenInfo, GrantAdd, OidcProvider, UserInfo};

use crate::{
    answer::Refusal,
    console::{
        actions::access::{
            ADD_GRANT, ADD_TOKEN, ADD_USER, EDIT_USER, REMOVE_GRANT, REMOVE_TOKEN, REMOVE_USER, RESUME_TOKEN,
            SET_PASSWORD, SET_POLICY,
        },
        request::PageRequest,
        ui::{Page, Severity, Tab, badge, facts, link, message, moment, name, section, table, text},
    },
};

/// Rows in each table; the search finds the others.
const ROWS_MAX: usize = 200;

/// The page is not live: those are shared by users with the same roles.
pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let (all, is_admin) = (visit.data.access().await?, visit.role.is_admin());
    let search = visit.value("q").to_lowercase();
    let matches = |texts: &[&str]| texts.iter().any(|text| text.to_lowercase().contains(&search));
    let users = all.users.iter().filter(|it| matches(&[&it.name, &it.groups.join(" ")]));
    let users = limited(["User", "Status", "Second factor", "Groups", ""], users.map(|it| user(visit, it)));
    let tokens = all.tokens.iter().filter(|it| matches(&[&it.user, &it.name, it.project()]));
    let columns =
        ["Token", "User", "Highest role", "Project", "Created by", "Last used (UTC)", "Expires (UTC)", ""];
    let tokens = limited(columns, tokens.map(|it| token(visit, it)));
    let granted = all.grants.iter().filter(|it| matches(&[&it.subject, it.project(), &it.role]));
    let has_accounts = is_admin || visit.data.rights.is_stored;
    let content = html! {
        h1 { "Access" }
        @if let Some(ended) = visit.number::<u32>("ended")? { p .notice role="status" { "Ended " (counted(ended, "session")) "." } }
        @if is_admin {
            form .search method="get" role="search" {
                input type="search" name="q" value=(visit.value("q")) placeholder="Search users, grants and tokens" aria-label="Search";
                button { "Search" }
            }
        }
        @if has_accounts { (section(if ADD_USER.is_permitted(visit) { "Users" } else { "Your account" }, ADD_USER.button(visit, ""), users)) }
        (section("Grants", ADD_GRANT.button(visit, ""), grants(visit, granted)))
        @if has_accounts { (section("API tokens", html! {}, tokens)) }
        @else { p .more { "Only users that the cluster stores have API tokens. An admin can add one." } }
        @if is_admin {
            @let rule = if all.login_policy.as_ref().is_some_and(|it| it.requires_second_factor) { "required" } else { "optional" };
            (section("Login policy", SET_POLICY.button_with(visit, "", SET_POLICY.title, &[("second_factor", rule)]), html! { p { "A second factor is " (rule) "." } }))
            (section("Single sign-on", html! {}, provider(all.oidc.as_ref())))
            h2 { "Sessions" }
            form .search method="post" action="/console/end-sessions" {
                input name="subject" required placeholder="alice or oidc:alice" aria-label="User" autocapitalize="off";
                button .danger { "End sessions" }
            }
        }
    };
    Ok(Page::still("Access", Tab::ACCESS, content))
}

fn limited<const N: usize>(columns: [&str; N], mut rows: impl Iterator<Item = [Html; N]>) -> Html {
    html! {
        (table(columns, rows.by_ref().take(ROWS_MAX)))
        @if rows.next().is_some() { p .more { "Only the first " (ROWS_MAX) " are shown." } }
    }
}

fn user(visit: &PageRequest, user: &UserInfo) -> [Html; 5] {
    let status = match user {
        UserInfo { disabled: true, .. } => badge(Severity::Warning, "disabled"),
        UserInfo { has_password: false, .. } => badge(Severity::Off, "tokens only"),
        UserInfo { .. } => badge(Severity::Good, "enabled"),
    };
    let actions = [
        (ADD_TOKEN, ADD_TOKEN.title),
        (SET_PASSWORD, SET_PASSWORD.title),
        (EDIT_USER, "Edit"),
        (REMOVE_USER, "Remove"),
    ];
    // A project's admin manages only the project's own users.
    let is_managed = visit.role.is_admin() || user.project.is_some();
    let actions = &actions[..if is_managed { actions.len() } else { 2 }];
    let buttons = html! { @for (action, label) in actions { (action.button_with(visit, "", label, &[("user", &user.name)])) } };
    let factor = match (user.has_second_factor, user.requires_second_factor && user.has_password) {
        (true, _) => badge(Severity::Good, "set up"),
        (false, true) => badge(Severity::Warning, "due at the next login"),
        (false, false) => badge(Severity::Off, "none"),
    };
    let is_own = visit.data.rights.is_stored && user.name == visit.data.rights.name;
    let buttons =
        html! { (buttons) @if is_own { a .button href="/console/second-factor" { "Set up second factor" } } };
    [name(&user.name), status, factor, message(&user.groups.join(", ")), buttons]
}

fn token(visit: &PageRequest, token: &ApiTokenInfo) -> [Html; 8] {
    let which = [("user", token.user.as_str()), ("name", token.name.as_str())];
    [
        html! { (name(&token.name)) @if token.suspended { " " (badge(Severity::Warning, "suspended")) } },
        name(&token.user),
        name(token.role.as_deref().unwrap_or("the user's")),
        name(token.project.as_deref().unwrap_or("the user's")),
        name(token.creator().trim_start_matches("password:")),
        token.last_used_ms.map(moment).unwrap_or_default(),
        html! { (moment(token.expires_ms)) @if token.expires_ms <= wall_clock_ms() { " " (badge(Severity::Warning, "expired")) } },
        html! {
            @if token.suspended { (RESUME_TOKEN.button_with(visit, "", "Resume", &which)) }
            (REMOVE_TOKEN.button_with(visit, "", "Revoke", &which))
        },
    ]
}

pub(super) fn grants<'a>(visit: &PageRequest, grants: impl Iterator<Item = &'a GrantAdd>) -> Html {
    let rows = grants.map(|grant| {
        let kind = if grant.is_group { "group" } else { "user" };
        let which = [("type", kind), ("subject", &grant.subject), ("project", grant.project())];
        [
            name(grant.subject.trim_start_matches("password:")),
            name(kind),
            name(&grant.role),
            grant.project.as_ref().map_or(name("the whole cluster"), |project| link("projects", project)),
            REMOVE_GRANT.button_with(visit, "", "Remove", &which),
        ]
    });
    limited(["Subject", "Type", "Role", "Scope", ""], rows)
}

fn provider(provider: Option<&OidcProvider>) -> Html {
    let Some(provider) = provider else {
        return html! { p .more { "Off. Set it up with " code { "gnt-cluster oidc set" } "." } };
    };
    facts(vec![
        ("Issuer", text(&provider.issuer)),
        ("Client ID", text(&provider.client_id)),
        ("Name claim", text(&provider.name_claim)),
        ("Groups claim", text(&provider.groups_claim)),
    ])
}
