//! Uploads a file to the cluster, and discards an upload.

use std::io::{self, Read};

use muster_client::{Master, answer, digest_check::DigestCheck};
use muster_proto::v1::{self, FileChunk, FileEnd, UploadImageRequest, upload_image_request::Part};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::meter::{self, Meter};
use crate::{exit::Failure, output::note};

const CHUNKS_WAITING_MAX: usize = 4;

/// Transfers what `send` reads. `context` starts each error. The master and the node limit each wait of this call.
pub(in crate::commands) async fn transfer(
    master: &Master,
    start: v1::UploadImageStart,
    context: &str,
    send: impl FnOnce(&mpsc::Sender<UploadImageRequest>) -> Result<(), String> + Send + 'static,
) -> Result<v1::UploadImageResponse, Failure> {
    let (parts, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
    parts
        .try_send(v1::UploadImageRequest { part: Some(Part::Start(start)) })
        .expect("the channel is empty and open");
    let (report, mut reported) = oneshot::channel();
    // A plain thread, because the runtime would wait for a blocked read at exit. Its result is reported before `parts`
    // is dropped, so it is there when the master responds to an upload without an end.
    let reader = std::thread::Builder::new().spawn(move || drop(report.send(send(&parts))));
    reader.map_err(|error| Failure::Refused(format!("{context}: {error}")))?;
    let response = master.images().upload_image(ReceiverStream::new(stream)).await;
    meter::erase();
    if let Ok(Err(why)) = reported.try_recv() {
        return Err(Failure::Refused(format!("{context}: {why}")));
    }
    response.map(tonic::Response::into_inner).map_err(|status| failure(context, status))
}

/// Converts the master's refusal of a file, which is never a usage error.
pub(in crate::commands) fn failure(context: &str, status: tonic::Status) -> Failure {
    match muster_client::Error::from(status) {
        muster_client::Error::Unreachable(why) => Failure::Unreachable(format!("{context}: {why}")),
        muster_client::Error::Refused(why)
        | muster_client::Error::Usage(why)
        | muster_client::Error::Denied { message: why, .. } => Failure::Refused(format!("{context}: {why}")),
    }
}

/// Sends all chunks, and the end if the digest is right. Stops without an error if the master ends the upload. Blocks.
/// `action` describes a failure to read.
pub(in crate::commands) fn send(
    parts: &mpsc::Sender<UploadImageRequest>,
    (mut reader, total): (impl Read, Option<u64>),
    mut check: Option<DigestCheck>,
    action: &str,
) -> Result<(), String> {
    let send = |part| parts.blocking_send(UploadImageRequest { part: Some(part) }).is_ok();
    let mut meter = Meter::start(total);
    let mut done = 0;
    let stopped = |done: u64, cause: &dyn ToString| {
        let (of, cause) = (total.map(|total| format!(" of {total}")).unwrap_or_default(), cause.to_string());
        format!("{action} after {done}{of} bytes: {cause}")
    };
    while let Some(chunk) = FileChunk::read(&mut reader).map_err(|error| stopped(done, &error))? {
        done += chunk.file_bytes();
        if let Some(check) = &mut check {
            check.update(&chunk);
        }
        if !send(Part::Chunk(chunk)) {
            return Ok(());
        }
        meter.advance(done);
    }
    if total.is_some_and(|total| done < total) {
        return Err(stopped(done, &io::Error::from(io::ErrorKind::UnexpectedEof)));
    }
    check.map_or(Ok(()), DigestCheck::finish)?;
    meter.finish(done);
    send(Part::End(FileEnd { file_bytes: done }));
    Ok(())
}

pub(in crate::commands) async fn discard(master: &Master, staged: v1::DiscardUploadRequest) {
    if let Err(status) = answer(master.images().discard_upload(staged)).await {
        note(&format!(
            "warning: could not delete the upload, which expires in 24 hours: {}",
            Failure::from(status)
        ));
    }
}
