//! `gnt-os add`: uploads a file, and submits the operation that makes it an image.

use muster_client::{Master, answer, require_release};
use muster_core::names::OsName;
use muster_proto::v1::{self, upload_image_request::Part};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::{digests::Expected, meter, source::Source};
use crate::{
    args::{ConnectionFlags, ImageChecks, OperationFlags},
    commands::operation,
    exit::Failure,
    output::{denial, note, print, print_json, progress::Detail},
};

const CHUNKS_WAITING_MAX: usize = 4;

pub(super) async fn run(
    connection: &ConnectionFlags,
    name: &OsName,
    source: Source,
    checks: ImageChecks,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    require_release(&master, "0.3.0", checks.max_size.map(|_| "--max-size").as_slice()).await?;
    answer(master.images().check_image_name(v1::CheckImageNameRequest { name: name.to_string() })).await?;
    let v1::UploadImageResponse { node, upload, content, warnings } =
        upload(&master, name, source, checks).await?;
    for warning in warnings {
        note(&format!("warning: image {name}: {warning}"));
    }
    let staged = v1::DiscardUploadRequest { node: node.clone(), upload: upload.clone() };
    let add = v1::operation::Operation::OsAdd(v1::OsAdd {
        name: name.to_string(),
        node,
        upload,
        content,
        source_sha256: None,
    });
    let id = match operation::submit(&master, v1::Operation { operation: Some(add) }, flags).await {
        Ok(id) => id,
        // The job may exist although the response was lost.
        Err(lost @ Failure::Unreachable(_)) => return Err(lost),
        Err(refused) => {
            discard(&master, staged).await;
            return Err(refused);
        }
    };
    if flags.submit {
        return match (flags.print_jobid, flags.json) {
            (true, _) => Ok(()),
            (false, true) => print_json(&serde_json::json!({ "id": id })),
            (false, false) => print(&format!("JobID: {id}")),
        };
    }
    let detail = if flags.verbose { Detail::Everything } else { Detail::Brief };
    let job = operation::follow_or_leave(&master, id, detail).await?;
    if flags.dry_run || !denial::succeeded(&job) {
        // The master does this too, but a moment later.
        discard(&master, staged).await;
    }
    operation::tell_ends(&[job], false, flags)
}

async fn discard(master: &Master, staged: v1::DiscardUploadRequest) {
    if let Err(status) = answer(master.images().discard_upload(staged)).await {
        note(&format!(
            "warning: could not delete the upload, which expires in 24 hours: {}",
            Failure::from(status)
        ));
    }
}

/// Transfers the source. The master and the node limit each wait of this call.
async fn upload(
    master: &Master,
    name: &OsName,
    source: Source,
    checks: ImageChecks,
) -> Result<v1::UploadImageResponse, Failure> {
    let context = format!("cannot add image {name} from {}", source.shown());
    let (parts, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
    let bytes_max = checks.max_size.map_or(0, |mib| mib.saturating_mul(1 << 20));
    let expected = Expected::resolve(checks, &source).await;
    let Expected { sha256, sha512 } =
        expected.map_err(|why| Failure::Refused(format!("{context}: {why}")))?;
    let sha256 = sha256.map(|digest| digest.hex().to_owned()).unwrap_or_default();
    let start = Part::Start(v1::UploadImageStart { name: name.to_string(), sha256, bytes_max });
    parts.try_send(v1::UploadImageRequest { part: Some(start) }).expect("the channel is empty and open");
    let (report, mut reported) = oneshot::channel();
    // A plain thread, because the runtime would wait for a blocked read at exit. Its result is reported before `parts`
    // is dropped, so it is there when the master responds to an upload without an end.
    let reader = std::thread::Builder::new().spawn(move || drop(report.send(source.send(&parts, sha512))));
    reader.map_err(|error| Failure::Refused(format!("{context}: {error}")))?;
    let response = master.images().upload_image(ReceiverStream::new(stream)).await;
    meter::erase();
    if let Ok(Err(why)) = reported.try_recv() {
        return Err(Failure::Refused(format!("{context}: {why}")));
    }
    response.map(tonic::Response::into_inner).map_err(|status| match muster_client::Error::from(status) {
        muster_client::Error::Unreachable(why) => Failure::Unreachable(format!("{context}: {why}")),
        muster_client::Error::Refused(why) | muster_client::Error::Usage(why) => {
            Failure::Refused(format!("{context}: {why}"))
        }
    })
}
