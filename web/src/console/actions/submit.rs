//! Carries out what a posted form asks for.

use http::{Response, StatusCode};
use muster_client::{
    answer,
    workflow::{self, Submitted},
};
use muster_core::ops::ClusterBalance;
use muster_host::hex_of;
use muster_proto::v1::{
    self, CancelJobRequest, EndSessionsRequest, RetryJobRequest, SetWatcherRequest, operation::Operation,
};
use sha2::{Digest, Sha256};
use tonic::Status;

use super::{
    access::ADD_TOKEN,
    batch::{self, Batch, request},
    confirm::{Confirmation, IN_TURN, Target},
    problems, secrets,
};
use crate::{
    answer::{Body, Refusal},
    auth::Credential,
    console::{
        request::PageRequest,
        ui::{Tab, document, redirect},
    },
};

/// Handles a POST to a path below `/console`.
pub(crate) async fn submit(visit: &PageRequest, path: &[&str]) -> Result<Response<Body>, Refusal> {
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
        ["balance"] => run_plan(visit).await,
        _ => {
            let confirmation = Confirmation::find(visit, path).await?;
            let refusal = match run_action(visit, &confirmation).await {
                Ok(response) => return Ok(response),
                Err(refusal) => refusal,
            };
            let mut response = document(visit, &confirmation.page(visit, Some(&refusal.explain)).await?, "");
            *response.status_mut() = refusal.status;
            Ok(response)
        }
    }
}

fn to_job(id: u64) -> Response<Body> {
    redirect(&format!("/console/jobs/{id}"), None)
}

async fn run_action(visit: &PageRequest, confirmation: &Confirmation) -> Result<Response<Body>, Refusal> {
    let mut form = visit.clone();
    secrets::hash_password(&mut form).await?;
    let token =
        (confirmation.action.name == ADD_TOKEN.name).then(|| secrets::draw_token(&mut form)).transpose()?;
    let visit = &form;
    // A form that is sent twice makes its jobs once.
    let id = hex_of(&Sha256::digest(format!("{} {:?}", confirmation.address(), visit.values)));
    let reason = visit.value("reason").to_owned();
    match &confirmation.target {
        Target::One(object) => {
            let request = request(confirmation.operation(visit, object)?, &reason, id);
            let job = muster_client::submit(&visit.data.master, request, |_| {}).await?;
            Ok(match token {
                Some(secret) => secrets::show_token(visit, job, &secret).await,
                None => to_job(job),
            })
        }
        Target::Selection(names) if names.is_empty() => Err(Refusal::bad("select at least one instance")),
        Target::Selection(names) => {
            let jobs = names.iter().map(|name| Ok((name.clone(), confirmation.operation(visit, name)?)));
            let jobs = jobs.collect::<Result<Vec<_>, Refusal>>()?;
            let stages = if visit.switch(IN_TURN.name) {
                jobs.into_iter().map(|job| vec![job]).collect()
            } else {
                vec![jobs]
            };
            Batch { stages, reason, id }.submit(visit).await
        }
    }
}

/// Runs exactly the balancing plan that was previewed.
async fn run_plan(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    visit.on_cluster().require_operator()?;
    let expired = "cannot run the plan: it has expired; preview a new one";
    let plan = visit.data.previewed_plan(visit.value("plan"));
    let plan = plan.ok_or_else(|| Refusal::new(StatusCode::CONFLICT, expired))?;
    let jobs = ClusterBalance::try_from(&plan.moves).map_err(Status::from)?.jobs();
    let operation = Operation::ClusterBalance(v1::ClusterBalance { steps: plan.moves.steps.clone() });
    let reason = visit.text("reason").unwrap_or_else(|| "balancing".to_owned());
    let request = request(operation, &reason, plan.id.clone());
    Ok(match workflow::submit(&visit.data.master, request, &jobs, |_| {}).await? {
        Submitted::Parent(id) => to_job(id),
        Submitted::Jobs(ids) => redirect(&batch::address(&ids), None),
    })
}
