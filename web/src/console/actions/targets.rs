//! The form that adds or changes a notification target. Neither is a job.

use http::Response;
use maud::html;
use muster_client::answer;
use muster_proto::v1::{SetTargetRequest, TargetRequest};

use super::{
    forms::{Field, Kind, Placeholders, optional, required, row},
    problems::outdated,
};
use crate::{
    answer::{Body, Refusal},
    console::{
        request::PageRequest,
        ui::{Page, Tab, document, error, redirect},
    },
};

pub(crate) const PATH: &str = "/console/target";

const URL: Field = optional("url", "URL", "", Kind::Text);
const REASON: Field = optional("reason", "Reason", "Passed to hook scripts", Kind::Text);
const SEVERITY: Field = row(&[
    optional("severity", "Lowest severity", "\"warning\" or \"error\"", Kind::Text),
    optional("projects", "Projects", "Optional: only their problems", Kind::Text),
]);
pub(crate) const KINDS: [&str; 3] = ["mail", "webhook", "heartbeat"];

/// Returns the fields for a kind of target, which are named after its settings.
fn fields(kind: &str) -> Result<&'static [Field], Refusal> {
    const MAIL: &[Field] = &[
        row(&[
            optional("to", "Recipients", "Separated by commas", Kind::Text),
            optional("from", "Sender", "", Kind::Text),
        ]),
        row(&[
            optional("server", "SMTP server", "HOST or HOST:PORT", Kind::Text),
            optional("tls", "Encryption", "\"starttls\", \"tls\" or \"none\"", Kind::Text),
        ]),
        row(&[
            optional("user", "User", "Optional", Kind::Text),
            optional("password", "Password", "", Kind::Password),
        ]),
        SEVERITY,
    ];
    const WEBHOOK: &[Field] = &[
        URL,
        row(&[
            optional("format", "Format", "Such as slack or ntfy; by default JSON", Kind::Text),
            optional("secret", "Secret", "Optional: signs each request", Kind::Password),
        ]),
        SEVERITY,
    ];
    match kind {
        "mail" => Ok(MAIL),
        "webhook" => Ok(WEBHOOK),
        "heartbeat" => Ok(&[URL]),
        _ => Err(Refusal::bad(format!("the kind {kind:?} is none of {}", KINDS.join(", ")))),
    }
}

pub(crate) fn page(visit: &PageRequest, wrong: Option<&str>) -> Result<Page, Refusal> {
    if !Tab::NOTIFICATIONS.is_open_to(visit.roles()) {
        return Err(Refusal::forbidden("notification targets require the role admin"));
    }
    let (kind, exists) = (visit.value("kind"), visit.switch("exists"));
    let title = format!("{} {kind} target", if exists { "Edit" } else { "Add" });
    let name = required("name", "Name", "", if exists { Kind::Fixed } else { Kind::Text });
    let content = html! {
        h1 { (title) }
        @if exists { p { "Empty fields keep their values." } }
        @if let Some(wrong) = wrong { (error(wrong)) }
        form .card method="post" action=(PATH) {
            @for name in ["kind", "exists"] { input type="hidden" name=(name) value=(visit.value(name)); }
            @for field in [&name].into_iter().chain(fields(kind)?) { (field.render(visit, &Placeholders::new())) }
            (REASON.render(visit, &Placeholders::new()))
            div .actions { button .primary { "Save" } a .button href=(Tab::NOTIFICATIONS.path) { "Back" } }
        }
    };
    Ok(Page::still(title, Tab::PROBLEMS, content))
}

pub(super) async fn set(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let entered = fields(visit.value("kind"))?.iter().flat_map(Field::members);
    let request = SetTargetRequest {
        name: visit.value("name").to_owned(),
        kind: visit.text("kind").filter(|_| !visit.switch("exists")).unwrap_or_default(),
        settings: entered
            .filter_map(|field| Some((field.name.to_owned(), visit.text(field.name)?)))
            .collect(),
        reason: visit.value("reason").to_owned(),
    };
    let Err(refusal) = answer(visit.data.master.notifications().set_target(request)).await.map_err(outdated)
    else {
        return Ok(redirect(Tab::NOTIFICATIONS.path, None));
    };
    let mut response = document(visit, &page(visit, Some(&refusal.explain))?, "");
    *response.status_mut() = refusal.status;
    Ok(response)
}

pub(super) async fn remove(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let request = TargetRequest {
        name: visit.value("name").to_owned(),
        large: false,
        reason: visit.value("reason").to_owned(),
    };
    answer(visit.data.master.notifications().remove_target(request)).await.map_err(outdated)?;
    Ok(redirect(Tab::NOTIFICATIONS.path, None))
}
