//! Sends a replica only the chunks that it lacks, while its mirror already forwards the guest's new writes.
//!
//! The chunks come from the dirty bitmaps, or else from a comparison of checksums. A backup job copies them over a second
//! connection. Its filter is above the mirror's, so a chunk's old data always arrives before a new write to it.
//!
//! ```text
//! device -> backup filter -> root -> mirror filter -> disk
//!                |                        +-> NBD
//!                +-> quorum -> blkdebug -> NBD
//!                       +-> null
//! ```
//!
//! A backup job fails the guest's write if its target fails, so the quorum turns such errors into events. It also allocates
//! the zeros that it copies, so `blkdebug` turns them into ordinary writes, which the NBD node unmaps.

use std::{future::ready, net::SocketAddr, ops::Range, sync::Arc, time::Duration};

use muster_host::{error_chain, lock};
use muster_proto::transport::DataPeer;
use serde_json::{Value, json};
use tokio::{
    sync::broadcast::{Receiver, error::TryRecvError},
    time::{sleep, timeout},
};
use uuid::Uuid;

use super::{
    bitmaps::{self, CHUNK_BYTES},
    disk_node,
    job::{self, Job, Names},
    watch::COPYING_HANG_LIMIT,
};
use crate::{
    checksums::{Comparison, Hasher},
    hypervisor::{
        HypervisorError,
        qemu::{
            block_jobs::{self, Limit},
            graph,
            guest::{Guest, ask, status},
            replicas::{GuestMirrors, Status, refused},
            stack::Stack,
        },
    },
    nbd_handshake::greets,
    qmp::{
        Event, Qmp,
        command::{self, Bitmap, Command},
        reply::BlockJob,
    },
};

const LOOK_PERIOD: Duration = Duration::from_millis(100);
/// Between two checks that QEMU answers.
const SILENCE_PERIOD: Duration = Duration::from_secs(1);
/// Within QEMU's limit for one request.
const REQUEST_BYTES_MAX: u64 = 1 << 30;

/// The source of the list of chunks.
pub(super) enum Changes {
    Bitmaps(Vec<Bitmap>),
    Checksums { disk: Hasher, port: u16, peer: DataPeer },
}

/// The resync of one replica.
pub(super) struct Resync {
    pub(super) guest: Arc<Guest>,
    pub(super) client: Arc<Qmp>,
    pub(super) disk: Uuid,
    pub(super) copy: Uuid,
    pub(super) bytes: u64,
    pub(super) server: SocketAddr,
    /// The description of the second NBD node.
    pub(super) connection: Value,
}

impl GuestMirrors {
    /// Whether a resync's task is at work. One that has failed, or that an earlier daemon began, leaves a broken replica.
    pub(super) fn is_resyncing(&self, copy: Uuid) -> bool {
        lock(&self.resyncs).get(&copy).is_some_and(|task| !task.is_finished())
    }
}

impl Resync {
    /// Runs in the background, until it is done or [`job::end`] aborts it.
    pub(super) fn spawn(self, changes: Changes) {
        let (guest, copy) = (self.guest.clone(), self.copy);
        let task = tokio::spawn(async move {
            let result = tokio::select! {
                result = self.run(changes) => result,
                error = self.silence() => Err(error),
                () = self.guest.ended() => return,
            };
            if let Err(error) = result {
                tracing::warn!(guest = %self.guest.instance, %copy, error = error_chain(&error), "a resync failed");
                job::cut(&self.client, copy).await;
            }
        });
        lock(&guest.mirrors.resyncs).insert(copy, task.abort_handle());
    }

    async fn ask<R>(&self, command: Command<R>) -> Result<R, HypervisorError> {
        ask(&self.guest, &self.client, command).await
    }

    /// Returns when QEMU's main loop has been blocked for long. That may be a flush, but it may also be a request to a hung
    /// replica, which only a cut ends.
    async fn silence(&self) -> HypervisorError {
        while timeout(COPYING_HANG_LIMIT, status(&self.guest, &self.client)).await.is_ok() {
            sleep(SILENCE_PERIOD).await;
        }
        refused(self.guest.instance, format!("QEMU has not answered for {} s", COPYING_HANG_LIMIT.as_secs()))
    }

    /// Waits until neither a snapshot nor another mirror changes the block graph.
    async fn turn(&self) -> impl Sized {
        (self.guest.snapshot_turn.lock().await, self.guest.mirrors.turn.lock().await)
    }

    async fn run(&self, changes: Changes) -> Result<(), HypervisorError> {
        let Resync { guest, client, copy, .. } = self;
        let (method, bitmaps) = match changes {
            Changes::Bitmaps(bitmaps) => ("bitmap", bitmaps),
            Changes::Checksums { disk, port, peer } => {
                ("checksums", vec![self.compare(disk, port, &peer).await?])
            }
        };
        // QEMU limits the rate of events per node name.
        let unique = Names::of(Uuid::new_v4());
        let events = self.start(&bitmaps, &unique).await?;
        let sent_bytes = self.follow(events, &unique.node).await?;
        let _turn = self.turn().await;
        let stack = Stack::lock(guest, client).await;
        remove_parts(&stack, *copy).await?;
        stack.remove_idle_roots(&disk_node(guest, client, Some(self.disk)).await?).await?;
        // The next look finds the mirror ready, or broken.
        guest.mirrors.records.replace(*copy, Status::Resyncing, Status::Syncing)?;
        tracing::info!(guest = %guest.instance, %copy, method, sent_bytes, "resynced a replica");
        Ok(())
    }

    /// Returns a bitmap of the blocks whose checksums differ. What cannot be compared counts as different.
    async fn compare(&self, disk: Hasher, port: u16, peer: &DataPeer) -> Result<Bitmap, HypervisorError> {
        // QMP cannot set bits, so they are set by writes to a node that stores nothing.
        let marks = Bitmap { node: Names::of(self.copy).marks, name: "differs".to_owned() };
        let turn = self.guest.mirrors.turn.lock().await;
        self.ask(command::blockdev_add(
            json!({ "driver": "null-co", "node-name": marks.node, "size": self.bytes }),
        ))
        .await?;
        bitmaps::add(&self.guest, &self.client, &marks).await?;
        drop(turn);
        let mut marked = 0;
        let (mut comparison, mut compared) =
            (Comparison::connect(disk, (self.server.ip(), port).into(), peer).await, 0);
        while compared < self.bytes
            && let Ok(open) = &mut comparison
        {
            match open.next().await {
                Ok((end, ranges)) => {
                    for range in ranges {
                        marked += self.mark(&marks, range).await?;
                    }
                    compared = end;
                    self.guest.mirrors.records.progress(self.copy, (compared, self.bytes));
                }
                Err(error) => comparison = Err(error),
            }
        }
        if let Err(error) = comparison {
            tracing::warn!(copy = %self.copy, %error, "cannot compare checksums; sending the rest of the disk");
            marked += self.mark(&marks, compared..self.bytes).await?;
        }
        // `qemu-io` does not report its errors to the monitor.
        let nodes = graph::nodes(&self.guest, &self.client).await?;
        let node = nodes.iter().find(|node| node.node_name == marks.node);
        if node.and_then(|node| Some(node.dirty_bitmaps.first()?.count)) < Some(marked) {
            return Err(refused(self.guest.instance, "QEMU did not mark all blocks that differ"));
        }
        Ok(marks)
    }

    /// Sets the bits of a range, and returns its length.
    async fn mark(&self, marks: &Bitmap, range: Range<u64>) -> Result<u64, HypervisorError> {
        let mut start = range.start;
        while start < range.end {
            let length = REQUEST_BYTES_MAX.min(range.end - start);
            self.ask(command::qemu_io(&marks.node, &format!("write -q -z {start} {length}"))).await?;
            start += length;
        }
        Ok(range.end - range.start)
    }

    /// Starts the backup job, and returns the events from then on.
    async fn start(&self, bitmaps: &[Bitmap], unique: &Names) -> Result<Receiver<Event>, HypervisorError> {
        let (Resync { guest, client, .. }, names) = (self, Names::of(self.copy));
        let _turn = self.turn().await;
        if !greets(self.server).await {
            return Err(refused(guest.instance, "the replica's server does not respond"));
        }
        let target = json!({
            "driver": "quorum", "node-name": names.backup_target, "vote-threshold": 1, "read-pattern": "fifo",
            "children": [
                { "driver": "blkdebug", "node-name": unique.node, "opt-write-zero": REQUEST_BYTES_MAX, "image": self.connection },
                { "driver": "null-co", "size": self.bytes },
            ],
        });
        self.ask(command::blockdev_add(target)).await?;
        let (root, disk) = (&unique.root, disk_node(guest, client, Some(self.disk)).await?);
        let stack = Stack::lock(guest, client).await;
        stack.push_root(&disk, root).await?;
        let chunks = Bitmap { node: root.clone(), name: "resync".to_owned() };
        self.ask(command::bitmap_add_disabled(&chunks, CHUNK_BYTES)).await?;
        self.ask(command::bitmap_merge(&chunks, bitmaps)).await?;
        let backup =
            command::blockdev_backup(&names.backup_job, &chunks, &names.backup_target, &unique.filter);
        let events = client.events();
        stack.ask(backup).await.map(|()| events)
    }

    /// Waits for the backup job, and returns the bytes that it has copied.
    async fn follow(&self, mut events: Receiver<Event>, child: &str) -> Result<u64, HypervisorError> {
        let (Resync { guest, client, .. }, id) = (self, Names::of(self.copy).backup_job);
        let check = |jobs: Vec<BlockJob>| {
            if let Some(why) = failure(&mut events, child) {
                return ready(Some(Err(why)));
            }
            let (done, total) = block_jobs::progress(&jobs);
            ready(match job::parse(&jobs, &id) {
                Job::Over(None) if done == total => Some(Ok(done)),
                Job::Over(why) => Some(Err(why.unwrap_or_else(|| "its block job ended early".to_owned()))),
                Job::None => Some(Err("its block job is gone".to_owned())),
                Job::Copying { .. } | Job::Ready { .. } => {
                    guest.mirrors.records.progress(self.copy, (done, total));
                    None
                }
            })
        };
        block_jobs::wait(guest, client, &id, LOOK_PERIOD, Limit::Stall(COPYING_HANG_LIMIT), check)
            .await?
            .unwrap_or_else(|| Err("the replica is making no progress".to_owned()))
            .map_err(|why| refused(guest.instance, why))
    }
}

/// Returns the error of a write to the quorum's child, if one may have failed.
fn failure(events: &mut Receiver<Event>, child: &str) -> Option<String> {
    loop {
        match events.try_recv() {
            Ok(event) if event.name == "QUORUM_REPORT_BAD" && event.data["node-name"] == child => {
                return Some(format!("a write to the replica failed: {}", event.data["error"]));
            }
            Ok(_) => {}
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Lagged(_) | TryRecvError::Closed) => {
                return Some("events of QEMU were lost".to_owned());
            }
        }
    }
}

/// Removes the job and the nodes of a resync at any stage, except for its root.
pub(super) async fn remove_parts(stack: &Stack<'_>, copy: Uuid) -> Result<(), HypervisorError> {
    let Stack { guest, client, .. } = stack;
    let (names, nodes) = (Names::of(copy), graph::nodes(guest, client).await?);
    let exists = |name: &&String| nodes.iter().any(|node| node.node_name == **name);
    if exists(&&names.backup_target) {
        job::yank(client, &names.backup_node).await;
        job::abort(stack, &names.backup_job).await?;
    }
    for node in [&names.backup_target, &names.marks].into_iter().filter(exists) {
        ask(guest, client, command::blockdev_del(node)).await?;
    }
    Ok(())
}
