//! Descriptions of the variables that hold a disk template, generated from the list of templates.

use std::sync::LazyLock;

use crate::disk_template::DiskTemplate;

static MEANINGS: LazyLock<[(&str, String); 3]> = LazyLock::new(|| {
    let own = format!("one of {}", DiskTemplate::ALL.map(DiskTemplate::as_str).join(", "));
    let ganeti = DiskTemplate::ALL.map(DiskTemplate::ganeti_name).join(", ");
    [
        ("DISK_TEMPLATE", own.clone()),
        ("INSTANCE_DISK_TYPE", own),
        (
            "INSTANCE_DISK_TEMPLATE",
            format!("one of {ganeti}, or mixed if the disks differ; drbd means mirror"),
        ),
    ]
});

pub(super) fn meanings() -> impl Iterator<Item = (&'static str, &'static str)> {
    MEANINGS.iter().map(|(name, meaning)| (*name, meaning.as_str()))
}
