//! The event stream. It reads the store as its client reads, so a slow client costs no memory.

use std::{path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_proto::v1;
use prost::Message;
use tokio::{
    sync::{Semaphore, watch::Receiver},
    time::{sleep, timeout},
};
use tonic::Status;

use crate::{
    leader::{
        cluster_handle::ClusterHandle,
        events::event_log::{read, visible_event},
    },
    services::{access::ClientRequest, permits::in_turn},
    store::{
        audit::{Counts, Ring},
        event_log::{Cursor, EventLog},
    },
};

const LAST_MAX: usize = 10_000;
const BATCH_EVENTS_MAX: usize = 200;
/// Keeps a batch below the default size limit of gRPC clients.
const BATCH_BYTES: usize = 1 << 20;
/// Lets a client tell a quiet master from a hung one.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// A read makes the store write out its commits, so a burst of jobs is read in few batches.
const PAUSE: Duration = Duration::from_millis(200);
/// A search for a caller's last events can read the whole log.
static SEARCHES: Semaphore = Semaphore::const_new(2);

pub(super) type Batches = Pin<Box<dyn Stream<Item = Result<v1::EventBatch, Status>> + Send>>;

struct Reader {
    handle: ClusterHandle,
    store: PathBuf,
    call: Arc<ClientRequest>,
    rings: Vec<Ring>,
    length: Receiver<Counts>,
    cursor: Cursor,
    follows: bool,
    has_more: bool,
    diverged: bool,
}

fn rings(kinds: &[String]) -> Result<Vec<Ring>, Status> {
    let mut named = Vec::new();
    for kind in kinds {
        named.extend_from_slice(match kind.as_str() {
            "problem" => &[Ring::Problems],
            "guest" => &[Ring::Guests],
            "job" => &[Ring::Submissions, Ring::Jobs, Ring::Automatic],
            "master" => &[Ring::Masters],
            _ => {
                let text = format!("there is no kind {kind:.80}: expected problem, guest, job or master");
                return Err(Status::invalid_argument(text));
            }
        });
    }
    Ok(Ring::EVENTS.into_iter().filter(|ring| kinds.is_empty() || named.contains(ring)).collect())
}

pub(super) async fn watch(
    handle: ClusterHandle,
    store: PathBuf,
    call: Arc<ClientRequest>,
    request: v1::WatchEventsRequest,
) -> Result<Batches, Status> {
    let (rings, length, stopped) =
        (rings(&request.kinds)?, handle.view.log(), handle.stop.clone().cancelled_owned());
    let (cursor, follows) = (Cursor::default(), request.follow);
    let mut reader =
        Reader { handle, store, call, rings, length, cursor, follows, has_more: true, diverged: false };
    match request.after.as_str() {
        "" => reader.start_with(request.last).await?,
        after => reader.resume(after.parse().map_err(Status::invalid_argument)?).await?,
    }
    let batches = stream::try_unfold((reader, Box::pin(stopped)), |(mut reader, mut stopped)| async move {
        let batch = tokio::select! {
            batch = reader.next() => batch?,
            // A plain end would tell the client that it has all events.
            () = &mut stopped => return Err(Status::unavailable("this daemon is stopping")),
        };
        Ok(batch.map(|batch| (batch, (reader, stopped))))
    });
    Ok(batches.boxed())
}

impl Reader {
    async fn start_with(&mut self, last: u32) -> Result<(), Status> {
        let count = usize::try_from(last).ok().filter(|it| *it <= LAST_MAX);
        let count = count.ok_or_else(|| {
            Status::invalid_argument(format!("cannot send the last {last} events; the limit is {LAST_MAX}"))
        })?;
        let (cluster, call, rings) = (self.handle.cluster()?, self.call.clone(), self.rings.clone());
        let tail = move |log: &EventLog| {
            log.tail(&rings, count, |it| visible_event(&cluster, &call.who.rights, it).is_some())
        };
        let (handle, store) = (self.handle.clone(), self.store.clone());
        self.cursor = in_turn(&SEARCHES, async move { read(&handle, &store, tail).await }).await??;
        Ok(())
    }

    async fn resume(&mut self, cursor: Cursor) -> Result<(), Status> {
        let common = read(&self.handle, &self.store, move |log| log.diverges(cursor)).await?;
        if common.is_some() {
            // A deposed master does not know its successor's events either.
            self.handle.confirm().await?;
        }
        (self.cursor, self.diverged) = (common.unwrap_or(cursor), common.is_some());
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<v1::EventBatch>, Status> {
        let mut batch = v1::EventBatch { expired: std::mem::take(&mut self.diverged), ..Default::default() };
        if !self.has_more {
            if !self.follows {
                return Ok(None);
            }
            sleep(PAUSE).await;
            self.has_more = timeout(KEEPALIVE, self.length.changed()).await.is_ok();
            if let Some(why) = (self.handle.no_majority)() {
                return Err(Status::unavailable(why));
            }
        }
        if self.has_more {
            self.fill(&mut batch).await?;
        }
        Ok(Some(v1::EventBatch { cursor: self.cursor.to_string(), ..batch }))
    }

    async fn fill(&mut self, batch: &mut v1::EventBatch) -> Result<(), Status> {
        let (rings, cursor) = (self.rings.clone(), self.cursor);
        let (entries, expired) =
            read(&self.handle, &self.store, move |log| log.after(&rings, cursor, BATCH_EVENTS_MAX)).await?;
        batch.expired |= expired;
        self.has_more = entries.len() == BATCH_EVENTS_MAX;
        let (cluster, mut bytes) = (self.handle.cluster()?, 0);
        for entry in &entries {
            if bytes > BATCH_BYTES {
                self.has_more = true;
                break;
            }
            let event = visible_event(&cluster, &self.call.who.rights, entry);
            bytes += event.as_ref().map_or(0, Message::encoded_len);
            batch.events.extend(event);
            self.cursor = Cursor::of(entry);
        }
        Ok(())
    }
}
