//! Parses the JSON reports of `lvs` and `vgs`, in which every value is text.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The columns that [`LogicalVolume`] needs.
pub(super) const COLUMNS: &str =
    "lv_name,lv_size,lv_tags,lv_attr,pool_lv,data_percent,metadata_percent,devices";

type Row = BTreeMap<String, String>;

#[derive(Deserialize)]
struct Reports {
    report: [BTreeMap<String, Vec<Row>>; 1],
}

/// Returns the rows of a report of the type `lv` or `vg`. Anything unexpected is an error, and never an empty list.
fn rows(text: &str, kind: &str) -> Result<Vec<Row>, String> {
    let Reports { report: [mut report] } = serde_json::from_str(text).map_err(|error| error.to_string())?;
    report.remove(kind).ok_or_else(|| format!("it has no {kind} report"))
}

fn column<'a>(row: &'a Row, name: &str) -> Result<&'a str, String> {
    row.get(name).map(String::as_str).ok_or_else(|| format!("the column {name} is missing"))
}

fn bytes(row: &Row, name: &str) -> Result<u64, String> {
    column(row, name)?.parse().map_err(|_| format!("the column {name} is not a number"))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogicalVolume {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) tags: Vec<String>,
    attributes: String,
    /// Empty for a thick volume.
    pub(super) thin_pool: String,
    /// The use of a thin pool's data and metadata in hundredths of a percent, if it is active.
    pub(super) usage: Option<[u32; 2]>,
    pub(super) devices: Vec<String>,
}

impl LogicalVolume {
    /// Tests a position of `lv_attr`, as lvs(8) numbers them.
    fn has(&self, position: usize, letter: char) -> bool {
        self.attributes.chars().nth(position - 1) == Some(letter)
    }

    pub(super) fn is_thin_pool(&self) -> bool {
        self.has(1, 't')
    }

    pub(super) fn is_active(&self) -> bool {
        self.has(5, 'a')
    }

    pub(super) fn is_open(&self) -> bool {
        self.has(6, 'o')
    }

    /// Whether a thin pool zeroes the blocks that it allocates.
    pub(super) fn zeroes(&self) -> bool {
        self.has(8, 'z')
    }

    /// Iterates over the values of the tags `KEY=VALUE`.
    pub(super) fn tag_values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(key)?.strip_prefix('='))
    }
}

/// Parses the output of `lvs`, which has a row for each segment.
///
/// # Errors
/// If it is not such a report.
pub fn parse_lvm_report(text: &str) -> Result<Vec<LogicalVolume>, String> {
    let mut volumes = BTreeMap::new();
    for row in rows(text, "lv")? {
        let list = |name| column(&row, name).map(|text| text.split(',').filter(|item| !item.is_empty()));
        let hundredths =
            |name| column(&row, name).ok()?.replace('.', "").parse::<u32>().ok().map(|it| it.min(10_000));
        let name = column(&row, "lv_name")?.to_owned();
        let volume = volumes.entry(name.clone()).or_insert(LogicalVolume {
            name,
            bytes: bytes(&row, "lv_size")?,
            tags: list("lv_tags")?.map(str::to_owned).collect(),
            attributes: column(&row, "lv_attr")?.to_owned(),
            thin_pool: column(&row, "pool_lv")?.to_owned(),
            usage: hundredths("data_percent").zip(hundredths("metadata_percent")).map(Into::into),
            devices: Vec::new(),
        });
        volume
            .devices
            .extend(list("devices")?.filter_map(|extent| Some(extent.split('(').next()?.to_owned())));
        volume.devices.dedup();
    }
    Ok(volumes.into_values().collect())
}

/// Parses the size and the free space of one volume group.
pub(super) fn parse_group(text: &str) -> Result<[u64; 2], String> {
    let row = rows(text, "vg")?.pop().ok_or("it lists no volume group")?;
    Ok([bytes(&row, "vg_size")?, bytes(&row, "vg_free")?])
}

pub(super) fn parse_group_uuid(text: &str) -> Result<String, String> {
    let row = rows(text, "vg")?.pop().ok_or("it lists no volume group")?;
    column(&row, "vg_uuid").map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_report_proves_that_there_is_no_volume() {
        assert_eq!(parse_lvm_report(r#"{"report":[{"lv":[]}]}"#), Ok(Vec::new()));
        for text in
            ["", "{}", r#"{"report":[]}"#, r#"{"report":[{}]}"#, r#"{"report":[{"lv":[{"lv_name":"a"}]}]}"#]
        {
            assert!(parse_lvm_report(text).is_err(), "{text}");
        }
    }
}
