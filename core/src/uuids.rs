//! Replaces UUIDs with names in messages.

use std::borrow::Cow;

use uuid::Uuid;

use crate::{
    calls::{Call, NodeCall},
    devices::Device,
    edit::Edit,
    model::{Cluster, Export, Instance, TrashEntry},
    ops::Plan,
    text::OUTPUT_MARKER,
};

/// Length of a uuid as text.
const UUID_CHARS: usize = 36;

/// Replaces UUIDs by names, because nodes know disks and instances only by UUID. Paths, file names and the output of programs
/// (see [`crate::text::output_suffix`]) stay as they are. The plan's edits take precedence over the configuration.
pub fn with_names<'a>(text: &'a str, plan: Option<&Plan>, cluster: Option<&Cluster>) -> Cow<'a, str> {
    let mut named = String::new();
    let (mut rest, output) = text.split_at(text.find(OUTPUT_MARKER).unwrap_or(text.len()));
    while let Some((before, uuid, after)) = next_uuid(rest) {
        named.push_str(before);
        match name_of(uuid, plan, cluster) {
            Some(name) => named.push_str(&name),
            None => named.push_str(&uuid.to_string()),
        }
        rest = after;
    }
    if named.is_empty() {
        return Cow::Borrowed(text);
    }
    Cow::Owned(named + rest + output)
}

/// Finds the first UUID that is a word of its own, and returns it with the text before and after it.
fn next_uuid(text: &str) -> Option<(&str, Uuid, &str)> {
    let dashes = text.match_indices('-').map(|(index, _)| index);
    // The first dash of a uuid follows eight digits.
    let starts = dashes.filter_map(|dash| dash.checked_sub(8));
    starts.into_iter().find_map(|start| {
        let end = start + UUID_CHARS;
        let uuid = text.get(start..end).and_then(|part| Uuid::try_parse(part).ok())?;
        let (before, after) = (&text[..start], &text[end..]);
        let starts_word = before.is_empty() || before.ends_with([' ', '(']);
        let next = after.trim_start_matches(['.', ',', ':', ';', ')']);
        let ends_word = next.is_empty() || next.starts_with(char::is_whitespace);
        (starts_word && ends_word).then_some((before, uuid, after))
    })
}

/// `web1` for an instance; `sda of web1` or `0 of web1` for a disk and for each of its copies, as the node is named beside it; `of web1` for
/// an export, which every text calls one.
fn name_of(uuid: Uuid, plan: Option<&Plan>, cluster: Option<&Cluster>) -> Option<String> {
    let edits = || plan.into_iter().flat_map(|plan| &plan.edits);
    let put = edits()
        .filter_map(|edit| if let Edit::InstancePut { instance } = edit { Some(&**instance) } else { None });
    let configured = cluster.into_iter().flat_map(|cluster| cluster.instances.values());
    let trashed = cluster.into_iter().flat_map(|cluster| cluster.trash.values());
    let trashed = trashed.filter_map(|entry| Some(&entry.saved()?.instance));
    if let Some(name) = put.chain(configured).chain(trashed).find_map(|instance| name_in(uuid, instance)) {
        return Some(name);
    }
    let put =
        edits().filter_map(|edit| if let Edit::ExportPut { export } = edit { Some(&**export) } else { None });
    let trashed =
        cluster.into_iter().flat_map(|cluster| cluster.trash.values()).flat_map(TrashEntry::backups);
    let mut exports =
        put.chain(cluster.into_iter().flat_map(|cluster| cluster.exports.values())).chain(trashed);
    if let Some(Export { instance, .. }) = exports.find(|export| export.uuid == uuid) {
        return Some(format!("of {instance}"));
    }
    // The image of a disk's upload is in no edit.
    let put = plan.into_iter().flat_map(|plan| &plan.steps).filter_map(|step| {
        if let Call::Node(_, NodeCall::ImagePublish { image, .. } | NodeCall::ImageCapture { image, .. }) =
            &step.call
        {
            Some(image)
        } else {
            None
        }
    });
    let mut images = put.chain(cluster.into_iter().flat_map(|cluster| cluster.images.values()));
    if let Some(image) = images.find(|image| image.uuid == uuid) {
        return Some(image.name.to_string());
    }
    let disk = snapshot_of(uuid, plan?)?;
    Some(format!("snapshot of {}", name_of(disk, plan, cluster)?))
}

/// The disk of which a plan makes this file as a snapshot.
fn snapshot_of(file: Uuid, plan: &Plan) -> Option<Uuid> {
    plan.steps.iter().find_map(|step| {
        let Call::Node(_, NodeCall::DisksSnapshot { disks, .. }) = &step.call else { return None };
        disks.iter().find(|(disk, snapshot)| *snapshot == file && *disk != file).map(|(disk, _)| *disk)
    })
}

fn name_in(uuid: Uuid, instance: &Instance) -> Option<String> {
    if instance.uuid == uuid {
        return Some(instance.name.to_string());
    }
    for snapshot in &instance.snapshots {
        if let Some((index, disk)) = snapshot.disks.iter().enumerate().find(|(_, disk)| disk.has_volume(uuid))
        {
            return Some(format!("{} of {}@{}", disk.label(index), instance.name, snapshot.name));
        }
    }
    let (index, disk) =
        instance.disks.iter().enumerate().find(|(_, disk)| disk.id == uuid || disk.has_volume(uuid))?;
    Some(format!("{} of {}", disk.label(index), instance.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn paths_and_output_are_not_rewritten() {
        let cluster = examples::cluster();
        let disk = cluster.instances[&examples::instance_name("mail1")].disks[0].volume.name;
        let output = crate::text::output_suffix(&format!("no disk {disk} here"));
        let kept = format!("/srv/{disk}.raw, /srv/{disk} and {disk}.raw, {disk}/log, id={disk}{output}");
        let text = format!("disk {disk}: {kept}");
        assert_eq!(with_names(&text, None, Some(&cluster)), format!("disk sda of mail1: {kept}"));
    }

    #[test]
    fn people_read_names() {
        let cluster = examples::cluster();
        let mail = &cluster.instances[&examples::instance_name("mail1")];
        let (disk, copy) = (&mail.disks[0], &mail.disks[0].mirrors[0]);
        let unknown = Uuid::from_u128(7);
        let text = format!(
            "guest {}: {} and {} are not {unknown} - ",
            mail.uuid, disk.volume.name, copy.volume.name
        );
        let named = format!("guest mail1: sda of mail1 and sda of mail1 are not {unknown} - ");
        assert_eq!(with_names(&text, None, Some(&cluster)), named);
        let put = Plan::new().edit(Edit::InstancePut { instance: Box::new(mail.clone()) });
        assert_eq!(with_names(&text, Some(&put), None), named);
        for plain in ["", "no-uuid-here", "ää-----------------------------------------", "-"] {
            assert!(matches!(with_names(plain, None, Some(&cluster)), Cow::Borrowed(text) if text == plain));
        }
    }
}
