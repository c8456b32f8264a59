//! `backup.json`, which is uploaded after a backup's last segment.

use serde::{Deserialize, Serialize};

use crate::{
    model::{Export, backup::manifest},
    names::NodeName,
    offsite::Segments,
};

const VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    version: u32,
    segments: Vec<Segments>,
    manifest: serde_json::Value,
}

impl Record {
    pub const FILE: &'static str = "backup.json";

    /// Writes the record of a generation.
    ///
    /// # Errors
    /// If its manifest is not JSON.
    pub fn write(manifest: &str, segments: Vec<Segments>) -> serde_json::Result<String> {
        serde_json::to_string(&Record {
            version: VERSION,
            segments,
            manifest: serde_json::from_str(manifest)?,
        })
    }

    /// Parses a record that `node` has read at `location`.
    ///
    /// # Errors
    /// If it is damaged, or of a newer release.
    pub fn parse(text: &str, node: &NodeName, location: &str) -> Result<(Export, Vec<Segments>), String> {
        let json: serde_json::Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if let Some(version) = json["version"].as_u64().filter(|it| *it != u64::from(VERSION)) {
            return Err(format!("it has format version {version}: use the release that wrote it"));
        }
        let record: Record = serde_json::from_value(json).map_err(|error| error.to_string())?;
        let export = manifest::parse(&record.manifest.to_string(), node, location)?;
        if export.generation.is_none() || export.disks.len() != record.segments.len() {
            return Err("its segments do not match its manifest".to_owned());
        }
        Ok((export, record.segments))
    }
}
