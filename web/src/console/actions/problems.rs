//! The actions on problems and notifications, which are not jobs.

use http::{Response, StatusCode};
use maud::html;
use muster_client::answer;
use muster_proto::v1::{AddSilenceRequest, RemoveSilenceRequest, TargetRequest};

use crate::{
    answer::{Body, Refusal},
    console::{
        request::PageRequest,
        ui::{Page, Tab, document, error, redirect},
    },
};

pub(super) async fn silence(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let hours: u32 = visit.number("hours")?.ok_or_else(|| Refusal::bad("hours is missing"))?;
    let [code, object_type, object, reason] =
        ["code", "object_type", "object", "reason"].map(|name| visit.value(name).to_owned());
    let request =
        AddSilenceRequest { code, object_type, object, duration_ms: u64::from(hours) * 3_600_000, reason };
    answer(visit.data.master.health().add_silence(request)).await.map_err(outdated)?;
    Ok(redirect(Tab::PROBLEMS.path, None))
}

pub(super) async fn unsilence(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let id = visit.number("id")?.ok_or_else(|| Refusal::bad("id is missing"))?;
    let request = RemoveSilenceRequest { id, reason: visit.value("reason").to_owned() };
    answer(visit.data.master.health().remove_silence(request)).await.map_err(outdated)?;
    Ok(redirect(Tab::PROBLEMS.path, None))
}

pub(super) async fn test_target(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let name = visit.value("name");
    let request =
        TargetRequest { name: name.to_owned(), large: false, reason: visit.value("reason").to_owned() };
    let tested = answer(visit.data.master.notifications().test_target(request)).await;
    let (status, result) = match tested.map_err(outdated) {
        Ok(_) => (StatusCode::OK, html! { p .notice { "The target accepted the test message." } }),
        Err(refusal) => (refusal.status, error(&refusal.explain)),
    };
    let heading = format!("Test of {name}");
    let content = html! { h1 { (heading) } (result) a .button href=(Tab::NOTIFICATIONS.path) { "Back" } };
    let mut response = document(visit, &Page::still(heading, Tab::PROBLEMS, content), "");
    *response.status_mut() = status;
    Ok(response)
}

/// Keeps the master's message for an object that has gone since its page was rendered.
pub(super) fn outdated(status: tonic::Status) -> Refusal {
    if status.code() == tonic::Code::NotFound {
        Refusal::new(StatusCode::CONFLICT, status.message())
    } else {
        status.into()
    }
}
