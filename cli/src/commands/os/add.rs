//! `gnt-os add`: uploads a file, and submits the operation that makes it an image.

use muster_client::{Master, answer};
use muster_core::names::{OsName, ProjectName};
use muster_proto::v1;

use super::{
    digests::Expected,
    source::Source,
    upload::{discard, transfer},
};
use crate::{
    args::{ConnectionFlags, ImageChecks, OperationFlags},
    commands::operation,
    exit::Failure,
    output::{denial, note, print, print_json, progress::Detail},
};

pub(super) async fn run(
    connection: &ConnectionFlags,
    name: &OsName,
    project: Option<ProjectName>,
    source: Source,
    checks: ImageChecks,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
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
        project: project.map(Into::into),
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

async fn upload(
    master: &Master,
    name: &OsName,
    source: Source,
    checks: ImageChecks,
) -> Result<v1::UploadImageResponse, Failure> {
    let context = format!("cannot add image {name} from {}", source.shown());
    let bytes_max = checks.max_size.map_or(0, |mib| mib.saturating_mul(1 << 20));
    let expected = Expected::resolve(checks, &source).await;
    let Expected { sha256, sha512 } =
        expected.map_err(|why| Failure::Refused(format!("{context}: {why}")))?;
    let sha256 = sha256.map(|digest| digest.hex().to_owned()).unwrap_or_default();
    let start = v1::UploadImageStart { name: name.to_string(), sha256, bytes_max };
    transfer(master, start, &context, move |parts| source.send(parts, sha512)).await
}
