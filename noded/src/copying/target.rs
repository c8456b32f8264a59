//! Writes the pieces of a transfer to its target, with checkpoints and progress reports.

use std::time::{Duration, Instant};

use muster_host::error_chain;
use muster_proto::v1;
use tonic::Status;
use uuid::Uuid;

use super::{
    endpoint::{Image, image_status},
    wire::{Header, Piece},
};
use crate::{
    backup::streams::Writer,
    cancel::Cancel,
    disk_data::image::bytes_u64,
    jobs::copy_sessions::Checkpoint,
    node::Node,
    progress::{REPORT_PERIOD, counts},
};

/// A crash of this node costs at most so much of the copy. An outage of anything else costs nothing.
const CHECKPOINT_PERIOD: Duration = Duration::from_secs(1);

/// The target of one transfer.
pub(super) struct Destination<'a> {
    pub(super) node: &'a Node,
    pub(super) job: u64,
    pub(super) transfer: Uuid,
    pub(super) image: &'a Image,
    pub(super) report: &'a dyn Fn(v1::CopyProgress),
}

/// A target that is being written.
pub(super) struct Target<'a> {
    to: &'a Destination<'a>,
    header: Header,
    writer: Writer,
    /// The offset at which this attempt has started.
    pub(super) from: u64,
    /// The bytes that the source has read in earlier attempts, and in all up to the last data.
    done: (u64, u64),
    pub(super) received: u64,
    saved: (Instant, u64),
    reported: Instant,
}

impl<'a> Target<'a> {
    /// Resumes from the checkpoint if the source is the same as then, and otherwise clears the target.
    pub(super) fn open(
        to: &'a Destination<'a>,
        header: Header,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Result<Self, Status> {
        let Destination { node, job, image, .. } = *to;
        let checkpoint =
            node.sessions.checkpoints.get(job, to.transfer).filter(|it| Some(it.stamp) == header.stamp);
        let resumed = checkpoint.and_then(|it| {
            let warn =
                |status: &Status| tracing::warn!(job, error = status.message(), "cannot resume a transfer");
            let writer =
                image.open_write(node, header.length, Some(it.flushed), proceed).inspect_err(warn).ok()?;
            Some((writer, it.flushed.offset, it.done))
        });
        let (writer, from, done) = match resumed {
            Some(resumed) => resumed,
            None => {
                node.sessions
                    .checkpoints
                    .remove(job)
                    .map_err(|error| Status::internal(error_chain(&error)))?;
                (image.open_write(node, header.length, None, proceed)?, 0, 0)
            }
        };
        (to.report)(counts(done, header.data_bytes, from..header.length));
        let now = Instant::now();
        Ok(Target {
            to,
            header,
            writer,
            from,
            done: (done, done),
            received: 0,
            saved: (now, 0),
            reported: now,
        })
    }

    pub(super) fn piece(&mut self, Piece { offset, data, done }: Piece<'_>) -> Result<(), Status> {
        let done = self.done.0.saturating_add(done);
        if !data.is_empty() {
            self.writer.piece(offset, data).map_err(|error| image_status(&error))?;
            (self.done.1, self.received) = (done, self.received + bytes_u64(data.len()));
        }
        if self.reported.elapsed() > REPORT_PERIOD / 2 {
            self.reported = Instant::now();
            (self.to.report)(counts(done, self.header.data_bytes, offset..self.header.length));
        }
        if self.saved.0.elapsed() > CHECKPOINT_PERIOD { self.save() } else { Ok(()) }
    }

    /// Flushes the target, and then records how far that is.
    pub(super) fn save(&mut self) -> Result<(), Status> {
        if let Some(stamp) = self.header.stamp.filter(|_| self.received > self.saved.1) {
            let flushed = self.writer.flush().map_err(|error| image_status(&error))?;
            let checkpoint = Checkpoint { transfer: self.to.transfer, stamp, flushed, done: self.done.1 };
            // The one before is still true.
            if let Err(error) = self.to.node.sessions.checkpoints.put(self.to.job, &checkpoint) {
                tracing::warn!(job = self.to.job, error = error_chain(&error), "cannot record a checkpoint");
            }
        }
        self.saved = (Instant::now(), self.received);
        Ok(())
    }

    pub(super) fn finish(self, cancel: &Cancel) -> Result<(), Status> {
        let done = self.header.data_bytes.unwrap_or(self.done.1);
        (self.to.report)(counts(done, Some(done), 0..0));
        self.to.image.finish(self.to.node, self.writer, cancel).map(drop)
    }
}
