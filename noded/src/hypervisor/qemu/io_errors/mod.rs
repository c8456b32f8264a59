//! Tracks the I/O error for which QEMU has paused a guest, and retries the failed requests.
//!
//! QEMU keeps a failed request, and `cont` submits it again, so the guest runs for a moment even if that fails. The cause
//! is therefore cleared only once the retried requests have completed. Nothing here writes to a file, because the state
//! directory may be full too.

mod auto_resume;
mod cause;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{
        Mutex,
        broadcast::{Receiver, error::TryRecvError},
        watch,
    },
    time::sleep,
};
use uuid::Uuid;

use self::cause::Failures;
use super::{
    ask,
    guest::Guest,
    migration::{Migration, Stage},
    record::{Moving, read_record},
    run_state, status,
};
use crate::{
    hypervisor::{HypervisorError, IoError},
    qmp::{
        Event, Qmp, QmpError, command,
        reply::{BlockDevice, VmStatus},
    },
};

pub(super) use self::auto_resume::auto_resume;
pub(super) use self::cause::is_pause_event;

/// The least interval between the retries of [`stays_paused`].
const RETRY_AGAIN: Duration = Duration::from_millis(200);

/// The I/O error state of one guest.
pub(super) struct IoErrors {
    cause: watch::Sender<Option<IoError>>,
    /// Held from a `cont` until its outcome is known, and during every other update of the cause.
    turn: Mutex<Listener>,
    /// Set while the guest is being forced off.
    is_suspended: AtomicBool,
    changed: Arc<dyn Fn() + Send + Sync>,
}

/// A subscription to QEMU's events that is read on demand, so that an update sees all that preceded QEMU's last answer.
#[derive(Default)]
struct Listener {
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
    pub(super) fn new(changed: Arc<dyn Fn() + Send + Sync>) -> Self {
        let (turn, is_suspended) = Default::default();
        IoErrors { cause: watch::Sender::new(None), turn, is_suspended, changed }
    }

    /// Returns the error for which the guest is paused.
    pub(super) fn cause(&self) -> Option<IoError> {
        self.cause.borrow().clone()
    }

    /// Subscribes to the events of a new control connection.
    pub(super) async fn listen_to(&self, client: &Qmp) {
        let listener = Listener { events: Some(client.events()), failures: Failures::default() };
        *self.turn.lock().await = listener;
    }

    /// Prevents retries until [`IoErrors::allow_retries`], and waits for one that is in progress.
    pub(super) async fn suspend_retries(&self) {
        self.is_suspended.store(true, Ordering::SeqCst);
        drop(self.turn.lock().await);
    }

    pub(super) fn allow_retries(&self) {
        self.is_suspended.store(false, Ordering::SeqCst);
    }

    /// Waits until there is a cause, or until there is none.
    async fn wait_until(&self, is_wanted: fn(&Option<IoError>) -> bool) -> Option<IoError> {
        self.cause.subscribe().wait_for(is_wanted).await.ok().and_then(|cause| cause.clone())
    }

    fn set(&self, instance: Uuid, cause: Option<IoError>) {
        let before = self.cause();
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

/// Updates the cause from QEMU and returns it. If the guest runs, this waits for its requests in flight.
pub(super) async fn refresh(guest: &Guest, client: &Qmp) -> Result<Option<IoError>, QmpError> {
    update(&mut *guest.io_errors.turn.lock().await, guest, client).await
}

async fn update(listener: &mut Listener, guest: &Guest, client: &Qmp) -> Result<Option<IoError>, QmpError> {
    let mut status = run_state::query(client).await?;
    let volumes: Vec<Uuid> =
        guest.spec().iter().flat_map(|spec| &spec.disks).map(|disk| disk.volume.name).collect();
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
    let known = guest.io_errors.cause();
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
        VmStatus::IoError if guest.files.incoming.exists() => reported,
        VmStatus::IoError => reported.or(known).or_else(|| Some(cause::from_io_status(&devices, &volumes))),
        VmStatus::FinishMigrate | VmStatus::Postmigrate => reported.or(known),
        // A request may fail while the guest is being paused for another reason.
        VmStatus::Paused
        | VmStatus::Prelaunch
        | VmStatus::Inmigrate
        | VmStatus::Suspended
        | VmStatus::Shutdown
        | VmStatus::Other => reported,
    };
    guest.io_errors.set(guest.instance, found.clone());
    Ok(found)
}

/// Waits until the requests in flight on all disks have completed or failed.
async fn drain(client: &Qmp, devices: &[BlockDevice]) -> Result<(), QmpError> {
    let Some(medium) = devices.iter().find_map(|device| device.inserted.as_ref()) else {
        return Ok(());
    };
    // QMP's only such command is `stop`, after which a daemon that dies would leave the guest paused without a cause.
    // `aio_flush` drains every disk, whichever node it is given.
    client.run(command::qemu_io(&medium.node_name, "aio_flush")).await
}

/// Runs `resume` and waits for the requests that it retries. Fails with the cause if the guest is paused by an I/O error
/// afterwards.
pub(super) async fn confirm(
    guest: &Guest,
    client: &Qmp,
    resume: impl Future<Output = Result<(), HypervisorError>>,
) -> Result<(), HypervisorError> {
    let instance = guest.instance;
    let mut turn = guest.io_errors.turn.lock().await;
    resume.await?;
    match update(&mut turn, guest, client).await {
        Ok(None) => Ok(()),
        Ok(Some(cause)) => Err(HypervisorError::PausedByIoError { instance, cause }),
        Err(error) => {
            let words = format!("its retried disk requests have not completed: {error}");
            Err(HypervisorError::Control { instance, words })
        }
    }
}

/// Resumes a guest that is paused by an I/O error and for no other reason. Fails with the cause if it stays paused, and
/// does nothing if there is no such error.
pub(super) async fn retry(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    if guest.io_errors.cause().is_none() {
        return Ok(());
    }
    let resume = async {
        let is_held = read_record::<Moving>(&guest.files.moving)?.is_some_and(|it| it.paused);
        if !is_held && is_only_reason(guest, client).await? {
            ask(guest, client, run_state::cont()).await?;
        }
        Ok(())
    };
    confirm(guest, client, resume).await
}

/// Whether an I/O error is all that keeps a guest paused.
async fn is_only_reason(guest: &Guest, client: &Qmp) -> Result<bool, HypervisorError> {
    let status = status(guest, client).await?;
    // QEMU 7.2 does not restore the run state of a paused guest whose migration was canceled.
    let is_paused_by_error = status == VmStatus::IoError
        || (status == VmStatus::Postmigrate && Migration::look(guest, client).await?.stage == Stage::Over);
    // `stop` does not change the run state of a guest that is paused already, so these reasons don't show in it.
    let is_migrating = guest.files.incoming.exists() || guest.files.sending.exists();
    Ok(is_paused_by_error && !is_migrating && !guest.io_errors.is_suspended.load(Ordering::SeqCst))
}

/// Retries at once whenever a guest is paused by an I/O error. Returns the error when a retry has failed.
pub(super) async fn stays_paused(guest: &Guest) -> HypervisorError {
    loop {
        guest.io_errors.wait_until(Option::is_some).await;
        if let Some(client) = guest.qmp().await
            && let Err(error @ HypervisorError::PausedByIoError { .. }) = retry(guest, &client).await
        {
            return error;
        }
        sleep(RETRY_AGAIN).await;
    }
}
