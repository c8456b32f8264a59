//! Streams an image from the body of a request to the master, and submits the job that adds it.
//!
//! The node keeps a file only once the stream's last message has arrived, so an aborted request leaves nothing.

use std::time::Duration;

use http::{Response, StatusCode, request::Parts};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Bytes, Incoming};
use muster_client::{Error, Master, answer, digest_check::DigestCheck};
use muster_proto::v1::{self, operation::Operation, upload_image_request::Part};
use serde_json::json;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use super::batch::request;
use crate::{
    answer::{Body, JSON, Refusal, whole},
    console::request::PageRequest,
    deadline::Deadline,
};

/// For the transfer, and the node's checks after it.
const UPLOAD_LIMIT: Duration = Duration::from_secs(12 * 3600);
/// Shorter than the time for which the master waits for a chunk.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// Data is passed on when there is this much of it, or after this long.
const BATCH_BYTES: usize = 512 << 10;
const BATCH_TIME: Duration = Duration::from_secs(1);
const CHUNKS_WAITING_MAX: usize = 2;

/// Handles an upload. With `check`, it only answers whether the user may add an image of that name.
pub(crate) async fn upload(
    visit: &PageRequest,
    head: &Parts,
    body: Incoming,
) -> Result<Response<Body>, Refusal> {
    let (master, name) = (&visit.data.master, visit.image_name());
    answer(master.images().check_image_name(v1::CheckImageNameRequest { name: name.clone() })).await?;
    if visit.switch("check") {
        return Ok(whole(JSON, "{}"));
    }
    let start =
        v1::UploadImageStart { name: name.clone(), sha256: visit.value("sha256").to_owned(), bytes_max: 0 };
    let stored = transfer(master, head, start, body, None).await?;
    let v1::UploadImageResponse { node, upload, content, warnings } = stored;
    let operation = v1::OsAdd { name, node, upload, content, ..Default::default() };
    // In a task, so that a browser that leaves now does not strand the file.
    let job = tokio::spawn(add(master.clone(), operation, visit.value("reason").to_owned())).await;
    let job = job.map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))??;
    Ok(whole(JSON, json!({ "job": job, "warnings": warnings }).to_string()))
}

/// Passes the body on to a node, which keeps it only if it passes `check`.
pub(super) async fn transfer(
    master: &Master,
    head: &Parts,
    start: v1::UploadImageStart,
    mut body: Incoming,
    check: Option<DigestCheck>,
) -> Result<v1::UploadImageResponse, Refusal> {
    if let Some(deadline) = head.extensions.get::<Deadline>() {
        deadline.postpone(UPLOAD_LIMIT);
    }
    let (parts, waiting) = mpsc::channel(CHUNKS_WAITING_MAX);
    let stream = tokio_stream::once(Part::Start(start)).chain(ReceiverStream::new(waiting));
    let mut images = master.images();
    let stored = tokio::select! {
        stored = images.upload_image(stream.map(|part| v1::UploadImageRequest { part: Some(part) })) => stored,
        Err(refusal) = forward(&mut body, parts, check) => return Err(refusal),
    };
    // A browser reads the reason for a refusal only after it has sent everything.
    while stored.is_err() && !body.is_end_stream() && next_data(&mut body).await?.is_some() {}
    Ok(stored?.into_inner())
}

async fn next_data(body: &mut Incoming) -> Result<Option<Bytes>, Refusal> {
    let idle = |_| {
        Refusal::new(StatusCode::REQUEST_TIMEOUT, format!("no data arrived for {} s", IDLE_LIMIT.as_secs()))
    };
    let frame = timeout(IDLE_LIMIT, body.frame()).await.map_err(idle)?.transpose();
    let frame = frame.map_err(|error| Refusal::bad(format!("cannot read the file: {error}")))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// Sends the body and then its end. It stops early if the call has ended, whose result then says why.
async fn forward(
    body: &mut Incoming,
    parts: mpsc::Sender<Part>,
    mut check: Option<DigestCheck>,
) -> Result<(), Refusal> {
    let (mut file_bytes, mut has_ended) = (0, false);
    while !has_ended {
        let (mut batch, began) = (Vec::new(), Instant::now());
        while !has_ended && batch.len() < BATCH_BYTES && began.elapsed() < BATCH_TIME {
            match next_data(body).await? {
                Some(data) => batch.extend_from_slice(&data),
                None => has_ended = true,
            }
        }
        let mut rest = &batch[..];
        while let Some(chunk) = v1::FileChunk::read(&mut rest).expect("a slice can be read") {
            file_bytes += chunk.file_bytes();
            if let Some(check) = &mut check {
                check.update(&chunk);
            }
            if parts.send(Part::Chunk(chunk)).await.is_err() {
                return Ok(());
            }
        }
    }
    check.map_or(Ok(()), DigestCheck::finish).map_err(Refusal::bad)?;
    drop(parts.send(Part::End(v1::FileEnd { file_bytes })).await);
    Ok(())
}

async fn add(master: Master, add: v1::OsAdd, reason: String) -> Result<u64, Error> {
    let staged = v1::DiscardUploadRequest { node: add.node.clone(), upload: add.upload.clone() };
    let job = muster_client::submit(
        &master,
        request(Operation::OsAdd(add), &reason, staged.upload.clone()),
        |_| {},
    )
    .await;
    // If only the response was lost, the job needs the file.
    if let Err(Error::Refused(_) | Error::Usage(_)) = job
        && let Err(status) = answer(master.images().discard_upload(staged)).await
    {
        tracing::warn!(error = status.message(), "could not delete an upload, which expires in 24 hours");
    }
    job
}
