//! The images and OS definitions from which instances are installed.

use std::collections::BTreeMap;

use maud::{Markup, html};
use muster_client::{fields::byte_count, words::text::counted};
use muster_proto::v1::{NodeOses, OsInfo};

use crate::{
    answer::Refusal,
    console::{
        actions::{creation::CREATE, storage::REMOVE_IMAGE},
        request::PageRequest,
        ui::{Page, Severity, Tab, badge, loaded, message, moment, name, section, table},
    },
};

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let (images, survey) = (visit.data.oses_of_master().await?.images, visit.data.oses().await);
    let surveyed = survey.clone().and_then(Result::ok).unwrap_or_default();
    let rows = images.iter().filter_map(|image| {
        let content = image.content.as_ref()?;
        let copies = surveyed.nodes.iter().filter(|node| node.image_uuids.contains(&image.uuid)).count();
        let severity = if copies == 0 { Severity::Bad } else { Severity::Good };
        Some([
            name(&image.name),
            html! { @if surveyed.images.contains(image) && !visit.roles().is_confined() { (badge(severity, &counted(copies, "node"))) } },
            name(format!("{}, {}", content.format, byte_count(content.file_bytes))),
            name(byte_count(content.virtual_bytes)),
            html! { code title=(content.sha256) { (content.sha256.get(..12).unwrap_or_default()) } },
            moment(image.created_ms),
            html! { (create(visit, &image.name)) (REMOVE_IMAGE.button_with(visit, "", "Remove", &[("name", &image.name)])) },
        ])
    });
    let uploaded = html! {
        h1 { "Images" }
        (table(["Image", "Stored on", "File", "Disk size", "SHA-256", "Added (UTC)", ""], rows))
        p .more { @if images.is_empty() { "No images. " } "An admin adds an image with " code { "gnt-os add NAME FILE-OR-URL" } "." }
    };
    let definitions = section(
        "OS definitions",
        html! {},
        loaded(&survey, "Asking the nodes", |it| definitions(visit, &it.nodes)),
    );
    Ok(Page::live("Images", Tab::IMAGES, vec![("images", uploaded), ("definitions", definitions)]))
}

fn create(visit: &PageRequest, os: &str) -> Markup {
    CREATE.button_with(visit, "", CREATE.title, &[("os", os)])
}

fn definitions(visit: &PageRequest, nodes: &[NodeOses]) -> Markup {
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
