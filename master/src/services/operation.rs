//! The submission service: parses an operation, authorizes it, and responds only once the job is durable.

use std::sync::Arc;

use muster_core::{
    access::{CallerKind, Need},
    certificates::ClientRole,
    engine::JobBrief,
    ops::{AdmissionFacts, Authorized, Op, cluster_for},
    refusal::Refusal,
};
use muster_proto::{
    convert::{self, effects::effect_details, operation::Submit},
    transport::{refusal_of, refusal_status, unmet, with_cause},
    v1::{self, operation_service_server::OperationService},
};
use tonic::{Code, Request, Response, Status};
use uuid::Uuid;

use super::access::{ClientRequest, denied};
use crate::{
    driver::{self, SubmitRefusal, view::View},
    leader::{jobs::admission, master::Master, state::LeaderState},
    store::encode,
};

pub(crate) struct Operations(pub(crate) Arc<Master>);

impl OperationService for Operations {
    async fn submit(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::SubmitResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let master = &self.0;
        let host = call.host(&master.config.name);
        let mut submit = convert::operation::submit(request.into_inner(), &host)?;
        let request_digest = (!submit.request_id.is_empty()).then(|| digest(&call, &submit));
        call.audit(|it| (it.action, it.target) = (submit.op.row().op_id.to_owned(), submit.op.target()));
        let Authorized { caller, confined_to } = match authorize(&master.term, &call, &mut submit).await {
            Ok(authorized) => authorized,
            // Its first job may have removed or renamed the instance.
            Err(refusal) => {
                let first = first_job(&master.term.handle.view, &call.user(), &submit.request_id);
                let first = first.filter(|job| job.request_digest == request_digest && call.sees_job(job));
                return first
                    .map(|job| Response::new(v1::SubmitResponse { job_id: job.id }))
                    .ok_or_else(|| named(&submit.op, refusal));
            }
        };
        let mut request = driver::Request {
            findings: None,
            new_cluster: master.new_cluster(&submit.op).await?,
            op: submit.op,
            user: call.user(),
            caller,
            confined_to,
            reason: submit.reason,
            dry_run: submit.dry_run,
            request_id: submit.request_id,
            request_digest,
            depends: submit.depends,
            priority: submit.priority,
            parent: submit.parent,
            will_wait: submit.will_wait,
            copy_bandwidth: submit.copy_bandwidth,
            purges: submit.purges,
            precondition: submit.precondition,
            is_by_admin: call.is_admin(),
        };
        match admit(&master.term, &mut request).await {
            Ok(findings) => request.findings = Some(findings),
            // Its first job may be the reason.
            Err(_) if first_job(&master.term.handle.view, &request.user, &request.request_id).is_some() => {}
            Err(status) => return Err(named(&request.op, status)),
        }
        let result =
            master.term.handle.ask(|reply| driver::Command::Submit(Box::new(request), reply)).await?;
        Ok(Response::new(v1::SubmitResponse { job_id: result.map_err(|why| refused(&why))? }))
    }

    async fn preview(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::PreviewResponse>, Status> {
        let (call, term) = (ClientRequest::of(&request)?, &self.0.term);
        let mut submit = convert::operation::submit(request.into_inner(), &call.host(&self.0.config.name))?;
        authorize(term, &call, &mut submit).await?;
        let forecast = admission::effects(term, &submit.op, submit.purges)
            .map_err(|status| named(&submit.op, status))?;
        let details = effect_details(&forecast.operation_file, &call.audience());
        Ok(Response::new(v1::PreviewResponse {
            kinds: forecast.summary.kinds.iter().map(ToString::to_string).collect(),
            effects: forecast.summary.lines,
            trash: forecast.trash,
            effect_details: details.list,
            effects_omitted: details.omitted,
        }))
    }
}

/// Names the operation's target as the object of a refusal that names none.
pub(super) fn named(op: &Op, status: Status) -> Status {
    let cause = op.cause_of(&refusal_of(&status));
    with_cause(status, &cause)
}

async fn authorize(
    term: &LeaderState,
    call: &ClientRequest,
    submit: &mut Submit,
) -> Result<Authorized, Status> {
    let authorized = submit.op.authorize(term.handle.view.cluster().as_deref(), &call.who).map_err(denied)?;
    if submit.purges {
        let cluster = term.handle.cluster()?;
        submit.op.require_admin(&cluster, &call.who, "deleting without the trash").map_err(denied)?;
    }
    if submit.priority.value() < 0 {
        call.who.require(Need::Cluster(ClientRole::Operator), "a higher priority").map_err(denied)?;
    }
    if submit.parent.is_some() {
        call.who
            .require(Need::Cluster(ClientRole::Operator), "submitting for a hook's job")
            .map_err(denied)?;
    }
    for dependency in &submit.depends {
        super::job_access::check_visible(&term.handle, call, dependency.job).await?;
    }
    Ok(authorized)
}

/// Admits a request before it becomes a job, so that a refusal is the client's answer.
async fn admit(term: &LeaderState, request: &mut driver::Request) -> Result<AdmissionFacts, Status> {
    term.handle.check_takes_jobs()?;
    if let Some(cluster) = term.handle.view.cluster() {
        cluster_for(Some(&cluster), request.new_cluster.as_deref()).map_err(unmet)?;
    }
    admission::admit(term, &mut request.op, admission::Patience::NORMAL).await
}

/// Identifies a request as the client sent it. A retry may give another reason or priority.
fn digest(call: &ClientRequest, submit: &Submit) -> Uuid {
    // A certificate can have the name of a local user.
    let is_certificate = call.who.caller.kind == CallerKind::Certificate;
    // A program that has crashed makes a new plan, and repeats its request ID.
    let op = submit.op.clone().without_expected_changes();
    let request = encode(&(is_certificate, &op, submit.dry_run, &submit.depends, submit.precondition));
    Uuid::new_v5(&Uuid::nil(), request.as_ref())
}

/// Returns the listed job that has a user's request ID.
fn first_job(view: &View, user: &str, request_id: &str) -> Option<Arc<JobBrief>> {
    if request_id.is_empty() {
        return None;
    }
    let present = view.jobs().into_iter().map(|it| Arc::new(it.job.brief()));
    present.chain(view.finished_jobs()).find(|job| job.user == user && job.request_id == request_id)
}

fn refused(why: &SubmitRefusal) -> Status {
    let text = why.to_string();
    match why {
        SubmitRefusal::Full(_) | SubmitRefusal::ProjectFull(_) => Status::resource_exhausted(text),
        SubmitRefusal::UnknownJob(job) => super::job_access::unknown(*job),
        SubmitRefusal::ReusedId { job, .. } => {
            refusal_status(Code::AlreadyExists, Refusal::conflict(text).about("job", job))
        }
        SubmitRefusal::Drained => unmet(Refusal::busy(text)),
        SubmitRefusal::Filtered(filter) => unmet(Refusal::policy_violation(text).about("job filter", filter)),
        SubmitRefusal::Ended { job, .. } => unmet(Refusal::dependency_failed(text).about("job", job)),
        SubmitRefusal::Cycle(_) | SubmitRefusal::RepairDepends(_) => unmet(Refusal::invalid(text)),
        SubmitRefusal::Store(_) => Status::data_loss(text),
    }
}
