//! One guest: its record, its observed state, its control connection, and the locks of operations on it.

use std::{
    error::Error,
    fs, io,
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};

use muster_core::params::RebootBehavior;
use muster_core::spec::GuestSpec;
use muster_host::{error_chain, lock};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use uuid::Uuid;

use super::agent::AgentClient;
use crate::{
    hypervisor::{
        DiskStats, HypervisorError, NicStats,
        qemu::{
            host::{disk_io, procfs::ProcessUsage},
            state::{
                files::{GuestFiles, file_error},
                io_errors::IoErrors,
                record::{Ended, Record},
                replicas::GuestMirrors,
                run_state::{self, RunControl},
            },
        },
    },
    qmp::{Event, Qmp, command::Command, reply::VmStatus},
};

/// How long QEMU may take to serve its control socket: it opens the disks before.
pub(crate) const SERVE_LIMIT: Duration = Duration::from_secs(30);

/// The observed state of a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// QEMU runs, and has not told anything yet.
    Unknown,
    Running,
    /// It is stopped in the middle: by hand, by an error, or while it moves.
    Paused,
    Ended(Ended),
}

impl State {
    fn has_ended(self) -> bool {
        match self {
            State::Ended(_) => true,
            State::Unknown | State::Running | State::Paused => false,
        }
    }
}

/// The last sample of a guest.
#[derive(Default)]
pub(crate) struct Sample {
    /// With the uptime at which it was read.
    pub(crate) process: Mutex<Option<(ProcessUsage, Duration)>>,
    pub(crate) disks: Mutex<Vec<DiskStats>>,
    pub(crate) nics: Mutex<Vec<NicStats>>,
    /// The IDs of its vCPU threads, once QEMU has named them.
    pub(crate) vcpu_threads: Mutex<Vec<u32>>,
    /// The memory that its balloon leaves it, if it has one.
    pub(crate) balloon_mib: Mutex<Option<u64>>,
}

/// A monitored QEMU guest.
pub(crate) struct Guest {
    pub(crate) files: GuestFiles,
    pub(crate) instance: Uuid,
    pub(crate) generation: u64,
    /// `ADDRESS:PORT` of its VNC port, if it has one.
    pub(crate) vnc_address: Option<String>,
    /// The I/O mode of its disks, in words.
    pub(crate) disk_io: Option<String>,
    pub(crate) agent: AgentClient,
    pub(crate) sample: Sample,
    /// Never held during I/O, because reports must not wait.
    record: Mutex<Record>,
    /// Held from reading the record until its change is written.
    writing: Mutex<()>,
    state: watch::Sender<State>,
    connection: watch::Sender<Option<Arc<Qmp>>>,
    /// How often it started anew.
    restarts: watch::Sender<u64>,
    /// See [`Guest::reboot_within`].
    reboots_until: Mutex<Option<Instant>>,
    pub(crate) mirrors: GuestMirrors,
    /// Set before its mirrors are ended for its exit: see [`crate::hypervisor::Hypervisors::has_halted`].
    pub(crate) has_halted: AtomicBool,
    pub(crate) run_state: RunControl,
    pub(crate) io_errors: IoErrors,
    /// Has the node report its state.
    pub(crate) changed: Arc<dyn Fn() + Send + Sync>,
    /// The lock of [`crate::hypervisor::qemu::block::stack::Stack`].
    pub(crate) stack_turn: tokio::sync::Mutex<()>,
    /// Held while a snapshot is made or removed.
    pub(crate) snapshot_turn: Arc<tokio::sync::Mutex<()>>,
    /// Held while its devices are changed, or compared with its specification.
    pub(crate) devices_turn: tokio::sync::Mutex<()>,
    /// Held by each call that sends it.
    pub(crate) migration_turn: tokio::sync::Mutex<()>,
    /// When it was last paused or arrived here, in milliseconds since 1970, if this daemon has heard that.
    paused_at_ms: Mutex<Option<u64>>,
    crash_cause: Mutex<Option<String>>,
}

impl Guest {
    pub(crate) fn new(
        files: GuestFiles,
        record: Record,
        state: State,
        mirrors: GuestMirrors,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Self {
        Guest {
            run_state: RunControl::load(record.instance, &files),
            io_errors: IoErrors::new(record.instance, Arc::clone(&changed)),
            vnc_address: fs::read_to_string(&files.vnc_address).ok().map(|text| text.trim().to_owned()),
            disk_io: disk_io::describe(&files),
            crash_cause: Mutex::new(fs::read_to_string(&files.crash_cause).ok()),
            sample: Sample::default(),
            agent: AgentClient::new(files.agent.clone()),
            files,
            instance: record.instance,
            generation: record.generation,
            record: Mutex::new(record),
            writing: Mutex::default(),
            state: watch::Sender::new(state),
            connection: watch::Sender::new(None),
            restarts: watch::Sender::new(0),
            reboots_until: Mutex::default(),
            mirrors,
            has_halted: AtomicBool::new(false),
            changed,
            stack_turn: tokio::sync::Mutex::default(),
            snapshot_turn: Arc::default(),
            devices_turn: Default::default(),
            migration_turn: Default::default(),
            paused_at_ms: Mutex::default(),
        }
    }

    /// Returns the specification with which it runs; `None` if its record was lost.
    pub(crate) fn spec(&self) -> Option<Arc<GuestSpec>> {
        lock(&self.record).spec.clone()
    }

    /// Changes the specification, if there is one, and saves it.
    pub(crate) fn change_spec(&self, change: impl FnOnce(&mut GuestSpec)) -> io::Result<()> {
        self.change_record(|record| record.spec.as_mut().map(Arc::make_mut).map_or((), change))
    }

    /// Changes the specification, saves it and reports it.
    pub(crate) fn publish_spec(&self, change: impl FnOnce(&mut GuestSpec)) -> Result<(), HypervisorError> {
        self.change_spec(change).map_err(|source| file_error("write", &self.files.record, source))?;
        (self.changed)();
        Ok(())
    }

    /// Sets the machine type without saving it: the release that wrote the record can still read it, and the next daemon
    /// asks QEMU again.
    pub(crate) fn pin_machine_type(&self, machine_type: &str) {
        let mut record = lock(&self.record);
        if let Some(machine) = record.spec.as_mut().and_then(|spec| Arc::make_mut(spec).machine.as_mut()) {
            machine_type.clone_into(&mut machine.machine_type);
        }
    }

    fn change_record(&self, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let _writing = lock(&self.writing);
        let mut record = lock(&self.record).clone();
        change(&mut record);
        record.write(&self.files)?;
        *lock(&self.record) = record;
        Ok(())
    }

    pub(crate) fn control_error(&self, error: &dyn Error) -> HypervisorError {
        HypervisorError::Control { instance: self.instance, words: error_chain(error) }
    }

    pub(crate) fn state(&self) -> State {
        *self.state.borrow()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state().has_ended()
    }

    /// The control connection, as soon as there is one; `None` when the guest has ended.
    pub(crate) async fn qmp(&self) -> Option<Arc<Qmp>> {
        let mut connection = self.connection.subscribe();
        tokio::select! {
            connected = connection.wait_for(Option::is_some) => connected.ok().and_then(|client| client.clone()),
            () = self.ended() => None,
        }
    }

    /// The control connection of a guest that is up.
    pub(crate) async fn control(&self) -> Result<Arc<Qmp>, HypervisorError> {
        let instance = self.instance;
        let silent = |_| {
            let words =
                format!("it did not respond on its control socket within {} s", SERVE_LIMIT.as_secs());
            HypervisorError::Control { instance, words }
        };
        let client = timeout(SERVE_LIMIT, self.qmp()).await.map_err(silent)?;
        client.ok_or(HypervisorError::NotRunning(instance))
    }

    /// Waits until the guest is gone.
    pub(crate) async fn ended(&self) {
        let mut state = self.state.subscribe();
        let _sender_is_here = state.wait_for(|state| state.has_ended()).await;
    }

    /// Waits until QEMU has told what the guest does.
    pub(crate) async fn known(&self) {
        let mut state = self.state.subscribe();
        let _sender_is_here = state.wait_for(|state| *state != State::Unknown).await;
    }

    /// The guest is to start anew when it has shut down, whatever becomes of this daemon.
    pub(crate) fn begin_reboot(&self) -> io::Result<()> {
        fs::write(&self.files.rebooting, b"")
    }

    pub(crate) fn exits_on_reboot(&self) -> bool {
        self.spec().is_some_and(|spec| spec.hv.reboot_behavior == RebootBehavior::Exit)
    }

    /// The guest is to start anew once, if it shuts down within this time and this daemon still runs.
    pub(crate) fn reboot_within(&self, limit: Duration) {
        *lock(&self.reboots_until) = Some(Instant::now() + limit);
    }

    pub(crate) fn end_reboot(&self) {
        *lock(&self.reboots_until) = None;
        if let Err(error) = fs::remove_file(&self.files.rebooting)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                guest = %self.instance, %error,
                "cannot remove the reboot marker; the guest may restart when it shuts down"
            );
        }
    }

    pub(crate) fn is_rebooting(&self) -> bool {
        self.files.rebooting.exists() || lock(&self.reboots_until).is_some_and(|until| Instant::now() < until)
    }

    /// Counts how often the guest started anew from now on.
    pub(crate) fn restarts(&self) -> watch::Receiver<u64> {
        self.restarts.subscribe()
    }

    pub(crate) fn count_restart(&self) {
        *lock(&self.reboots_until) = None;
        self.restarts.send_modify(|restarts| *restarts += 1);
    }

    pub(crate) fn set_connection(&self, client: Option<Arc<Qmp>>) {
        self.connection.send_replace(client);
    }

    pub(crate) fn set_state(&self, state: State) {
        if self.state.send_replace(state) != state {
            (self.changed)();
        }
    }

    /// Notes the start of a pause.
    pub(crate) fn hear_pause(&self, event: &Event) {
        let has_arrived =
            event.name == "MIGRATION" && event.data["status"] == "completed" && self.files.incoming.exists();
        if has_arrived || event.name == "STOP" {
            *lock(&self.paused_at_ms) = Some(event.at_ms);
        }
    }

    pub(crate) fn paused_at_ms(&self) -> Option<u64> {
        *lock(&self.paused_at_ms)
    }

    pub(crate) fn crash_cause(&self) -> Option<String> {
        lock(&self.crash_cause).clone()
    }

    pub(crate) fn record_crash(&self, cause: &str) {
        let _only_for_the_next_daemon = fs::write(&self.files.crash_cause, cause);
        *lock(&self.crash_cause) = Some(cause.to_owned());
    }

    pub(crate) fn record_end(&self, ended: Ended) {
        if let Err(error) = self.change_record(|record| record.ended = Some(ended)) {
            tracing::warn!(guest = %self.instance, %error, "could not record how a guest exited");
        }
    }
}

/// Executes a command; what QEMU refuses is told as the guest's.
pub(crate) async fn ask<R>(guest: &Guest, client: &Qmp, command: Command<R>) -> Result<R, HypervisorError> {
    client.run(command).await.map_err(|error| guest.control_error(&error))
}

/// Queries a guest's run state.
pub(crate) async fn status(guest: &Guest, client: &Qmp) -> Result<VmStatus, HypervisorError> {
    run_state::query(client).await.map_err(|error| guest.control_error(&error))
}
