//! The login form.

use std::{net::IpAddr, sync::Arc, time::Duration};

use http::{Response, StatusCode};
use maud::html;
use muster_client::ask;
use muster_proto::v1::{
    CodeProof, GetLoginMethodsRequest, LoginChallenge, LogoutRequest, PasswordProof, ReportLoginRequest,
};
use tokio::time::timeout;

use super::{
    request::address,
    second_factor,
    sessions::{Sessions, cluster_cookie},
    ui::{plain, redirect},
};
use crate::{
    answer::{Body, Refusal},
    auth::{Authenticator, Credential, Login, User},
};

/// The form must appear without a master too.
const METHODS_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a form's value as it was entered; empty for none.
pub(super) fn value_of<'a>(values: &'a [(String, String)], name: &str) -> &'a str {
    values.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
}

pub(super) async fn submit(
    auth: &Arc<Authenticator>,
    sessions: &Sessions,
    values: &[(String, String)],
    from: IpAddr,
) -> Result<Response<Body>, Refusal> {
    let [name, password, wanted] = ["name", "password", "next"].map(|field| value_of(values, field));
    let (code, enrols) = (value_of(values, "code").trim(), !value_of(values, "enrols").is_empty());
    let ticket = value_of(values, "ticket");
    let checked = if ticket.is_empty() {
        let (name, password, present_code) = (name.to_owned(), password.to_owned(), code.to_owned());
        if enrols && auth.logins.is_in_file(&name)? {
            return Err(Refusal::bad("only users that the cluster stores can have a second factor"));
        }
        auth.log_in(from, PasswordProof { name, password, accepts_challenge: true, enrols, present_code })
            .await
    } else {
        auth.check_code(from, CodeProof { ticket: ticket.to_owned(), code: code.to_owned() }).await
    };
    let cookie = match checked {
        Ok(Login::File(stamp)) => sessions.begin(name, stamp)?,
        Ok(Login::Cluster(session)) => match &session.challenge {
            Some(challenge) => return Ok(second_factor::code_page(challenge, name, wanted, None)),
            None if session.recovery_codes.is_empty() => cluster_cookie(&session),
            None => {
                return Ok(second_factor::recovery_page(
                    &session.recovery_codes,
                    next(wanted),
                    &cluster_cookie(&session),
                ));
            }
        },
        Err(refusal) if refusal.status.is_server_error() => return Err(refusal),
        Err(refusal) => {
            tracing::info!(user = name, "console login failed");
            let [new_key, new_url] = ["new_key", "new_url"].map(|field| value_of(values, field).to_owned());
            let challenge = LoginChallenge { ticket: ticket.to_owned(), new_key, new_url };
            return Ok(match refusal.status {
                StatusCode::UNAUTHORIZED if !ticket.is_empty() => {
                    second_factor::code_page(&challenge, name, wanted, Some(&refusal))
                }
                _ if enrols => second_factor::enrolment_page(Some(&refusal)),
                _ => page(auth, wanted, Some(&refusal)).await,
            });
        }
    };
    tracing::info!(user = name, "logged in to the console");
    Ok(redirect(next(wanted), Some(&cookie)))
}

/// Tells the master of a logout. The browser loses its cookie even if that fails.
pub(super) async fn log_out(auth: &Authenticator, user: &User) {
    match &user.credential {
        Credential::File { name, .. } => {
            auth.report(
                user.address,
                ReportLoginRequest { name: name.clone(), failed: false, is_logout: true },
            );
        }
        Credential::Secret(secret) => {
            let master = auth.gateway.with_client_address(user.address).with_token(secret);
            if let Err(status) =
                ask(&master, async |master| master.access().logout(LogoutRequest {}).await).await
            {
                muster_host::log_refusal(|| tracing::info!(error = status.message(), "cannot end a session"));
            }
        }
    }
}

/// Returns the page to show after a login, which must be one of the console.
pub(super) fn next(wanted: &str) -> &str {
    let is_page =
        wanted.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    if is_page && !wanted.chars().any(|c| c.is_control() || c == '\\') { wanted } else { "/console" }
}

pub(super) async fn page(auth: &Authenticator, next: &str, wrong: Option<&Refusal>) -> Response<Body> {
    let methods =
        timeout(METHODS_TIMEOUT, auth.gateway.logins().get_login_methods(GetLoginMethodsRequest {})).await;
    let has_sso = matches!(methods, Ok(Ok(methods)) if methods.get_ref().oidc_issuer.is_some());
    let status = wrong.map_or(StatusCode::OK, |wrong| wrong.status);
    plain(
        status,
        "Log in",
        &html! {
            h1 { "Muster" }
            form .card method="post" action="/console/login" {
                @if let Some(wrong) = wrong { p .error role="alert" { (wrong.explain) } }
                // A link, because the content security policy lets no form lead to another site.
                @if has_sso { a .button .primary href=(address("/console/sso", &[("next", next)])) { "Log in with single sign-on" } }
                input type="hidden" name="next" value=(next);
                label { "Username" input name="name" autocomplete="username" required autofocus; }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                button .primary[!has_sso] { "Log in" }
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
