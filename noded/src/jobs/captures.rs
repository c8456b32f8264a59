//! The captures that hold instances' disks at one moment, over several calls of a job.
//!
//! A capture exists only in this daemon's memory. A job therefore fails after a restart, and never mixes two moments.

use std::{
    collections::BTreeMap,
    fs::File,
    sync::{Arc, Mutex},
};

use muster_core::calls::Output;
use muster_host::lock;
use uuid::Uuid;

use crate::hypervisor::{CaptureRequest, Captured, CapturedDisk, Hypervisor, HypervisorError, Hypervisors};

#[derive(Debug)]
pub(crate) struct Capture {
    /// Tells it from every other capture of the instance.
    pub(crate) id: Uuid,
    pub(crate) instance: Uuid,
    pub(crate) needs_baselines: bool,
    /// `None` if no guest writes to the volumes.
    live: Option<Mutex<Captured>>,
    /// Tables of checksums, by volume.
    baselines: Mutex<BTreeMap<Uuid, Arc<File>>>,
    /// Why it has ended. Held while it ends.
    end: Mutex<Option<String>>,
}

/// The latest capture of each instance, until its job releases it.
#[derive(Debug, Default)]
pub(crate) struct ActiveCaptures(Mutex<BTreeMap<Uuid, Arc<Capture>>>);

impl ActiveCaptures {
    pub(crate) fn insert(&self, request: &CaptureRequest<'_>, live: Option<Captured>) -> Arc<Capture> {
        let capture = Arc::new(Capture {
            id: Uuid::new_v4(),
            instance: request.instance,
            needs_baselines: request.since.is_some(),
            live: live.map(Mutex::new),
            baselines: Mutex::default(),
            end: Mutex::default(),
        });
        lock(&self.0).insert(request.instance, Arc::clone(&capture));
        capture
    }

    pub(crate) fn get(&self, instance: Uuid) -> Option<Arc<Capture>> {
        lock(&self.0).get(&instance).cloned()
    }

    pub(crate) fn release(&self, hypervisors: &Hypervisors, instance: Uuid) -> Result<(), HypervisorError> {
        if let Some(capture) = self.get(instance) {
            capture.end(hypervisors, "it was released".to_owned())?;
            lock(&self.0).remove(&instance);
        }
        Ok(())
    }
}

impl Capture {
    pub(crate) fn is_live(&self) -> bool {
        self.live.is_some()
    }

    pub(crate) fn disk(&self, volume: Uuid) -> Option<Arc<CapturedDisk>> {
        lock(self.live.as_ref()?).disks.get(&volume).cloned()
    }

    pub(crate) fn baseline(&self, volume: Uuid) -> Option<Arc<File>> {
        lock(&self.baselines).get(&volume).cloned()
    }

    pub(crate) fn set_baseline(&self, volume: Uuid, file: File) {
        lock(&self.baselines).insert(volume, Arc::new(file));
    }

    pub(crate) fn end_reason(&self) -> Option<String> {
        lock(&self.end).clone()
    }

    pub(crate) fn end(&self, hypervisors: &Hypervisors, why: String) -> Result<(), HypervisorError> {
        let mut end = lock(&self.end);
        if end.is_none() {
            lock(&self.baselines).clear();
            // The space of the scratch files is freed once they are closed.
            self.live.iter().for_each(|live| lock(live).disks.clear());
            // A guest that is gone has taken its capture along.
            if self.is_live()
                && let Some(captures) = hypervisors.of_guest(self.instance).and_then(Hypervisor::captures)
            {
                captures.release(self.instance)?;
            }
            *end = Some(why);
        }
        Ok(())
    }

    /// Returns the output of the call that has started it for a snapshot or an export.
    pub(crate) fn output(&self, saved: Uuid) -> Output {
        let frozen_for = self.live.as_ref().filter(|live| lock(live).was_frozen).map(|_| saved);
        Output {
            frozen_for,
            warnings: self.live.iter().flat_map(|live| lock(live).warnings.clone()).collect(),
            ..Output::default()
        }
    }
}
