//! Copies an uploaded image from one node to another: directly if they can, and else through this master.
//! The receiver verifies the digest.

use muster_core::os_image::OsImage;
use muster_host::Throttle;
use muster_proto::{
    progress::percent,
    v1::{self, store_image_start::Target, transfer_end::End},
};
use tokio::time::{sleep, timeout};
use tonic::{Code, Streaming};

use super::{
    STEP_LIMIT, timed_out,
    upload::{ImageSink, UploadChecks},
};
use crate::nodes::{
    client::NodeClient,
    error::CallError,
    execute::{OnProgress, Progress, ReportPace},
    transfer::{CopyFailure, Transfer, Transferred},
};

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
    chunk.map_err(|status| from.inner.shared.error(&status))
}

/// Copies the file, and returns warnings.
pub(crate) async fn copy_image_file(
    job: u64,
    image: &OsImage,
    from: &NodeClient,
    to: &NodeClient,
    on_progress: &OnProgress,
) -> Result<Vec<String>, CopyFailure> {
    let end = v1::TransferEnd { end: Some(End::OsImage(image.clone().into())), pools: Vec::new() };
    let name = format!("{} {}", from.name(), image.uuid);
    let (length_max, report) = (None, Some(on_progress));
    let transfer =
        Transfer { job, name, from: (from, end.clone()), to: (to, end), length_max, on_progress: report };
    match transfer.run().await? {
        Transferred::Done { warnings } => Ok(warnings),
        Transferred::NeedsRelay(warning) => {
            relay(job, image, from, to, on_progress).await.map(|()| vec![warning])
        }
    }
}

async fn relay(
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
    let mut throttle = Throttle::new(from.inner.shared.settings.view.copy_bandwidth(job));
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
        if let Some(pause) = throttle.charge(chunk.data.len()) {
            sleep(pause).await;
        }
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
