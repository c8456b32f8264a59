//! Copies an image from one node to another through this master, in chunks with a bounded buffer.
//!
//! It serves nodes that cannot reach each other. It restarts from the beginning after an outage.

use muster_core::calls::{CallAnswer, CopyEndpoint, Output};
use muster_host::Throttle;
use muster_proto::{
    progress::{DATA_BYTES_HEADER, percent},
    v1::{self, CopyKind, write_image_request::Part},
};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use super::{
    client::{Attempts, NodeClient},
    copy::failed_on,
    error::CallError,
    execute::{OnProgress, Progress, ReportPace},
};

/// Pieces, of at most 1 MiB each, that wait for the writing node.
const PIECES_WAITING_MAX: usize = 4;
const MIB: u64 = 1024 * 1024;
/// How often a copy that lost a node in its middle is begun again: a network may be away for some seconds, and hours of work
/// depend on it.
const REPEATS_MAX: u32 = 3;

/// Which node a copy failed on.
struct CopyError {
    client: NodeClient,
    error: CallError,
    /// Both nodes were there when it began.
    begun: bool,
}

/// Lengths of what was read, in bytes.
#[derive(Default)]
struct Read {
    /// The longest that it may be; the node's word does not count for more than the configuration.
    length_max: Option<u64>,
    /// The whole image, holes included.
    length: u64,
    /// The data without the holes, if the node has counted it. Used only for progress.
    data_bytes: Option<u64>,
    /// The end of the last piece.
    position: u64,
    /// Data sent.
    sent: u64,
    /// Data sent in pieces that are not all zeros; a writer may leave the others out.
    not_zero: u64,
}

/// Copies an image of so many MiB, where that is known, for a job; each step is repeated from the start when the copy is.
pub(super) async fn relay_image(
    job: u64,
    from: &NodeClient,
    (from_image, size_mib): (&CopyEndpoint, Option<u64>),
    to: &NodeClient,
    to_image: &CopyEndpoint,
    on_progress: Option<&OnProgress>,
) -> CallAnswer {
    let mut repeats = 0;
    loop {
        let error = match copy(job, from, (from_image, size_mib), to, to_image, on_progress).await {
            Ok(()) => return CallAnswer::Done(Output::default()),
            Err(error) => error,
        };
        let is_lost = error.begun && matches!(error.error, CallError::NotReached(_));
        if !is_lost || repeats == REPEATS_MAX {
            return failed_on(&error.client, error.error);
        }
        repeats += 1;
        tracing::warn!(node = %error.client.name(), error = %error.error, repeats, "restarting an image copy");
    }
}

async fn copy(
    job: u64,
    from: &NodeClient,
    (from_image, size_mib): (&CopyEndpoint, Option<u64>),
    to: &NodeClient,
    to_image: &CopyEndpoint,
    on_progress: Option<&OnProgress>,
) -> Result<(), CopyError> {
    let (from_link, to_link) = {
        let (mut from_tries, mut to_tries) = (Attempts::new(false), Attempts::new(false));
        let (from_link, to_link) = tokio::join!(from.ready(&mut from_tries), to.ready(&mut to_tries));
        let silent = |client: &NodeClient, error| CopyError { client: client.clone(), error, begun: false };
        (from_link.map_err(|error| silent(from, error))?, to_link.map_err(|error| silent(to, error))?)
    };
    let of_from = |error| CopyError { client: from.clone(), error, begun: true };
    let of_to = |error| CopyError { client: to.clone(), error, begun: true };
    let request = v1::ReadImageRequest {
        context: Some(from.inner.shared.context()),
        image: Some(from_image.clone().into()),
        pools: from.definitions_for(from_image),
        job_id: job,
    };
    let chunks = from_link.node().read_image(request).await;
    let chunks = chunks.map_err(|status| of_from(from.inner.shared.error(&status)))?;
    let data_bytes = chunks.metadata().get(DATA_BYTES_HEADER).and_then(|it| it.to_str().ok()?.parse().ok());
    let chunks = chunks.into_inner();

    let (pieces, waiting) = mpsc::channel(PIECES_WAITING_MAX);
    let start = v1::WriteImageStart {
        context: Some(to.inner.shared.context()),
        image: Some(to_image.clone().into()),
        pools: to.definitions_for(to_image),
        job_id: job,
    };
    pieces.try_send(part(Part::Start(start))).expect("the channel is empty and its receiver is held here");
    let mut node = to_link.node();
    let writing = node.write_image(ReceiverStream::new(waiting));
    tokio::pin!(writing);
    let length_max = size_mib.map(|size_mib| size_mib.saturating_mul(MIB));
    let mut read = Read { length_max, data_bytes, ..Read::default() };
    let pumped = tokio::select! {
        // Before all was sent, an answer is an error.
        early = &mut writing => {
            let error = match early {
                Ok(_) => broken("the node responded before it had received the whole image"),
                Err(status) => to.inner.shared.error(&status),
            };
            return Err(of_to(error));
        }
        pumped = pump(job, from, chunks, &pieces, &mut read, on_progress) => pumped,
    };
    if let Err(error) = pumped {
        // The end of the stream would look like the end of the image: an empty message makes the writer give up.
        let give_up = async { tokio::join!(pieces.send(v1::WriteImageRequest { part: None }), &mut writing) };
        if timeout(to.inner.shared.limits().probe, give_up).await.is_err() {
            tracing::warn!(node = %to.name(), "no response after aborting a failed image copy");
        }
        return Err(of_from(error));
    }
    drop(pieces);
    let written =
        writing.await.map_err(|status| of_to(to.inner.shared.error(&status)))?.into_inner().bytes_written;
    if (read.not_zero..=read.sent).contains(&written) {
        return Ok(());
    }
    Err(of_to(broken(&format!("{} bytes of data were sent, but {written} were written", read.sent))))
}

/// Moves all pieces from the reading node into the channel.
async fn pump(
    job: u64,
    from: &NodeClient,
    mut chunks: Streaming<v1::ImageChunk>,
    pieces: &mpsc::Sender<v1::WriteImageRequest>,
    read: &mut Read,
    on_progress: Option<&OnProgress>,
) -> Result<(), CallError> {
    let mut first = true;
    let mut pace = ReportPace::default();
    let mut percent_told = None;
    let mut throttle = Throttle::new(from.inner.shared.settings.view.copy_bandwidth(job));
    while let Some(chunk) = chunks.message().await.map_err(|status| from.inner.shared.error(&status))? {
        if std::mem::take(&mut first) {
            read.length = chunk.length.ok_or_else(|| broken("the image's length is missing"))?;
            if let Some(length_max) = read.length_max.filter(|length_max| read.length > *length_max) {
                let (length, size) = (read.length, length_max / MIB);
                return Err(broken(&format!(
                    "it has {length} bytes on the node, but {size} MiB in the configuration"
                )));
            }
        } else if chunk.data.is_empty() && (read.position + 1..=read.length).contains(&chunk.offset) {
            // The reader has found nothing to send up to here.
            read.position = chunk.offset;
        } else if chunk.data.is_empty() {
            // Such an image would never end.
            return Err(broken("a chunk of it is empty"));
        }
        read.take(&chunk)?;
        if let Some(pause) = throttle.charge(chunk.data.len()) {
            sleep(pause).await;
        }
        // The receiver is gone only once the writer has answered, which ends this future too.
        if pieces.send(part(Part::Chunk(chunk))).await.is_err() {
            std::future::pending::<()>().await;
        }
        let copy = read.progress();
        let percent = percent(copy.done_bytes, copy.total_bytes);
        if let Some(on_progress) = on_progress
            && pace.is_due(percent)
        {
            percent_told = Some(percent);
            let text = format!("{} of {} MiB copied", read.position / MIB, read.length / MIB);
            on_progress(Progress { text, percent: Some(percent), copy: Some(copy) });
        }
    }
    if first {
        return Err(broken("the image's length is missing"));
    }
    if let Some(on_progress) = on_progress
        && percent_told != Some(100)
    {
        // A hole at the end has no piece of its own.
        let text = format!("{0} of {0} MiB copied", read.length / MIB);
        on_progress(Progress { text, percent: Some(100), copy: None });
    }
    Ok(())
}

impl Read {
    fn progress(&self) -> v1::CopyProgress {
        let (kind, done_bytes, total_bytes) = match self.data_bytes {
            Some(data_bytes) => (CopyKind::Data, self.sent, data_bytes.max(self.sent)),
            None => (CopyKind::Sparse, self.position, self.length),
        };
        let sent_bytes = Some(self.sent);
        v1::CopyProgress { kind: kind.into(), done_bytes, total_bytes, sent_bytes, ..Default::default() }
    }

    fn take(&mut self, chunk: &v1::ImageChunk) -> Result<(), CallError> {
        if chunk.data.is_empty() {
            return Ok(());
        }
        let bytes = u64::try_from(chunk.data.len()).unwrap_or(u64::MAX);
        let end = chunk.offset.saturating_add(bytes);
        if chunk.offset < self.position || end > self.length {
            let (offset, position, length) = (chunk.offset, self.position, self.length);
            let text =
                format!("data from {offset} to {end} does not follow {position} within {length} bytes");
            return Err(broken(&text));
        }
        self.position = end;
        self.sent += bytes;
        if chunk.data.iter().any(|byte| *byte != 0) {
            self.not_zero += bytes;
        }
        Ok(())
    }
}

fn part(part: Part) -> v1::WriteImageRequest {
    v1::WriteImageRequest { part: Some(part) }
}

fn broken(text: &str) -> CallError {
    CallError::refused(Code::DataLoss, format!("the image was not copied completely: {text}"))
}
