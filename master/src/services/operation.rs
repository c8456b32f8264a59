//! The submission service: parses an operation, checks the caller's role, and responds only once the job is durable.

use std::sync::Arc;

use muster_core::ops::PlacementInput;
use muster_proto::{
    convert::{self, operation::Submit},
    transport::Peer,
    v1::{self, operation_service_server::OperationService},
};
use tonic::{Request, Response, Status};

use super::{caller, preflight};
use crate::{
    driver::{self, SubmitRefusal},
    leader::master::Master,
};

pub(crate) struct Operations(pub(crate) Arc<Master>);

#[tonic::async_trait]
impl OperationService for Operations {
    async fn submit(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::SubmitResponse>, Status> {
        let peer = Peer::of(&request)?.clone();
        let master = &self.0;
        let host = caller::host(&peer, &master.config.name);
        let mut submit = convert::operation::submit(request.into_inner(), &host)?;
        if let Some(cluster) = master.term.handle.view.cluster() {
            submit.op.write_out_names(&cluster);
        }
        caller::check(&peer, submit.op.submitter(), &submit.op.title())?;
        let placement = preflight::check(&master.term, &mut submit.op, &submit.request_id).await?;
        let job_id = hand_to_driver(master, &peer, submit, placement).await?;
        Ok(Response::new(v1::SubmitResponse { job_id }))
    }
}

/// The number of the job, which is durable.
async fn hand_to_driver(
    master: &Master,
    peer: &Peer,
    submit: Submit,
    placement: PlacementInput,
) -> Result<u64, Status> {
    let op = submit.op;
    let request = driver::Request {
        pending: master.term.pending(&op),
        node_facts: master.term.facts_for(&op),
        unfit_nodes: placement.unfit_nodes,
        adopted_mib: placement.adopted_mib,
        new_cluster: master.new_cluster(&op).await?,
        op,
        user: caller::user(peer, &master.term.handle.view),
        reason: submit.reason,
        dry_run: submit.dry_run,
        request_id: submit.request_id,
        depends: submit.depends,
        priority: submit.priority,
        parent: submit.parent,
        will_wait: submit.will_wait,
        is_by_admin: peer.role().is_admin(),
    };
    let result = master.term.handle.ask(|reply| driver::Command::Submit(Box::new(request), reply)).await?;
    result.map_err(|why| refused(&why))
}

fn refused(why: &SubmitRefusal) -> Status {
    let text = why.to_string();
    match why {
        SubmitRefusal::Full(_) => Status::resource_exhausted(text),
        SubmitRefusal::UnknownJob(_) => Status::not_found(text),
        SubmitRefusal::Drained
        | SubmitRefusal::Filtered(_)
        | SubmitRefusal::Ended { .. }
        | SubmitRefusal::Cycle(_)
        | SubmitRefusal::RepairDepends(_) => Status::failed_precondition(text),
        SubmitRefusal::Store(_) => Status::data_loss(text),
    }
}
