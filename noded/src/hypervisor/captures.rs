//! The capability to read a running guest's disks as they were at one moment.

use std::{collections::BTreeMap, fs::File, sync::Arc};

use uuid::Uuid;

use super::HypervisorError;
pub use crate::disk_data::image::CAPTURE_GRANULARITY;
use crate::{nbd::client::NbdExport, storage::StorageError};

pub struct CaptureRequest<'a> {
    pub instance: Uuid,
    /// The volumes that are to be read.
    pub volumes: &'a [Uuid],
    /// Called at that moment.
    pub at_instant: &'a dyn Fn() -> Result<(), StorageError>,
    /// Freezes the guest's file systems meanwhile, if its agent answers.
    pub freezes: bool,
    /// Pauses the guest meanwhile.
    pub pauses: bool,
    /// The export from which on writes are tracked, and the earlier ones whose tracking continues. That of others ends.
    pub tracking: Option<(Uuid, &'a [Uuid])>,
    /// The export since which the written chunks are wanted.
    pub since: Option<Uuid>,
}

#[derive(Debug)]
pub struct CapturedDisk {
    pub export: NbdExport,
    /// A sparse file with the old content of what the guest has overwritten.
    pub scratch: File,
}

#[derive(Debug, Default)]
pub struct Captured {
    /// By volume.
    pub disks: BTreeMap<Uuid, Arc<CapturedDisk>>,
    pub was_frozen: bool,
    pub warnings: Vec<String>,
}

/// Calls block, and may be repeated. The guest's writes never depend on a capture: if it cannot be kept, its reads fail.
pub trait Captures {
    /// Starts a capture in place of an earlier one. After a failure there is none.
    fn capture(&self, request: &CaptureRequest<'_>) -> Result<Captured, HypervisorError>;

    /// Ends it. Does nothing if the guest is down or has none.
    fn release(&self, instance: Uuid) -> Result<(), HypervisorError>;
}

impl<'a> CaptureRequest<'a> {
    /// Returns a request that does nothing but capture these volumes.
    pub fn new(instance: Uuid, volumes: &'a [Uuid]) -> Self {
        CaptureRequest {
            instance,
            volumes,
            at_instant: &|| Ok(()),
            freezes: false,
            pauses: false,
            tracking: None,
            since: None,
        }
    }
}
