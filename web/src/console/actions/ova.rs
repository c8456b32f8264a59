//! Imports an OVA. `ova.js` finds the files in the archive and sends each as the body of a request, so that this server
//! stores nothing: the descriptor for a plan, then each disk, and the descriptor again with the uploads.

use http::{Response, request::Parts};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use maud::html;
use muster_client::{Error, answer, digest_check::DigestCheck, suggestions::default_template};
use muster_core::ovf::{DESCRIPTOR_BYTES_MAX, Manifest};
use muster_proto::v1::{self, operation::Operation};
use serde_json::json;

use super::{
    batch::request,
    creation::{PRIMARY, TEMPLATE},
    forms::{Field, Kind, Placeholders, optional, required, row, suggestions},
    upload::transfer,
};
use crate::{
    answer::{Body, JSON, Refusal, whole},
    console::{
        assets,
        request::PageRequest,
        sessions::secret,
        ui::{Page, Tab},
    },
};

pub(crate) const PATH: &str = "/console/import-ova";

const FIELDS: &[Field] = &[
    row(&[
        required("name", "Name of the new instance", "", Kind::Text),
        optional("project", "Project", "", Kind::Project),
    ]),
    optional(
        "networks",
        "Networks",
        "One SOURCE=NETWORK on each line, for the networks that the package names",
        Kind::Lines,
    ),
    row(&[TEMPLATE, PRIMARY]),
    optional("no_start", "Do not start the instance", "", Kind::Switch),
    optional("reason", "Reason", "Stored with the job and passed to hook scripts", Kind::Text),
];

fn require_admin(visit: &PageRequest) -> Result<(), Refusal> {
    visit
        .role
        .is_admin()
        .then_some(())
        .ok_or_else(|| Refusal::forbidden("importing an OVA requires the role admin"))
}

pub(crate) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    require_admin(visit)?;
    let content = html! {
        h1 { "Import OVA" }
        p { "Creates an instance from a virtual appliance, with all its disks. Keep this page open meanwhile." }
        noscript { p .error { "Uploads need JavaScript. Without it, use " code { "gnt import ovf" } "." } }
        form #upload .card method="post" action=(PATH) data-failure="Cannot import the package" {
            fieldset disabled {
                label { span { "File" } input type="file" name="file" accept=".ova" required; }
                @for field in FIELDS { (field.render(visit, &Placeholders::new())) }
                div .actions { button .primary { "Import" } a .button href=(Tab::INSTANCES.path) { "Back" } }
            }
            div .actions { progress hidden aria-label="Upload" {} span role="status" {} button #cancel type="button" hidden { "Cancel" } }
        }
        (suggestions(FIELDS, &visit.data).await?)
        script type="module" src=(assets::address("ova.js")) {}
    };
    Ok(Page::still("Import OVA", Tab::INSTANCES, content))
}

/// Returns the check of the body against the package's manifest, if that lists the file.
fn digest_check(form: &PageRequest) -> Result<Option<DigestCheck>, Refusal> {
    let manifest = Manifest::parse(form.value("manifest")).map_err(|why| Refusal::bad(why.to_string()))?;
    Ok(manifest.digest(form.value("member")).map(|it| DigestCheck::new(it.algorithm, &it.hex)))
}

fn upload_text(it: &v1::UploadImageResponse, disk: u32) -> String {
    let content = it.content.clone().unwrap_or_default();
    format!(
        "{disk}:{}:{}:{}:{}:{}:{}",
        it.node, it.upload, content.sha256, content.format, content.file_bytes, content.virtual_bytes
    )
}

/// Parses the result of [`upload_text`]. The node compares it with the file.
fn parse_upload(text: &str) -> Option<v1::DiskUpload> {
    let [disk, node, upload, sha256, format, file_bytes, virtual_bytes] = Vec::from_iter(text.split(':'))[..]
    else {
        return None;
    };
    let content = v1::ImageContent {
        sha256: sha256.to_owned(),
        format: format.to_owned(),
        file_bytes: file_bytes.parse().ok()?,
        virtual_bytes: virtual_bytes.parse().ok()?,
    };
    Some(v1::DiskUpload {
        disk: disk.parse().ok()?,
        node: node.to_owned(),
        upload: upload.to_owned(),
        content: Some(content),
    })
}

async fn plan(
    form: &PageRequest,
    body: Incoming,
    uploads: Vec<v1::DiskUpload>,
) -> Result<v1::OvfImportPlan, Refusal> {
    let read = Limited::new(body, DESCRIPTOR_BYTES_MAX).collect().await;
    let ovf = read
        .map_err(|error| Refusal::bad(format!("cannot read the descriptor: {error}")))?
        .to_bytes()
        .to_vec();
    if let Some(mut check) = digest_check(form)? {
        check.update(&v1::FileChunk { zeros: 0, data: ovf.clone() });
        check.finish().map_err(|why| Refusal::bad(format!("the descriptor has a {why}")))?;
    }
    let instance = v1::InstanceAdd {
        name: form.value("name").to_owned(),
        project: form.text("project"),
        primary: form.value("primary").to_owned(),
        disk_template: form
            .text("template")
            .unwrap_or_else(|| default_template(&form.data.cluster).as_str().to_owned()),
        no_start: form.switch("no_start"),
        uploads,
        ..Default::default()
    };
    let request = v1::PlanOvfImportRequest {
        ovf,
        instance: Some(instance),
        networks: form.pairs("networks")?,
        ..Default::default()
    };
    Ok(answer(form.data.master.ovf().plan_ovf_import(request)).await?)
}

/// Finds a taken name, a lack of room or a hook's denial before the disks are sent.
async fn try_blank(form: &PageRequest, instance: v1::InstanceAdd) -> Result<(), Refusal> {
    let blank = Operation::InstanceAdd(v1::InstanceAdd { awaits_uploads: true, ..instance });
    let job = v1::SubmitRequest { dry_run: true, ..request(blank, form.value("reason"), secret()?) };
    let id = muster_client::submit(&form.data.master, job, |_| {}).await?;
    let job = muster_client::follow(&form.data.master, id, |_| Ok::<_, Error>(())).await?;
    job.error.map_or(Ok(()), |error| Err(Refusal::bad(error.message)))
}

/// Handles the step that the URL names. An upload that gets no job expires after a day.
pub(crate) async fn import(
    form: &PageRequest,
    head: &Parts,
    body: Incoming,
) -> Result<Response<Body>, Refusal> {
    require_admin(form)?;
    let result = match form.value("step") {
        "plan" => {
            let plan = plan(form, body, Vec::new()).await?;
            try_blank(form, plan.instance.unwrap_or_default()).await?;
            let files = plan.files.iter().map(|it| json!({ "disk": it.disk, "name": it.name, "bytes": it.file_bytes, "limit": it.bytes_max.to_string() }));
            let losses = plan.losses.iter().map(|loss| format!("not carried over: {loss}"));
            json!({ "files": Vec::from_iter(files), "warnings": Vec::from_iter(losses.chain(plan.warnings)) })
        }
        "disk" => {
            let start =
                v1::UploadImageStart { bytes_max: form.number("limit")?.unwrap_or(0), ..Default::default() };
            let stored = transfer(&form.data.master, head, start, body, digest_check(form)?).await?;
            json!({ "upload": upload_text(&stored, form.number("disk")?.unwrap_or(0)), "warnings": stored.warnings })
        }
        "create" => {
            let parse = |text: String| {
                parse_upload(&text).ok_or_else(|| Refusal::bad(format!("{text:?} is not an upload")))
            };
            let uploads = form.words("uploads").into_iter().map(parse).collect::<Result<_, _>>()?;
            let add = Operation::InstanceAdd(plan(form, body, uploads).await?.instance.unwrap_or_default());
            let job = request(add, form.value("reason"), secret()?);
            json!({ "job": muster_client::submit(&form.data.master, job, |_| {}).await? })
        }
        other => return Err(Refusal::bad(format!("the step {other:?} is none of plan, disk and create"))),
    };
    Ok(whole(JSON, result.to_string()))
}
