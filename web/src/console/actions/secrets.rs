//! Passwords and tokens in forms. Only their hashes reach a job, and neither is ever part of a URL.

use std::{fmt::Display, time::Duration};

use http::{Response, StatusCode};
use maud::html;
use muster_host::web::{PASSWORD_BYTES_MAX, Password, new_token};
use muster_proto::v1::JobStatus;
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{Instant, sleep},
};

use super::forms::{Field, Kind, optional};
use crate::{
    answer::{Body, Refusal},
    console::{
        request::PageRequest,
        ui::{Page, Tab, document, link, redirect},
    },
};

pub(super) const PASSWORD: Field = optional("password", "New password", "", Kind::Password);
pub(super) const REPEATED: Field = optional("repeated", "Repeat the password", "", Kind::Password);
/// The values that this module adds to a form.
pub(super) const PASSWORD_HASH: &str = "password_hash";
pub(super) const TOKEN_DIGEST: &str = "token_digest";

/// Argon2 takes a processor and 19 MiB.
static HASHES: Semaphore = Semaphore::const_new(1);
/// A hook can defer the job of a token. Its secret is then shown before it is valid.
const TOKEN_WAIT_MAX: Duration = Duration::from_secs(10);
const TOKEN_POLL_PERIOD: Duration = Duration::from_millis(50);

fn internal(error: impl Display) -> Refusal {
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot create the secret: {error}"))
}

/// Replaces the password that was entered, if any, by its hash.
pub(super) async fn hash_password(form: &mut PageRequest) -> Result<(), Refusal> {
    let [password, repeated] = [PASSWORD, REPEATED].map(|field| {
        let entered = form.values.iter_mut().find(|(name, value)| name == field.name && !value.is_empty());
        // The mark keeps a required field filled in.
        entered.map(|(_, value)| std::mem::replace(value, "*".to_owned()))
    });
    if password != repeated {
        return Err(Refusal::bad("the two passwords differ"));
    }
    let Some(password) = password else { return Ok(()) };
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(Refusal::bad(format!("the password is longer than {PASSWORD_BYTES_MAX} bytes")));
    }
    let permit = HASHES.acquire().await.map_err(internal)?;
    let (hash, _) = spawn_blocking(move || (Password::hash(&password), permit)).await.map_err(internal)?;
    form.values.push((PASSWORD_HASH.to_owned(), hash.map_err(internal)?.text().to_owned()));
    Ok(())
}

/// Draws a token, and adds its digest to the form.
pub(super) fn draw_token(form: &mut PageRequest) -> Result<String, Refusal> {
    let (secret, digest) = new_token().map_err(internal)?;
    form.values.push((TOKEN_DIGEST.to_owned(), digest));
    Ok(secret)
}

/// Shows a new token's secret, or leads to its job if that has failed.
pub(super) async fn show_token(visit: &PageRequest, job: u64, secret: &str) -> Response<Body> {
    let (id, deadline) = (job.to_string(), Instant::now() + TOKEN_WAIT_MAX);
    let is_valid = loop {
        match visit.data.job(&id).await.map(|job| job.status()) {
            Ok(JobStatus::Success) => break true,
            Ok(JobStatus::Error | JobStatus::Canceled) => {
                return redirect(&format!("/console/jobs/{id}"), None);
            }
            Ok(_) if Instant::now() < deadline => sleep(TOKEN_POLL_PERIOD).await,
            Ok(_) | Err(_) => break false,
        }
    };
    let content = html! {
        h1 { "Token " (visit.value("name")) " of " (visit.value("user")) }
        div .card {
            p { "Copy the token now. It cannot be shown again." }
            code #token .notice { (secret) }
            @if !is_valid { p { "It becomes valid when job " (link("jobs", &id)) " succeeds." } }
            p .more { "Send it as " code { "Authorization: Bearer TOKEN" } ", or as the password of a remote API client." }
            div .actions { a .button href=(Tab::ACCESS.path) { "Back" } }
        }
    };
    document(visit, &Page::still("New token", Tab::ACCESS, content), "")
}
