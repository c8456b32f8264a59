//! Passwords and tokens in forms. Only their hashes reach a job, and neither is ever part of a URL.

use std::{fmt::Display, sync::Arc};

use http::{Response, StatusCode};
use maud::html;
use muster_host::web::{PASSWORD_BYTES_MAX, Password, new_token};
use muster_proto::v1::PasswordProof;
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::forms::{Field, Kind, optional};
use crate::{
    answer::{Body, Refusal},
    auth::Authenticator,
    console::{
        request::PageRequest,
        ui::{Page, Tab, document, link},
    },
};

pub(super) const PASSWORD: Field = optional("password", "New password", "", Kind::Password);
pub(super) const REPEATED: Field = optional("repeated", "Repeat the password", "", Kind::Password);
/// Shown only for the user's own account.
pub(super) const PRESENT_PASSWORD: Field =
    optional("present_password", "Present password", "", Kind::Password);
/// The values that this module adds to a form.
pub(super) const PASSWORD_HASH: &str = "password_hash";
pub(super) const TOKEN_DIGEST: &str = "token_digest";

/// Argon2 takes a processor and 19 MiB.
static HASHES: Semaphore = Semaphore::const_new(1);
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

/// Whether the form is about the user who fills it in.
pub(super) fn is_own_account(form: &PageRequest) -> bool {
    form.data.rights.is_stored && form.value("user").eq_ignore_ascii_case(&form.data.rights.name)
}

/// Keeps somebody who finds an open session from taking the account over.
pub(super) async fn check_present_password(
    form: &PageRequest,
    auth: &Arc<Authenticator>,
) -> Result<(), Refusal> {
    if !is_own_account(form) {
        return Ok(());
    }
    let entered = form.values.iter().find(|(name, _)| name == PRESENT_PASSWORD.name);
    let password = entered.map(|(_, value)| value.clone()).unwrap_or_default();
    let proof = PasswordProof {
        name: form.data.rights.name.clone(),
        password,
        accepts_challenge: true,
        ..Default::default()
    };
    match auth.log_in(form.user.address, proof).await {
        Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => {
            Err(Refusal::bad("the present password is wrong"))
        }
        checked => checked.map(drop),
    }
}

/// Shows a new token's secret, and how to use it. A hook can defer its job, which is then `pending`.
pub(super) fn show_token(visit: &PageRequest, pending: Option<u64>, secret: &str) -> Response<Body> {
    let cluster = &visit.data.cluster;
    let commands = format!(
        "mkdir -p ~/.muster && cd ~/.muster\ncat > ca.pem <<'END'\n{}\nEND\nexport MUSTER_MASTER={} MUSTER_CA=~/.muster/ca.pem MUSTER_TOKEN_FILE=~/.muster/token\n\
         (umask 077; echo Paste the token:; head -n 1 > token) && gnt instance list",
        cluster.ca_pem.trim_end(),
        cluster.master_addresses.join(",")
    );
    let content = html! {
        h1 { "Token " (visit.value("name")) " of " (visit.value("user")) }
        div .card {
            p { "Copy the token now. It cannot be shown again." }
            code #token .notice { (secret) }
            @if let Some(job) = pending { p { "It becomes valid when job " (link("jobs", &job.to_string())) " succeeds." } }
            p { "To use " code { "gnt" } ", Python, Ansible or OpenTofu on your own machine:" }
            pre #commands .commands { (commands) }
            p .more { "For the remote API, send it as " code { "Authorization: Bearer TOKEN" } ", or as the password." }
            div .actions { a .button href=(Tab::ACCESS.path) { "Back" } }
        }
    };
    document(visit, &Page::still("New token", Tab::ACCESS, content), "")
}
