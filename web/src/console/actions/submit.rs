//! Carries out what a posted form asks for.

use std::{sync::Arc, time::Duration};

use http::{Response, StatusCode};
use maud::{Html, html};
use muster_client::{answer, words::text::captured};
use muster_host::hex_of;
use muster_proto::v1::{
    self, CancelJobRequest, DecideJobRequest, EndSessionsRequest, ErrorKind, Job, JobStatus, RetryJobRequest,
    SetWatcherRequest, operation::Operation,
};
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::{
    access::{ADD_TOKEN, SET_PASSWORD},
    action::{Action, Scope},
    batch::{Batch, request},
    confirm::{Confirmation, IN_TURN, Target},
    problems, remotes, secrets, targets,
};
use crate::{
    answer::{Body, Refusal},
    auth::{Authenticator, Credential},
    console::{
        request::{PageRequest, address, encoded},
        ui::{Tab, document, error, link, redirect},
    },
};

/// The query value with which a page shows the job that a form has submitted.
pub(crate) const SUBMITTED: &str = "submitted";
/// A refusal or denial within this time keeps the form. A later one appears on the object's page.
const OUTCOME_WAIT: Duration = Duration::from_secs(3);

/// Handles a POST to a path below `/console`.
pub(crate) async fn submit(
    visit: &PageRequest,
    auth: &Arc<Authenticator>,
    path: &[&str],
) -> Result<Response<Body>, Refusal> {
    // For all others the master decides, and records its refusal.
    if let Credential::File { .. } = visit.user.credential {
        visit.require_operator()?;
    }
    let master = &visit.data.master;
    match *path {
        ["jobs", id, "cancel"] => {
            let id = visit.data.job(id).await?.id;
            answer(master.jobs().cancel_job(CancelJobRequest { id, kill: visit.switch("kill") })).await?;
            Ok(to_job(id))
        }
        ["jobs", id, "retry"] => {
            let id = visit.data.job(id).await?.id;
            answer(master.jobs().retry_job(RetryJobRequest { id })).await?;
            Ok(to_job(id))
        }
        ["jobs", id, "approval"] => {
            let id = visit.data.job(id).await?.id;
            let request = DecideJobRequest {
                id,
                approve: visit.switch("approve"),
                reason: visit.value("reason").to_owned(),
                digest: Some(visit.value("digest").to_owned()),
            };
            answer(master.jobs().decide_job(request)).await?;
            Ok(to_job(id))
        }
        ["watcher"] => {
            let minutes: u32 = visit.number("minutes")?.ok_or_else(|| Refusal::bad("minutes is missing"))?;
            answer(master.watcher().set_watcher(SetWatcherRequest { pause_ms: u64::from(minutes) * 60_000 }))
                .await?;
            Ok(redirect(Tab::MAINTENANCE.path, None))
        }
        ["end-sessions"] => {
            let request = EndSessionsRequest { subject: visit.value("subject").to_owned() };
            let ended = answer(master.access().end_sessions(request)).await?.ended;
            Ok(redirect(&format!("{}?ended={ended}", Tab::ACCESS.path), None))
        }
        ["silence"] => problems::silence(visit).await,
        ["unsilence"] => problems::unsilence(visit).await,
        ["test-target"] => problems::test_target(visit).await,
        ["target"] => targets::set(visit).await,
        ["remove-target"] => targets::remove(visit).await,
        ["balance"] => run_plan(visit).await,
        _ => {
            let confirmation = Confirmation::find(visit, path).await?;
            let refusal = match Box::pin(run_action(visit, auth, &confirmation)).await {
                Ok(response) => return Ok(response),
                Err(refusal) => refusal,
            };
            form_again(visit, &confirmation, refusal.status, error(&refusal.explain)).await
        }
    }
}

async fn form_again(
    visit: &PageRequest,
    confirmation: &Confirmation,
    status: StatusCode,
    why: Html,
) -> Result<Response<Body>, Refusal> {
    let mut response = document(visit, &Box::pin(confirmation.page(visit, Some(why))).await?, "");
    *response.status_mut() = status;
    Ok(response)
}

/// Says why a job was refused or denied, if it was.
fn objection(job: &Job) -> Option<Html> {
    let why = job.error.as_ref().filter(|it| matches!(it.kind(), ErrorKind::Refused | ErrorKind::Denied))?;
    let written = why.objections.iter().find_map(|it| it.script.as_ref()).into_iter();
    let written = written.flat_map(|script| [&script.stderr, &script.stdout]).flatten().map(captured);
    Some(html! {
        (error(&why.message))
        @for text in written.filter(|text| !text.trim().is_empty()) { pre { (text.trim_end()) } }
        p .more { "Nothing was changed. Job " (link("jobs", &job.id.to_string())) " has the details." }
    })
}

/// Returns the page of the action's object, or its list if the object is not there yet, or goes away.
fn destination(action: &Action, object: &str, operation: &Operation, has_succeeded: bool) -> String {
    let (Scope::Object(tab) | Scope::Cluster(tab)) = action.scope;
    let (tab, object) = if let Operation::InstanceAdd(v1::InstanceAdd { name, .. })
    | Operation::InstanceRename(v1::InstanceRename { new_name: name, .. }) = operation
    {
        (Tab::INSTANCES, if has_succeeded { name } else { "" })
    } else if tab == Tab::TRASH || (action.name == "remove" && tab != Tab::BACKUPS) {
        (tab, "")
    } else {
        (tab, object)
    };
    if object.is_empty() { tab.path.to_owned() } else { format!("{}/{}", tab.path, encoded(object)) }
}

fn to_job(id: u64) -> Response<Body> {
    redirect(&format!("/console/jobs/{id}"), None)
}

async fn run_action(
    entered: &PageRequest,
    auth: &Arc<Authenticator>,
    confirmation: &Confirmation,
) -> Result<Response<Body>, Refusal> {
    let mut form = entered.clone();
    if confirmation.action.name == SET_PASSWORD.name {
        secrets::check_present_password(&form, auth).await?;
    }
    if [remotes::ADD.name, remotes::EDIT.name].contains(&confirmation.action.name) {
        remotes::store_secrets(&mut form).await?;
    }
    secrets::hash_password(&mut form).await?;
    let token =
        (confirmation.action.name == ADD_TOKEN.name).then(|| secrets::draw_token(&mut form)).transpose()?;
    let visit = &form;
    // A form that is sent twice makes its jobs once.
    let id = hex_of(&Sha256::digest(format!("{} {:?}", confirmation.address(), visit.values)));
    let reason = visit.value("reason").to_owned();
    match &confirmation.target {
        Target::One(object) => {
            let operation = confirmation.operation(visit, object).await?;
            let asked = request(operation.clone(), &reason, id);
            let id = muster_client::submit(&visit.data.master, asked, |_| {}).await?;
            let job = outcome(visit, id, OUTCOME_WAIT).await;
            if let Some(why) = job.as_ref().and_then(objection) {
                return form_again(entered, confirmation, StatusCode::CONFLICT, why).await;
            }
            let status = job.map(|job| job.status());
            let page =
                destination(confirmation.action, object, &operation, status == Some(JobStatus::Success));
            Ok(match token.filter(|_| !matches!(status, Some(JobStatus::Error | JobStatus::Canceled))) {
                Some(secret) => secrets::show_token(visit, status.is_none().then_some(id), &secret),
                None => redirect(&address(&page, &[(SUBMITTED, &id.to_string())]), None),
            })
        }
        Target::Selection(names) if names.is_empty() => Err(Refusal::bad("select at least one instance")),
        Target::Selection(names) => {
            let mut jobs = Vec::new();
            for name in names {
                jobs.push((name.clone(), confirmation.operation(visit, name).await?));
            }
            let stages = if visit.switch(IN_TURN.name) {
                jobs.into_iter().map(|job| vec![job]).collect()
            } else {
                vec![jobs]
            };
            Batch { stages, reason, id }.submit(visit).await
        }
    }
}

/// Returns a job if it ends within a time.
async fn outcome(visit: &PageRequest, id: u64, limit: Duration) -> Option<Job> {
    timeout(limit, muster_client::follow(&visit.data.master, id, |_| Ok::<_, muster_client::Error>(())))
        .await
        .ok()?
        .ok()
}

/// Runs exactly the balancing plan that was previewed.
async fn run_plan(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    visit.on_cluster().require_operator()?;
    let expired = "cannot run the plan: it has expired; preview a new one";
    let plan = visit.data.previewed_plan(visit.value("plan"));
    let plan = plan.ok_or_else(|| Refusal::new(StatusCode::CONFLICT, expired))?;
    let operation = Operation::ClusterBalance(v1::ClusterBalance { steps: plan.moves.steps.clone() });
    let reason = visit.text("reason").unwrap_or_else(|| "balancing".to_owned());
    let request = request(operation, &reason, plan.id.clone());
    Ok(to_job(muster_client::submit(&visit.data.master, request, |_| {}).await?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::actions::creation::CREATE;

    #[test]
    fn a_form_leads_to_the_new_name_only_once_the_instance_has_it() {
        let add = Operation::InstanceAdd(v1::InstanceAdd { name: "web2".to_owned(), ..Default::default() });
        let rename = v1::InstanceRename { new_name: "web2".to_owned(), ..Default::default() };
        for (operation, object) in [(add, ""), (Operation::InstanceRename(rename), "web1")] {
            assert_eq!(destination(&CREATE, object, &operation, true), "/console/instances/web2");
            assert_eq!(destination(&CREATE, object, &operation, false), "/console/instances");
        }
    }
}
