//! The login form.

use std::net::IpAddr;

use http::{Response, StatusCode};
use maud::html;

use super::{
    sessions::Sessions,
    ui::{plain, redirect},
};
use crate::{
    answer::{Body, Refusal},
    login::Logins,
};

pub(super) async fn submit(
    logins: &Logins,
    sessions: &Sessions,
    values: &[(String, String)],
    from: IpAddr,
) -> Result<Response<Body>, Refusal> {
    let value = |name: &str| {
        let found = values.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).unwrap_or_default()
    };
    let name = value("name");
    match logins.login(from, name, value("password")).await {
        Ok((_, stamp)) => {
            tracing::info!(user = name, "logged in to the console");
            Ok(redirect(next(value("next")), Some(&sessions.begin(name, stamp)?)))
        }
        Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => {
            tracing::info!(user = name, "console login failed");
            Ok(page(values, Some(&refusal.explain)))
        }
        Err(refusal) => Err(refusal),
    }
}

/// Returns the page to show after a login, which must be one of the console.
pub(super) fn next(wanted: &str) -> &str {
    let is_page =
        wanted.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    if is_page && !wanted.chars().any(|c| c.is_control() || c == '\\') { wanted } else { "/console" }
}

pub(super) fn page(values: &[(String, String)], wrong: Option<&str>) -> Response<Body> {
    let next = values.iter().find(|(name, _)| name == "next").map(|(_, value)| value.as_str());
    let status = if wrong.is_some() { StatusCode::UNAUTHORIZED } else { StatusCode::OK };
    plain(
        status,
        "Log in",
        &html! {
            h1 { "Muster" }
            form .card method="post" action="/console/login" {
                @if let Some(wrong) = wrong { p .error role="alert" { (wrong) } }
                input type="hidden" name="next" value=(next.unwrap_or_default());
                label { "Username" input name="name" autocomplete="username" required autofocus; }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                button .primary { "Log in" }
            }
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_login_nobody_is_sent_elsewhere() {
        for (wanted, to) in [
            ("/console/jobs/17?x=1", "/console/jobs/17?x=1"),
            ("/console?x", "/console?x"),
            ("", "/console"),
            ("https://elsewhere/console", "/console"),
            ("//elsewhere", "/console"),
            ("/consoles", "/console"),
            ("/console/\\elsewhere", "/console"),
            ("/console/\r\nset-cookie: x", "/console"),
        ] {
            assert_eq!(next(wanted), to, "{wanted}");
        }
    }
}
