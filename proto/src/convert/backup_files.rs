//! Converts the requests for the files of a backup.

use muster_core::{
    guest_path::GuestPath,
    names::InstanceName,
    ops::{BackupChoice, FileRequest},
};

use super::{WireError, message::Field};
use crate::v1;

/// Reads a path in a backup.
///
/// # Errors
/// If it is none.
pub fn path(field: &'static str, text: &str) -> Result<GuestPath, WireError> {
    GuestPath::parse(text).map_err(|right| WireError::wrong(field, text, right))
}

/// Reads a client's request, apart from its paging.
///
/// # Errors
/// Names the field, its value and what would be right.
pub fn request(wire: &v1::BackupFileRequest) -> Result<FileRequest, WireError> {
    path("after", &wire.after)?;
    Ok(FileRequest {
        instance: Field::read("instance", wire.instance.clone())?,
        backup: Field::read("backup", wire.backup.clone())?,
        path: path("path", &wire.path)?,
    })
}

/// Writes a client's request for all entries.
pub fn write_request(
    instance: InstanceName,
    backup: BackupChoice,
    path: &GuestPath,
) -> v1::BackupFileRequest {
    v1::BackupFileRequest {
        instance: instance.write(),
        backup: backup.write(),
        path: path.to_string(),
        ..Default::default()
    }
}
