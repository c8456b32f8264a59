//! Copies an uploaded image from one node to another through this master. The receiver verifies the digest.

use muster_core::os_image::OsImage;
use muster_proto::{
    progress::percent,
    v1::{self, store_image_start::Target},
};
use tokio::time::timeout;
use tonic::{Code, Streaming};

use super::{
    STEP_LIMIT, timed_out,
    upload::{ImageSink, UploadChecks},
};
use crate::nodes::{
    client::NodeClient,
    error::CallError,
    execute::{OnProgress, Progress, ReportPace},
};

/// The side on which a copy failed.
#[derive(Debug)]
pub(crate) enum CopyFailure {
    Source(CallError),
    /// The data that the source sent is not the image.
    Damaged,
    Target(CallError),
}

impl CopyFailure {
    fn of_target(error: CallError) -> Self {
        if matches!(error, CallError::Refused { code: Code::DataLoss, .. }) {
            CopyFailure::Damaged
        } else {
            CopyFailure::Target(error)
        }
    }
}

async fn next_chunk(
    from: &NodeClient,
    chunks: &mut Streaming<v1::FileChunk>,
) -> Result<Option<v1::FileChunk>, CallError> {
    let chunk = timeout(STEP_LIMIT, chunks.message()).await.map_err(|_| timed_out(STEP_LIMIT))?;
    chunk.map_err(|status| from.image_error(&status))
}

pub(crate) async fn copy_image_file(
    job: u64,
    image: &OsImage,
    from: &NodeClient,
    to: &NodeClient,
    on_progress: &OnProgress,
) -> Result<(), CopyFailure> {
    let mut source = from.image_service().await.map_err(CopyFailure::Source)?;
    let sending = from.image_response(STEP_LIMIT, source.send_image(from.image_request(job, image)));
    let mut chunks = sending.await.map_err(CopyFailure::Source)?;
    let sink = ImageSink::open(to, job, Target::Image(image.clone().into()), UploadChecks::default());
    let mut sink = sink.await.map_err(CopyFailure::Target)?;
    let (total, mut done, mut pace) = (image.content.file_bytes, 0_u64, ReportPace::default());
    loop {
        let chunk = match next_chunk(from, &mut chunks).await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => return sink.finish(done).await.map(drop).map_err(CopyFailure::of_target),
            Err(error) => {
                sink.abort().await;
                return Err(CopyFailure::Source(error));
            }
        };
        // The receiver refuses empty chunks and excess data, which bounds this loop.
        done = done.saturating_add(chunk.file_bytes());
        sink.write(chunk).await.map_err(CopyFailure::of_target)?;
        let percent = percent(done, total);
        if pace.is_due(percent) {
            let text = format!("{} of {} MiB copied from {}", done >> 20, total >> 20, from.name());
            let kind = v1::CopyKind::Data.into();
            let copy = v1::CopyProgress { kind, done_bytes: done, total_bytes: total, ..Default::default() };
            on_progress(Progress { text, percent: Some(percent), copy: Some(copy) });
        }
    }
}
