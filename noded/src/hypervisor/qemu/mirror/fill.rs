//! Copies chosen chunks of a disk to the target of its mirror, while that already forwards the guest's new writes.
//!
//! A mirror job can only copy everything, holes included. So a backup job does this, through a second block node of the
//! target. Its filter is above the mirror's, so a chunk's old data always arrives before a new write to it.
//!
//! ```text
//! device -> backup filter -> root -> mirror filter -> disk
//!                |                        +-> target
//!                +-> quorum -> blkdebug -> target
//!                       +-> null
//! ```
//!
//! A backup job fails the guest's write if its target fails, so the quorum turns such errors into events. It also allocates
//! the zeros that it copies, so `blkdebug` turns them into ordinary writes, which the target's node unmaps.

use std::{future::ready, ops::Range, time::Duration};

use serde_json::{Value, json};
use tokio::sync::broadcast::{Receiver, error::TryRecvError};
use uuid::Uuid;

use super::{
    bitmaps::{self, CHUNK_BYTES},
    disk_node,
    job::{self, Job, Names},
};
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::{
            block::{
                block_jobs::{self, LOOK_PERIOD, Limit},
                graph,
                stack::Stack,
            },
            guests::guest::{Guest, ask},
            state::replicas::refused,
        },
    },
    qmp::{
        Event, Qmp,
        command::{self, Bitmap},
        objects,
        reply::BlockJob,
    },
};

/// Within QEMU's limit for one request.
const REQUEST_BYTES_MAX: u64 = 1 << 30;

/// The copy of one disk to one target.
pub(in crate::hypervisor::qemu) struct Fill<'a> {
    pub guest: &'a Guest,
    pub client: &'a Qmp,
    pub disk: Uuid,
    /// The target's volume.
    pub copy: Uuid,
    pub bytes: u64,
    /// In MiB/s; 0 for no limit.
    pub bandwidth: u32,
}

/// A bitmap whose bits this daemon sets, and the bytes that they cover.
pub(in crate::hypervisor::qemu) struct Marks(Bitmap, u64);

/// A backup job that has started.
pub(in crate::hypervisor::qemu) struct Started {
    events: Receiver<Event>,
    /// The name under which the quorum reports the target's errors.
    child: String,
}

impl Fill<'_> {
    /// Waits until neither a snapshot nor another mirror changes the block graph.
    pub(in crate::hypervisor::qemu) async fn turn(&self) -> impl Sized {
        (self.guest.snapshot_turn.lock().await, self.guest.mirrors.turn.lock().await)
    }

    pub(in crate::hypervisor::qemu) async fn new_marks(&self) -> Result<Marks, HypervisorError> {
        // QMP cannot set bits, so they are set by writes to a node that stores nothing.
        let marks = Bitmap { node: Names::of(self.copy).marks, name: "differs".to_owned() };
        let _turn = self.guest.mirrors.turn.lock().await;
        let node = json!({ "driver": "null-co", "node-name": marks.node, "size": self.bytes });
        ask(self.guest, self.client, command::blockdev_add(node)).await?;
        bitmaps::add(self.guest, self.client, &marks).await.map(|()| Marks(marks, 0))
    }

    /// Sets the bits of ranges that are not marked yet.
    pub(in crate::hypervisor::qemu) async fn mark(
        &self,
        marks: &mut Marks,
        ranges: impl IntoIterator<Item = Range<u64>>,
    ) -> Result<(), HypervisorError> {
        for mut range in ranges {
            marks.1 += range.end - range.start;
            while !range.is_empty() {
                let length = REQUEST_BYTES_MAX.min(range.end - range.start);
                let request = format!("write -q -z {} {length}", range.start);
                ask(self.guest, self.client, command::qemu_io(&marks.0.node, &request)).await?;
                range.start += length;
            }
        }
        Ok(())
    }

    /// Returns the bitmap, once it is known to have all bits: `qemu-io` does not report its errors to the monitor.
    pub(in crate::hypervisor::qemu) async fn confirm(
        &self,
        Marks(bitmap, marked): Marks,
    ) -> Result<Bitmap, HypervisorError> {
        let nodes = graph::nodes(self.guest, self.client).await?;
        let node = nodes.iter().find(|node| node.node_name == bitmap.node);
        if node.and_then(|node| Some(node.dirty_bitmaps.first()?.count)) < Some(marked) {
            return Err(refused(self.guest.instance, "QEMU did not mark all blocks that differ"));
        }
        Ok(bitmap)
    }

    /// Starts to copy the chunks of some bitmaps to a second node of the target. The caller has the [`Fill::turn`].
    pub(in crate::hypervisor::qemu) async fn start(
        &self,
        bitmaps: &[Bitmap],
        mut target: Value,
    ) -> Result<Started, HypervisorError> {
        // QEMU limits the rate of events per node name.
        let (Fill { guest, client, .. }, names, unique) =
            (self, Names::of(self.copy), Names::of(Uuid::new_v4()));
        target["node-name"] = json!(names.backup_node);
        let mut child = objects::unmapping(target);
        child["node-name"] = json!(unique.node);
        let quorum = json!({
            "driver": "quorum", "node-name": names.backup_target, "vote-threshold": 1, "read-pattern": "fifo",
            "children": [child, { "driver": "null-co", "size": self.bytes }],
        });
        ask(guest, client, command::blockdev_add(quorum)).await?;
        let (disk, stack) =
            (disk_node(guest, client, Some(self.disk)).await?, Stack::lock(guest, client).await);
        stack.push_root(&disk, &unique.root).await?;
        let chunks = Bitmap { node: unique.root, name: "resync".to_owned() };
        ask(guest, client, command::bitmap_add_disabled(&chunks, CHUNK_BYTES)).await?;
        ask(guest, client, command::bitmap_merge(&chunks, bitmaps)).await?;
        let backup = command::blockdev_backup(
            &names.backup_job,
            &chunks,
            &names.backup_target,
            &unique.filter,
            self.bandwidth,
        );
        let events = client.events();
        stack.ask(backup).await.map(|()| Started { events, child: unique.node })
    }

    /// Waits for the backup job, and returns the bytes that it has copied or why it has failed. `progress` gets those bytes
    /// and their total.
    pub(in crate::hypervisor::qemu) async fn follow(
        &self,
        Started { mut events, child }: Started,
        stall_limit: Duration,
        mut progress: impl FnMut((u64, u64)),
    ) -> Result<Result<u64, String>, HypervisorError> {
        let id = Names::of(self.copy).backup_job;
        let check = |jobs: Vec<BlockJob>| {
            if let Some(why) = failure(&mut events, &child) {
                return ready(Some(Err(why)));
            }
            let (done, total) = block_jobs::progress(&jobs);
            ready(match job::parse(&jobs, &id) {
                Job::Over(None) if done == total => Some(Ok(done)),
                Job::Over(why) => Some(Err(why.unwrap_or_else(|| "its block job ended early".to_owned()))),
                Job::None => Some(Err("its block job is gone".to_owned())),
                Job::Copying { .. } | Job::Ready { .. } => {
                    progress((done, total));
                    None
                }
            })
        };
        let ended =
            block_jobs::wait(self.guest, self.client, &id, LOOK_PERIOD, Limit::Stall(stall_limit), check)
                .await?;
        Ok(ended.unwrap_or_else(|| Err(format!("it has made no progress for {} s", stall_limit.as_secs()))))
    }

    /// Removes the job, its nodes and its root, at any stage. The caller has the [`Fill::turn`].
    pub(in crate::hypervisor::qemu) async fn remove(&self) -> Result<(), HypervisorError> {
        let Fill { guest, client, copy, .. } = self;
        let stack = Stack::lock(guest, client).await;
        // A local target has no connection that could be cut, so its requests take their time.
        block_jobs::end(guest, client, &Names::of(*copy).backup_job).await?;
        remove_parts(&stack, *copy).await?;
        stack.remove_idle_roots(&disk_node(guest, client, Some(self.disk)).await?).await
    }
}

/// Returns the error of a write to the quorum's child, if one may have failed.
fn failure(events: &mut Receiver<Event>, child: &str) -> Option<String> {
    loop {
        match events.try_recv() {
            Ok(event) if event.name == "QUORUM_REPORT_BAD" && event.data["node-name"] == child => {
                return Some(format!("a write to the target failed: {}", event.data["error"]));
            }
            Ok(_) => {}
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Lagged(_) | TryRecvError::Closed) => {
                return Some("events of QEMU were lost".to_owned());
            }
        }
    }
}

/// Removes the job and the nodes of a fill at any stage, except for its root.
pub(super) async fn remove_parts(stack: &Stack<'_>, copy: Uuid) -> Result<(), HypervisorError> {
    let Stack { guest, client, .. } = stack;
    let (names, nodes) = (Names::of(copy), graph::nodes(guest, client).await?);
    let exists = |name: &&String| nodes.iter().any(|node| node.node_name == **name);
    if exists(&&names.backup_target) {
        job::yank(client, &names.backup_node).await;
        job::abort(stack, &names.backup_job).await?;
    }
    for node in [&names.backup_target, &names.marks].into_iter().filter(exists) {
        stack.ask(command::blockdev_del(node)).await?;
    }
    Ok(())
}
