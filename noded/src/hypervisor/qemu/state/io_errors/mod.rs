//! Tracks the I/O error for which QEMU has paused a guest.
//!
//! QEMU keeps a failed request, and `cont` submits it again, so the guest runs for a moment even if that fails. The cause
//! is therefore cleared only once the retried requests have completed. Nothing here writes to a file, because the state
//! directory may be full too.

mod cause;

use std::sync::Arc;

use muster_core::spec::GuestSpec;
use tokio::sync::{
    Mutex, MutexGuard,
    broadcast::{Receiver, error::TryRecvError},
    watch,
};
use uuid::Uuid;

use self::cause::Failures;
use super::{files::GuestFiles, run_state};
use crate::{
    hypervisor::IoError,
    qmp::{
        Event, Qmp, QmpError, command,
        reply::{BlockDevice, VmStatus},
    },
};

pub(crate) use self::cause::is_pause_event;

/// The I/O error state of one guest.
pub(crate) struct IoErrors {
    instance: Uuid,
    cause: watch::Sender<Option<IoError>>,
    /// Held from a `cont` until its outcome is known, and during every other update of the cause.
    turn: Mutex<Listener>,
    changed: Arc<dyn Fn() + Send + Sync>,
}

/// A subscription to QEMU's events that is read on demand, so that an update sees all that preceded QEMU's last answer.
#[derive(Default)]
pub(crate) struct Listener {
    events: Option<Receiver<Event>>,
    failures: Failures,
}

impl Listener {
    fn catch_up(&mut self) {
        while let Some(events) = &mut self.events {
            match events.try_recv() {
                Ok(event) => self.failures.hear(&event),
                // The latest events are kept, and only they count.
                Err(TryRecvError::Lagged(_)) => self.failures = Failures::default(),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }
}

impl IoErrors {
    /// `changed` is called whenever the cause changes.
    pub(crate) fn new(instance: Uuid, changed: Arc<dyn Fn() + Send + Sync>) -> Self {
        IoErrors { instance, cause: watch::Sender::new(None), turn: Mutex::default(), changed }
    }

    /// Returns the error for which the guest is paused.
    pub(crate) fn cause(&self) -> Option<IoError> {
        self.cause.borrow().clone()
    }

    /// Subscribes to the events of a new control connection.
    pub(crate) async fn listen_to(&self, client: &Qmp) {
        let listener = Listener { events: Some(client.events()), failures: Failures::default() };
        *self.turn.lock().await = listener;
    }

    /// Waits for the outcome of a retry that is in progress.
    pub(crate) async fn await_retry(&self) {
        drop(self.turn().await);
    }

    /// Waits until there is a cause, or until there is none.
    pub(crate) async fn wait_until(&self, is_wanted: fn(&Option<IoError>) -> bool) -> Option<IoError> {
        self.cause.subscribe().wait_for(is_wanted).await.ok().and_then(|cause| cause.clone())
    }

    /// Waits for an update or a retry in progress, and keeps others from starting.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, Listener> {
        self.turn.lock().await
    }

    /// Updates the cause from QEMU and returns it. If the guest runs, this waits for its requests in flight.
    pub(crate) async fn update(
        &self,
        listener: &mut Listener,
        files: &GuestFiles,
        spec: Option<Arc<GuestSpec>>,
        client: &Qmp,
    ) -> Result<Option<IoError>, QmpError> {
        let mut status = run_state::query(client).await?;
        let volumes: Vec<Uuid> =
            spec.iter().flat_map(|spec| &spec.disks).map(|disk| disk.volume.name).collect();
        let devices = match client.run(command::query_block()).await {
            // It asks the storage for sizes and snapshots, which fails for a blocklisted Ceph client, for example.
            Err(QmpError::Refused { .. }) => cause::assumed_devices(&volumes),
            devices => devices?,
        };
        listener.catch_up();
        if status == VmStatus::Running {
            drain(client, &devices).await?;
            // QEMU pauses the guest for a failed request before it executes the next command.
            status = run_state::query(client).await?;
        }
        let known = self.cause();
        // If it runs, an event from now on belongs to a new pause and must be kept.
        if status != VmStatus::Running {
            listener.catch_up();
        }
        let reported = listener.failures.cause(&devices, &volumes, known.as_ref());
        let found = match status {
            VmStatus::Running => {
                // QEMU 10 delays events that follow each other closely, even beyond a resume.
                listener.failures = Failures::default();
                None
            }
            // A guest that has arrived by migration has the run state of its source, but nothing has failed here yet.
            VmStatus::IoError if files.incoming.exists() => reported,
            VmStatus::IoError => {
                reported.or(known).or_else(|| Some(cause::from_io_status(&devices, &volumes)))
            }
            VmStatus::FinishMigrate | VmStatus::Postmigrate => reported.or(known),
            // A request may fail while the guest is being paused for another reason.
            VmStatus::Paused
            | VmStatus::Prelaunch
            | VmStatus::Inmigrate
            | VmStatus::Suspended
            | VmStatus::Shutdown
            | VmStatus::InternalError
            | VmStatus::GuestPanicked
            | VmStatus::Other => reported,
        };
        self.set(found.clone());
        Ok(found)
    }

    fn set(&self, cause: Option<IoError>) {
        let (instance, before) = (self.instance, self.cause());
        if before == cause {
            return;
        }
        match &cause {
            Some(cause) if before.is_none() => {
                tracing::error!(guest = %instance, "a guest is paused by {cause}")
            }
            Some(cause) => tracing::warn!(guest = %instance, "a guest is still paused, by {cause}"),
            None => tracing::info!(guest = %instance, "a guest has recovered from its I/O error"),
        }
        self.cause.send_replace(cause);
        (self.changed)();
    }
}

/// Waits until the requests in flight on all disks have completed or failed.
async fn drain(client: &Qmp, devices: &[BlockDevice]) -> Result<(), QmpError> {
    let Some(medium) = devices.iter().find_map(|device| device.inserted.as_ref()) else {
        return Ok(());
    };
    // QMP's only such command is `stop`, after which a daemon that dies would leave the guest paused without a cause.
    // `aio_flush` drains every disk, whichever node it is given.
    client.run(command::qemu_io(&medium.node_name, "aio_flush")).await.map(drop)
}
