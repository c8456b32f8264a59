//! The target's side of a transfer: it reads the image from another node or from this one.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

use muster_host::{error_chain, lock};
use muster_proto::{
    transport::DataPeer,
    v1::{self, PullOutcome, pull_event::Event},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};
use uuid::Uuid;

use super::{
    cleanup,
    endpoint::Image,
    offer,
    socket::{self, CONNECT_LIMIT, Limits, Socket},
    target::{Destination, Target},
    wire::{self, Header, Message, Secret},
};
use crate::{
    backup::BackupError,
    cancel::{Cancel, ENDED},
    jobs::{
        copy_sessions::{Attempt, Session},
        transfers::Transfer,
    },
    node::Node,
    storage::MIB,
};

/// The place from which an image is read.
pub(crate) enum Origin {
    /// With the limit in MiB/s.
    Local(Image, u32),
    Remote {
        node: String,
        address: SocketAddr,
        secret: Secret,
    },
}

/// The master's order to copy an image to this node.
pub(crate) struct Pull {
    pub(crate) job: u64,
    pub(crate) transfer: Uuid,
    pub(crate) origin: Origin,
    pub(crate) target: Image,
    pub(crate) length_max: Option<u64>,
}

/// The reason why an attempt has ended early.
struct Stop(PullOutcome, String);

impl Stop {
    fn lost(error: &io::Error) -> Self {
        match error.kind() == io::ErrorKind::InvalidData {
            true => Stop(PullOutcome::Interrupted, format!("its data arrived damaged: {error}")),
            false => Stop(PullOutcome::Interrupted, format!("connection lost: {}", socket::describe(error))),
        }
    }

    fn of_source(status: &Status) -> Self {
        Stop(PullOutcome::SourceFailed, status.message().to_owned())
    }
}

/// Takes a status for a failure of the target.
impl From<Status> for Stop {
    fn from(status: Status) -> Self {
        let outcome =
            if status.code() == Code::DataLoss { PullOutcome::Damaged } else { PullOutcome::TargetFailed };
        Stop(outcome, status.message().to_owned())
    }
}

/// Starts an attempt in place of the job's earlier one, and returns its events.
pub(crate) fn pull(
    node: Arc<Node>,
    pull: Pull,
    job: Transfer,
    stopping: CancellationToken,
) -> watch::Receiver<Option<Event>> {
    let ((sender, events), session, id) = (watch::channel(None), Session::default(), pull.job);
    let attempt = Attempt { transfer: pull.transfer, session: session.clone(), events: events.clone() };
    let earlier = lock(&node.sessions.pulls).insert(id, attempt).map(|it| it.session);
    let (on, own) = (Arc::clone(&node), events.clone());
    let work = move |cancel: &Cancel| {
        let end = pull.run(&on, &|copy| drop(sender.send_replace(Some(Event::Progress(copy)))), cancel);
        sender.send_replace(Some(Event::End(end)));
    };
    tokio::spawn(async move {
        session.run(earlier, &job, &stopping, work).await;
        let is_done = matches!(&*own.borrow(), Some(Event::End(end)) if end.outcome() == PullOutcome::Done);
        tokio::select! {
            biased;
            () = stopping.cancelled() => {}
            () = cleanup::expire(node, id, own, (!is_done).then_some(job)) => {}
        }
    });
    events
}

impl Pull {
    fn run(self, node: &Node, report: &dyn Fn(v1::CopyProgress), cancel: &Cancel) -> v1::PullEnd {
        let Pull { job, transfer, .. } = self;
        let to = Destination { node, job, transfer, image: &self.target, report };
        let copied = match &self.origin {
            Origin::Local(source, bandwidth) => self.copy_here(&to, source, *bandwidth, cancel),
            Origin::Remote { node, address, secret } => self.connect(&to, (node, *address), secret, cancel),
        };
        let Stop(outcome, cause) = match copied {
            Ok(()) => Stop(PullOutcome::Done, String::new()),
            // If the daemon is stopping, the next one can resume.
            Err(_) if cancel.is_cancelled() => Stop(PullOutcome::Interrupted, ENDED.to_owned()),
            Err(stop) => stop,
        };
        if ![PullOutcome::Unreachable, PullOutcome::Interrupted].contains(&outcome)
            && let Err(error) = cleanup::discard(node, job)
        {
            tracing::warn!(job, error = error_chain(&error), "cannot remove the leftovers of a transfer");
        }
        if let Origin::Local(source, _) = self.origin {
            source.close(node);
        }
        self.target.close(node);
        v1::PullEnd { outcome: outcome.into(), cause, kept_bytes: node.sessions.kept_bytes(job, transfer) }
    }

    fn open<'a>(
        &self,
        to: &'a Destination<'a>,
        header: Header,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Result<Target<'a>, Stop> {
        match self.length_max.filter(|length_max| header.length > *length_max) {
            Some(length_max) => Err(Stop(
                PullOutcome::SourceFailed,
                format!(
                    "it has {} bytes on the node, but {} MiB in the configuration",
                    header.length,
                    length_max / MIB
                ),
            )),
            None => Ok(Target::open(to, header, proceed)?),
        }
    }

    /// Completes the target, or saves what a later attempt can keep.
    fn end(&self, mut target: Target<'_>, copied: Result<(), Stop>, cancel: &Cancel) -> Result<(), Stop> {
        tracing::info!(
            job = self.job,
            from = target.from,
            received_bytes = target.received,
            is_complete = copied.is_ok(),
            "received an image"
        );
        match copied {
            Ok(()) => Ok(target.finish(cancel)?),
            Err(stop) if stop.0 == PullOutcome::Interrupted => {
                Err(target.save().map_or_else(Stop::from, |()| stop))
            }
            Err(stop) => Err(stop),
        }
    }

    fn copy_here(
        &self,
        to: &Destination<'_>,
        source: &Image,
        bandwidth: u32,
        cancel: &Cancel,
    ) -> Result<(), Stop> {
        let reader = source.open_read(to.node, cancel).map_err(|status| Stop::of_source(&status))?;
        let (mut target, mut written) =
            (self.open(to, offer::header_of(&reader), &mut || !cancel.is_cancelled())?, Ok(()));
        let read = offer::read(reader, target.from, (bandwidth, cancel), &mut |piece, _| {
            written = target.piece(piece);
            if written.is_ok() { Ok(()) } else { Err(BackupError::Cancelled) }
        });
        let outcome =
            if cancel.is_cancelled() { PullOutcome::Interrupted } else { PullOutcome::SourceFailed };
        let copied =
            written.map_err(Stop::from).and(read.map_err(|error| Stop(outcome, error_chain(&error))));
        self.end(target, copied, cancel)
    }

    fn connect(
        &self,
        to: &Destination<'_>,
        (source, address): (&str, SocketAddr),
        secret: &Secret,
        cancel: &Cancel,
    ) -> Result<(), Stop> {
        let unreachable = |error: io::Error| {
            Stop(PullOutcome::Unreachable, format!("{address}: {}", socket::describe(&error)))
        };
        let peer = DataPeer::new(&to.node.data_certificates, source);
        let peer = peer.map_err(|error| {
            Stop(PullOutcome::Unreachable, format!("cannot load the data certificate: {error}"))
        })?;
        let stream = TcpStream::connect_timeout(&address, CONNECT_LIMIT).map_err(unreachable)?;
        let limits = Limits::new(cancel);
        let stream = peer.connect_blocking(Socket::new(stream, &limits).map_err(unreachable)?);
        let mut stream = stream.map_err(io::Error::other).map_err(unreachable)?;
        let header =
            secret.present(&mut stream).and_then(|()| Header::read(&mut stream)).map_err(unreachable)?;
        limits.end_handshake();
        let mut is_connected = Ok(());
        let target = self.open(to, header, &mut || {
            is_connected = wire::write_wait(&mut stream);
            is_connected.is_ok()
        });
        let mut target = is_connected.map_err(|error| Stop::lost(&error)).and(target)?;
        let received = receive(&mut stream, &mut target);
        drop(stream);
        self.end(target, received, cancel)
    }
}

fn receive(stream: &mut (impl Read + Write), target: &mut Target<'_>) -> Result<(), Stop> {
    wire::write_start(stream, target.from).map_err(|error| Stop::lost(&error))?;
    let mut buffer = Vec::new();
    let result = loop {
        match Message::read(stream, &mut buffer).map_err(|error| Stop::lost(&error))? {
            Message::Piece(piece) => target.piece(piece)?,
            Message::End => break Ok(()),
            Message::Failed(why) => break Err(Stop(PullOutcome::SourceFailed, why)),
        }
    };
    let _only_lets_the_source_end_early = Message::End.write(stream).and_then(|()| stream.flush());
    result
}
