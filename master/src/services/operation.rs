//! The submission service: parses an operation, checks the caller's role, and responds only once the job is durable.

use std::sync::Arc;

use muster_core::ops::{Findings, cluster_for};
use muster_proto::{
    convert::{self, operation::Submit},
    transport::Peer,
    v1::{self, operation_service_server::OperationService},
};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::caller;
use crate::{
    driver::{self, SubmitRefusal, view::View},
    leader::{admission, master::Master, state::LeaderState},
    store::encode,
};

pub(crate) struct Operations(pub(crate) Arc<Master>);

impl OperationService for Operations {
    async fn submit(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::SubmitResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let master = &self.0;
        let host = caller::host(&peer, &master.config.name);
        let mut submit = convert::operation::submit(request.into_inner(), &host)?;
        let request_digest = (!submit.request_id.is_empty()).then(|| digest(&peer, &submit));
        if let Some(cluster) = master.term.handle.view.cluster() {
            submit.op.write_out_names(&cluster);
        }
        caller::check(&peer, submit.op.submitter(), &submit.op.title())?;
        let mut request = driver::Request {
            findings: None,
            new_cluster: master.new_cluster(&submit.op).await?,
            op: submit.op,
            user: caller::user(&peer, &master.term.handle.view),
            reason: submit.reason,
            dry_run: submit.dry_run,
            request_id: submit.request_id,
            request_digest,
            depends: submit.depends,
            priority: submit.priority,
            parent: submit.parent,
            will_wait: submit.will_wait,
            copy_bandwidth: submit.copy_bandwidth,
            is_by_admin: peer.role().is_admin(),
        };
        match admit(&master.term, &mut request).await {
            Ok(findings) => request.findings = Some(findings),
            // Its first job may be the reason.
            Err(_) if is_repeated(&master.term.handle.view, &request) => {}
            Err(refusal) => return Err(refusal),
        }
        let result =
            master.term.handle.ask(|reply| driver::Command::Submit(Box::new(request), reply)).await?;
        Ok(Response::new(v1::SubmitResponse { job_id: result.map_err(|why| refused(&why))? }))
    }
}

/// Admits a request before it becomes a job, so that a refusal is the client's answer.
async fn admit(term: &LeaderState, request: &mut driver::Request) -> Result<Findings, Status> {
    term.handle.check_takes_jobs()?;
    if let Some(cluster) = term.handle.view.cluster() {
        cluster_for(Some(&cluster), request.new_cluster.as_deref())
            .map_err(|why| Status::failed_precondition(why.0))?;
    }
    admission::admit(term, &mut request.op).await
}

/// Identifies a request as the client sent it. A retry may give another reason or priority.
fn digest(peer: &Peer, submit: &Submit) -> Uuid {
    // A certificate can have the name of a local user.
    let is_certificate = matches!(peer, Peer::Tls { .. });
    let request = encode(&(is_certificate, &submit.op, submit.dry_run, &submit.depends));
    Uuid::new_v5(&Uuid::nil(), request.as_ref())
}

/// Whether a listed job has the request's ID.
fn is_repeated(view: &View, request: &driver::Request) -> bool {
    let is_same = |user: &str, id: &str| user == request.user && id == request.request_id;
    let present =
        || view.jobs().iter().any(|it| is_same(&it.job.submission.user, &it.job.submission.request_id));
    let finished = || view.finished_jobs().iter().any(|job| is_same(&job.user, &job.request_id));
    !request.request_id.is_empty() && (present() || finished())
}

fn refused(why: &SubmitRefusal) -> Status {
    let text = why.to_string();
    match why {
        SubmitRefusal::Full(_) => Status::resource_exhausted(text),
        SubmitRefusal::UnknownJob(_) => Status::not_found(text),
        SubmitRefusal::ReusedId { .. } => Status::already_exists(text),
        SubmitRefusal::Drained
        | SubmitRefusal::Filtered(_)
        | SubmitRefusal::Ended { .. }
        | SubmitRefusal::Cycle(_)
        | SubmitRefusal::RepairDepends(_) => Status::failed_precondition(text),
        SubmitRefusal::Store(_) => Status::data_loss(text),
    }
}
