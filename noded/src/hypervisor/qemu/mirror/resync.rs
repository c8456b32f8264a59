//! Sends a replica only the chunks that it lacks, by a [`Fill`] over a second connection.
//!
//! The chunks come from the dirty bitmaps, or else from a comparison of checksums.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use muster_host::{error_chain, lock};
use muster_proto::transport::DataPeer;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{fill::Fill, job, watch::COPYING_HANG_LIMIT};
use crate::{
    disk_data::checksums::{Comparison, Hasher},
    hypervisor::{
        HypervisorError,
        qemu::{
            guests::guest::{Guest, status},
            state::replicas::{GuestMirrors, Status, refused},
        },
    },
    nbd::handshake::greets,
    qmp::{Qmp, command::Bitmap},
};

/// Between two checks that QEMU answers.
const SILENCE_PERIOD: Duration = Duration::from_secs(1);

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
    /// In MiB/s; 0 for no limit.
    pub(super) bandwidth: u32,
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
                let why =
                    if let HypervisorError::Mirror { why, .. } = error { why } else { error_chain(&error) };
                self.guest.mirrors.records.note_failure(copy, &why);
                job::cut(&self.client, copy).await;
            }
        });
        lock(&guest.mirrors.resyncs).insert(copy, task.abort_handle());
    }

    /// Returns when QEMU's main loop has been blocked for long. That may be a flush, but it may also be a request to a hung
    /// replica, which only a cut ends.
    async fn silence(&self) -> HypervisorError {
        while timeout(COPYING_HANG_LIMIT, status(&self.guest, &self.client)).await.is_ok() {
            sleep(SILENCE_PERIOD).await;
        }
        refused(self.guest.instance, format!("QEMU has not answered for {} s", COPYING_HANG_LIMIT.as_secs()))
    }

    async fn run(&self, changes: Changes) -> Result<(), HypervisorError> {
        let &Resync { ref guest, ref client, disk, copy, bytes, bandwidth, .. } = self;
        let fill = Fill { guest, client, disk, copy, bytes, bandwidth };
        let (method, bitmaps) = match changes {
            Changes::Bitmaps(bitmaps) => ("bitmap", bitmaps),
            Changes::Checksums { disk, port, peer } => {
                ("checksums", vec![self.compare(&fill, disk, port, &peer).await?])
            }
        };
        let turn = fill.turn().await;
        if !greets(self.server).await {
            return Err(refused(guest.instance, "the replica's server does not respond"));
        }
        let started = fill.start(&bitmaps, self.connection.clone()).await?;
        drop(turn);
        let followed = fill
            .follow(started, COPYING_HANG_LIMIT, |progress| guest.mirrors.records.progress(copy, progress));
        let sent_bytes = followed.await?.map_err(|why| refused(guest.instance, why))?;
        let _turn = fill.turn().await;
        // A replica that hangs now must not hold up the flush at the job's end.
        job::yank(client, &job::Names::of(copy).backup_node).await;
        fill.remove().await?;
        // The next look finds the mirror ready, or broken.
        guest.mirrors.records.replace(copy, Status::Resyncing, Status::Syncing)?;
        tracing::info!(guest = %guest.instance, %copy, method, sent_bytes, "resynced a replica");
        Ok(())
    }

    /// Returns a bitmap of the blocks whose checksums differ. What cannot be compared counts as different.
    async fn compare(
        &self,
        fill: &Fill<'_>,
        disk: Hasher,
        port: u16,
        peer: &DataPeer,
    ) -> Result<Bitmap, HypervisorError> {
        let mut marks = fill.new_marks().await?;
        let (mut comparison, mut compared) =
            (Comparison::connect(disk, (self.server.ip(), port).into(), peer, self.bandwidth).await, 0);
        while compared < self.bytes
            && let Ok(open) = &mut comparison
        {
            match open.next().await {
                Ok((end, ranges)) => {
                    fill.mark(&mut marks, ranges).await?;
                    compared = end;
                    self.guest.mirrors.records.progress(self.copy, (compared, self.bytes));
                }
                Err(error) => comparison = Err(error),
            }
        }
        if let Err(error) = comparison {
            tracing::warn!(copy = %self.copy, %error, "cannot compare checksums; sending the rest of the disk");
            fill.mark(&mut marks, Some(compared..self.bytes)).await?;
        }
        fill.confirm(marks).await
    }
}
