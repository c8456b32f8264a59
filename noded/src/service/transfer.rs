//! The gRPC service through which the master grants and follows transfers between nodes.

use std::sync::Arc;

use muster_node::{Access, Agent, Events, MasterContext};
use muster_proto::{
    transport::Peer,
    v1::{
        self, pull_event::Event, pull_request::Source, transfer_end::End,
        transfer_service_server::TransferService,
    },
};
use tokio::{
    sync::{mpsc, watch},
    task::spawn_blocking,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{image_fault, pools, task_status};
use crate::{
    calls::uuid,
    copying::{self, Offer, Origin, Pull, endpoint::Image, wire::Secret},
    jobs::transfers::Transfer,
    node::{Node, faults},
};

/// The implementation of the transfer service.
pub(crate) struct TransferGrpc {
    pub(crate) agent: Arc<Agent>,
    pub(crate) node: Arc<Node>,
}

fn invalid(what: &str) -> Status {
    Status::invalid_argument(format!("the {what} is missing or invalid"))
}

impl TransferGrpc {
    /// Admits the master, and registers a transfer that ends with its job.
    async fn begin(
        &self,
        peer: &Peer,
        context: Option<&v1::CallContext>,
        job: u64,
    ) -> Result<Transfer, Status> {
        let _turn =
            self.agent.admit_greeted(peer, MasterContext::parse(context.cloned())?, Access::Write).await?;
        Ok(self.node.transfers.begin(job))
    }

    fn image(
        &self,
        context: Option<&v1::CallContext>,
        job: u64,
        wire: Option<v1::TransferEnd>,
    ) -> Result<Image, Status> {
        let v1::TransferEnd { end, pools } = wire.unwrap_or_default();
        match end.ok_or_else(|| invalid("image"))? {
            End::Image(image) => Image::parse(&self.node, &pools::parse(context, pools)?, Some(image)),
            End::OsImage(image) => Ok(Image::Uploaded(image.try_into()?, job)),
        }
    }

    /// Sends the latest events of an attempt until its end. The master may skip some.
    fn forward(&self, mut events: watch::Receiver<Option<Event>>) -> Events<v1::PullEvent> {
        let ((sender, receiver), agent) = (mpsc::channel(1), Arc::clone(&self.agent));
        tokio::spawn(async move {
            loop {
                let event = events.borrow_and_update().clone();
                let is_end = matches!(event, Some(Event::End(_)));
                if is_end {
                    agent.changed();
                }
                if sender.send(Ok(v1::PullEvent { event })).await.is_err() || is_end {
                    return;
                }
                let status = tokio::select! {
                    changed = events.changed() => changed.err().map(|_| Status::internal("the transfer has failed")),
                    () = agent.stopping().cancelled() => Some(Status::unavailable("the node daemon is stopping")),
                    () = sender.closed() => return,
                };
                if let Some(status) = status {
                    return drop(sender.send(Err(status)).await);
                }
            }
        });
        ReceiverStream::new(receiver)
    }
}

fn remote(v1::pull_request::Remote { node, address, grant }: v1::pull_request::Remote) -> Option<Origin> {
    let v1::TransferGrant { port, secret, .. } = grant?;
    let address = std::net::SocketAddr::new(address.parse().ok()?, port.try_into().ok()?);
    Some(Origin::Remote { node, address, secret: Secret(secret.try_into().ok()?) })
}

impl TransferService for TransferGrpc {
    type PullStream = Events<v1::PullEvent>;

    async fn offer(&self, request: Request<v1::OfferRequest>) -> Result<Response<v1::TransferGrant>, Status> {
        let caller = Peer::of(&request)?.clone();
        let v1::OfferRequest { context, job_id: job, source, peer, listen, copy_bandwidth } =
            request.into_inner();
        let transfer = self.begin(&caller, context.as_ref(), job).await?;
        let (image, listen) =
            (self.image(context.as_ref(), job, source)?, listen.parse().map_err(|_| invalid("address"))?);
        if !matches!(image, Image::Uploaded(..)) {
            image_fault(&self.node, faults::READ_IMAGE, &transfer).await?;
        }
        let offer = Offer { job, image, peer, listen, bandwidth: copy_bandwidth };
        copying::offer(Arc::clone(&self.node), offer, transfer, self.agent.stopping().clone())
            .await
            .map(Response::new)
    }

    async fn pull(&self, request: Request<v1::PullRequest>) -> Result<Response<Self::PullStream>, Status> {
        let caller = Peer::of(&request)?.clone();
        let request = request.into_inner();
        let (context, job) = (request.context.as_ref(), request.job_id);
        let held = self.begin(&caller, context, job).await?;
        let transfer = uuid("transfer", &request.transfer_uuid)?;
        let is_upload = matches!(request.target, Some(v1::TransferEnd { end: Some(End::OsImage(_)), .. }));
        let origin = match (request.source, self.node.sessions.follow(job, transfer)) {
            (None, Some(events)) => return Ok(Response::new(self.forward(events))),
            (None, None) => {
                // Before there is a grant, which would expire during a delay.
                if !is_upload {
                    image_fault(&self.node, faults::WRITE_IMAGE, &held).await?;
                }
                let node = Arc::clone(&self.node);
                let kept_bytes = spawn_blocking(move || node.sessions.kept_bytes(job, transfer)).await;
                let end = v1::PullEnd {
                    kept_bytes: kept_bytes.map_err(|error| task_status(&error))?,
                    ..Default::default()
                };
                return Ok(Response::new(self.forward(watch::channel(Some(Event::End(end))).1)));
            }
            (Some(Source::Remote(source)), _) => remote(source).ok_or_else(|| invalid("grant"))?,
            (Some(Source::Local(source)), _) => {
                image_fault(&self.node, faults::READ_IMAGE, &held).await?;
                Origin::Local(self.image(context, job, Some(source))?, request.copy_bandwidth)
            }
        };
        let pull = Pull {
            job,
            transfer,
            origin,
            target: self.image(context, job, request.target)?,
            length_max: request.length_max,
        };
        let events = copying::pull(Arc::clone(&self.node), pull, held, self.agent.stopping().clone());
        Ok(Response::new(self.forward(events)))
    }
}
