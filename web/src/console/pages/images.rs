//! The images and OS definitions from which instances are installed.

use std::collections::BTreeMap;

use maud::{Html, html};
use muster_client::{fields::byte_count, suggestions::is_iso, words::text::counted};
use muster_proto::v1::{NodeOses, OsImage, OsInfo};

use crate::{
    answer::Refusal,
    console::{
        actions::{creation::CREATE, ova, storage::REMOVE_IMAGE},
        assets,
        request::PageRequest,
        ui::{Page, Severity, Tab, badge, link, loaded, message, moment, name, section, table, title},
    },
};

const UPLOAD: &str = "/console/upload-image";

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let (images, survey) = (visit.data.oses_of_master().await?.images, visit.data.oses().await);
    let surveyed = survey.clone().and_then(Result::ok).unwrap_or_default();
    let rows = images.iter().filter_map(|image| {
        let content = image.content.as_ref()?;
        let copies = surveyed.nodes.iter().filter(|node| node.image_uuids.contains(&image.uuid)).count();
        let severity = if copies == 0 { Severity::Bad } else { Severity::Good };
        Some([
            name(&image.name),
            html! {
                @if let Some(project) = &image.project { (link("projects", project)) } @else { "all projects" }
                @if surveyed.images.contains(image) && !visit.roles().is_confined() { " " (badge(severity, &format!("on {}", counted(copies, "node")))) }
            },
            name(format!("{}, {}", content.format, byte_count(content.file_bytes))),
            name(if is_iso(image) { "CD-ROM".to_owned() } else { byte_count(content.virtual_bytes) }),
            html! { code title=(content.sha256) { (content.sha256.get(..12).unwrap_or_default()) } },
            moment(image.created_ms),
            html! { (create_from(visit, image)) @if visit.role.is_admin() || image.project.is_some() { (REMOVE_IMAGE.button_with(visit, "", "Remove", &[("name", &image.name)])) } },
        ])
    });
    let may_upload = may_upload(visit).await;
    let uploaded = html! {
        (title("Images", html! { @if may_upload { a .button .primary href=(UPLOAD) { "Upload image" } } @if visit.role.is_admin() { a .button href=(ova::PATH) { "Import OVA" } } }))
        (table(["Image", "Available to", "File", "Disk size", "SHA-256", "Added (UTC)", ""], rows))
        p .more { @if images.is_empty() { "No images. " }
            @if may_upload { "Upload a disk or ISO image here, or with " code { "gnt-os add NAME FILE-OR-URL" } "." }
            @else { "An admin adds images, or allows a project its own." }
        }
    };
    let definitions = section(
        "OS definitions",
        html! {},
        loaded(&survey, "Asking the nodes", |it| definitions(visit, &it.nodes)),
    );
    Ok(Page::live("Images", Tab::IMAGES, vec![("images", uploaded), ("definitions", definitions)]))
}

/// Whether the user is an admin, or a member of a project that may have its own images.
async fn may_upload(visit: &PageRequest) -> bool {
    let projects = visit.roles().operated().filter(|_| visit.roles().is_restricted());
    let allowed = futures::future::join_all(Vec::from_iter(
        projects.map(|project| visit.data.is_allowed(project, "images")),
    ));
    visit.role.is_admin() || allowed.await.contains(&true)
}

/// Renders the form that `upload.js` enables and sends.
pub(super) async fn upload_page(visit: &PageRequest) -> Result<Page, Refusal> {
    if !may_upload(visit).await {
        return Err(Refusal::forbidden(
            "uploading an image requires the role admin, or a project that may have its own",
        ));
    }
    let content = html! {
        h1 { "Upload image" }
        p { "A disk image becomes the first disk of new instances, and an ISO image goes into a CD-ROM drive. Keep this page open meanwhile." }
        noscript { p .error { "Uploads need JavaScript. Without it, use " code { "gnt-os add" } "." } }
        form #upload .card method="post" action=(UPLOAD) data-failure="Cannot add the image" {
            fieldset disabled {
                label { span { "File" } input type="file" name="file" required; small { "ISO, raw, qcow2, VMDK, VHDX, VDI or OVA, also compressed with xz, gzip or zstd" } }
                label { span { "Name" } input name="name" required autocomplete="off" autocapitalize="off" spellcheck="false"; @if !visit.role.is_admin() { small { "A project's image is named PROJECT.NAME" } } }
                label { span { "SHA-256" } input name="sha256" pattern="[0-9a-fA-F]{64}" autocomplete="off"; small { "Optional: the 64 digits that the vendor publishes" } }
                label { span { "Reason" } input name="reason" maxlength="1024"; small { "Stored with the job and passed to hook scripts" } }
                div .actions { button .primary { "Upload" } a .button href=(Tab::IMAGES.path) { "Back" } }
            }
            div .actions { progress hidden aria-label="Upload" {} span role="status" {} button #cancel type="button" hidden { "Cancel" } }
        }
        script type="module" src=(assets::address("upload.js")) {}
    };
    Ok(Page::still("Upload image", Tab::IMAGES, content))
}

fn create_from(visit: &PageRequest, image: &OsImage) -> Html {
    html! {
        @if !is_iso(image) { (create(visit, &image.name)) }
        @else { (CREATE.button_with(visit, "", CREATE.title, &[("os", "none"), ("iso", &image.name)])) }
    }
}

fn create(visit: &PageRequest, os: &str) -> Html {
    CREATE.button_with(visit, "", CREATE.title, &[("os", os)])
}

fn definitions(visit: &PageRequest, nodes: &[NodeOses]) -> Html {
    let mut by_name: BTreeMap<&String, Vec<(&String, &OsInfo)>> = BTreeMap::new();
    for node in nodes {
        node.oses.iter().for_each(|os| by_name.entry(&os.name).or_default().push((&node.node, os)));
    }
    let rows = by_name.into_iter().map(|(os, found)| {
        let usable = Vec::from_iter(found.iter().map(|(_, it)| it).filter(|it| it.problem.is_none()));
        let problem = found.iter().find_map(|(node, it)| Some(format!("{node}: {}", it.problem.as_ref()?)));
        let variants = usable.first().map(|it| it.variants.as_slice()).unwrap_or_default();
        let severity = if usable.len() == nodes.len() { Severity::Good } else { Severity::Warning };
        let first = variants.first().map_or(os.clone(), |variant| format!("{os}+{variant}"));
        [
            name(os),
            badge(severity, &format!("{} of {}", usable.len(), counted(nodes.len(), "node"))),
            message(&variants.join(", ")),
            message(&problem.unwrap_or_default()),
            html! { @if !usable.is_empty() { (create(visit, &first)) } },
        ]
    });
    table(["Definition", "Usable on", "Variants", "Problem", ""], rows)
}
