//! Monitors a running guest: one task holds its control connection and reports its state changes.
//!
//! A guest that shuts itself down waits in the state `shutdown` (see `argv`). Its exit is then recorded and QEMU is
//! requested to quit; or, if the guest is to reboot, it is reset and resumed.

use std::{
    error::Error,
    fs, io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use muster_core::spec::GuestSpec;
use muster_host::{error_chain, lock};
use tokio::{
    sync::{
        broadcast::{
            Receiver,
            error::{RecvError, TryRecvError},
        },
        watch,
    },
    time::{Interval, MissedTickBehavior, interval, sleep},
};
use uuid::Uuid;

use super::{
    agent::AgentClient,
    disk_io,
    files::GuestFiles,
    io_errors::{self, IoErrors},
    logs,
    mirror::{self, GuestMirrors, Records},
    reboot,
    record::{Ended, Record},
    released, run_state,
    stats::Sample,
};
use crate::{
    hypervisor::HypervisorError,
    process,
    qmp::{Event, Qmp, QmpError, command, reply::VmStatus},
};

/// Between two tries to connect to a QEMU that lives and does not answer.
const CONNECT_AGAIN: Duration = Duration::from_millis(50);
/// Between two looks whether a QEMU that was told to quit is gone: mostly it is at the first.
const GONE_AGAIN: Duration = Duration::from_millis(20);
/// How often the guest's logs are looked at. A guest under the translator writes some MiB in this time.
const TRIM_PERIOD: Duration = Duration::from_secs(10);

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

/// A reason to query a guest's state again.
enum Change {
    State,
    IoError,
    Disconnected,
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
    pub(crate) mirrors: GuestMirrors,
    /// Set before its mirrors are ended for its exit: see [`crate::hypervisor::Hypervisors::has_halted`].
    pub(super) has_halted: AtomicBool,
    pub(super) io_errors: IoErrors,
    /// The lock of [`super::stack::Stack`].
    pub(super) stack_turn: tokio::sync::Mutex<()>,
    /// Held while a snapshot is made or removed.
    pub(super) snapshot_turn: Arc<tokio::sync::Mutex<()>>,
    /// Held while its devices are changed, or compared with its specification.
    pub(super) devices_turn: tokio::sync::Mutex<()>,
}

impl Guest {
    /// Watches a guest whose QEMU was started; `changed` is called at each change of its state.
    pub(crate) fn watch(
        files: GuestFiles,
        record: Record,
        copies: Arc<Records>,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Arc<Self> {
        // The process is the truth: how it ended may have been recorded a moment before it did.
        let (state, is_news) = match process::find(&files.pid) {
            Some(_) => (State::Unknown, false),
            None => (State::Ended(record.ended.unwrap_or(Ended::Crashed)), record.ended.is_none()),
        };
        let guest = Arc::new(Guest {
            vnc_address: fs::read_to_string(&files.vnc_address).ok().map(|text| text.trim().to_owned()),
            disk_io: disk_io::describe(&files),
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
            mirrors: GuestMirrors::new(copies),
            has_halted: AtomicBool::new(false),
            io_errors: IoErrors::new(Arc::clone(&changed)),
            stack_turn: tokio::sync::Mutex::default(),
            snapshot_turn: Arc::default(),
            devices_turn: Default::default(),
        });
        if is_news {
            // Nobody was there when it crashed.
            guest.mirrors.crashed(&guest);
        }
        if state == State::Unknown {
            guest.mirrors.adopt_freeze(&guest);
            tokio::spawn(mirror::watch(Arc::clone(&guest)));
            tokio::spawn(follow(Arc::clone(&guest), move || changed()));
        }
        guest
    }

    /// Returns the specification with which it runs; `None` if its record was lost.
    pub(crate) fn spec(&self) -> Option<Arc<GuestSpec>> {
        lock(&self.record).spec.clone()
    }

    /// Changes the specification, if there is one, and saves it.
    pub(crate) fn change_spec(&self, change: impl FnOnce(&mut GuestSpec)) -> io::Result<()> {
        self.change_record(|record| record.spec.as_mut().map(Arc::make_mut).map_or((), change))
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

    pub(super) fn control_error(&self, error: &dyn Error) -> HypervisorError {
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

    pub(crate) fn end_reboot(&self) {
        if let Err(error) = fs::remove_file(&self.files.rebooting)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                guest = %self.instance, %error,
                "cannot remove the reboot marker; the guest may restart when it shuts down"
            );
        }
    }

    fn is_rebooting(&self) -> bool {
        self.files.rebooting.exists()
    }

    /// Counts how often the guest started anew from now on.
    pub(crate) fn restarts(&self) -> watch::Receiver<u64> {
        self.restarts.subscribe()
    }

    fn set(&self, state: State, changed: &impl Fn()) {
        if self.state.send_replace(state) != state {
            changed();
        }
    }

    fn record_end(&self, ended: Ended) {
        if let Err(error) = self.change_record(|record| record.ended = Some(ended)) {
            tracing::warn!(guest = %self.instance, %error, "could not record how a guest exited");
        }
    }

    /// Follows a guest until its connection ends.
    async fn listen(
        &self,
        client: &Arc<Qmp>,
        events: &mut Receiver<Event>,
        changed: &impl Fn(),
    ) -> Result<Ended, QmpError> {
        let mut trim = interval(TRIM_PERIOD);
        trim.set_missed_tick_behavior(MissedTickBehavior::Delay);
        released::pin_machine_type(self, client).await?;
        self.io_errors.listen_to(client).await;
        let (mut is_first, mut has_failed) = (true, false);
        loop {
            let status = match run_state::query(client).await {
                // Only this connection can free a held write: a new one would need QEMU's main loop.
                Err(QmpError::Silent { .. }) if self.mirrors.is_guarded(self) => continue,
                status => status?,
            };
            match status {
                VmStatus::Running => {
                    if is_first {
                        // A reboot that an earlier daemon began is carried out again by whoever wants it.
                        self.end_reboot();
                        reboot::restore_action(self, client).await?;
                    }
                    self.has_halted.store(false, Ordering::SeqCst);
                    self.set(State::Running, changed);
                    if has_failed || self.io_errors.cause().is_some() {
                        io_errors::refresh(self, client).await?;
                    }
                }
                VmStatus::Shutdown if self.is_rebooting() => {
                    client.run(command::system_reset()).await?;
                }
                VmStatus::Prelaunch if self.is_rebooting() => {
                    client.run(run_state::cont()).await?;
                    self.restarts.send_modify(|restarts| *restarts += 1);
                }
                VmStatus::Shutdown => {
                    self.has_halted.store(true, Ordering::SeqCst);
                    self.mirrors.end_in_order(self, client).await;
                    // Before the end itself: a daemon that comes later finds the one or the other.
                    self.record_end(Ended::ShutDown);
                    client.run(command::quit()).await?;
                    return Ok(Ended::ShutDown);
                }
                VmStatus::Paused
                | VmStatus::Prelaunch
                | VmStatus::Inmigrate
                | VmStatus::FinishMigrate
                | VmStatus::Postmigrate
                | VmStatus::IoError
                | VmStatus::Suspended
                | VmStatus::Other => {
                    // First, so that the pause is never reported without its cause.
                    io_errors::refresh(self, client).await?;
                    self.set(State::Paused, changed);
                }
            }
            if is_first {
                self.connection.send_replace(Some(Arc::clone(client)));
                is_first = false;
            }
            // Whatever event it is that tells of a change, the state itself is asked for.
            match self.next_change(client, events, &mut trim).await {
                Change::State => has_failed = false,
                Change::IoError => has_failed = true,
                Change::Disconnected => return Ok(Ended::Crashed),
            }
        }
    }

    /// Waits until the guest's state may have changed, and trims its logs meanwhile.
    async fn next_change(&self, client: &Qmp, events: &mut Receiver<Event>, trim: &mut Interval) -> Change {
        loop {
            let event = tokio::select! {
                event = events.recv() => event,
                () = client.ended() => return Change::Disconnected,
                _ = trim.tick() => {
                    self.trim();
                    continue;
                }
            };
            match event {
                Ok(event) => {
                    self.mirrors.hear(self, &event);
                    if io_errors::is_pause_event(&event) {
                        return Change::IoError;
                    }
                    if changes_state(&event) {
                        return Change::State;
                    }
                }
                Err(RecvError::Lagged(_)) => {
                    self.mirrors.missed_some();
                    return Change::State;
                }
                Err(RecvError::Closed) => return Change::Disconnected,
            }
        }
    }

    /// Hears what QEMU told last: its connection has ended, or nobody listens to it any more.
    fn hear_rest(&self, events: &mut Receiver<Event>) {
        loop {
            match events.try_recv() {
                Ok(event) => self.mirrors.hear(self, &event),
                Err(TryRecvError::Lagged(_)) => self.mirrors.missed_some(),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    fn trim(&self) {
        if let Err(error) = logs::rotate(&self.files) {
            let error = error_chain(&error);
            tracing::warn!(guest = %self.instance, error, "could not truncate a guest's logs");
        }
    }
}

async fn follow(guest: Arc<Guest>, changed: impl Fn()) {
    let mut ended = Ended::Crashed;
    while process::find(&guest.files.pid).is_some() {
        match Qmp::connect(&guest.files.control).await {
            Ok(client) => {
                let client = Arc::new(client);
                let mut events = client.events();
                // What was told before is not known.
                guest.mirrors.missed_some();
                let listened = guest.listen(&client, &mut events, &changed).await;
                guest.connection.send_replace(None);
                guest.hear_rest(&mut events);
                match listened {
                    Ok(how) => ended = how,
                    Err(error) => {
                        if !matches!(error, QmpError::Ended { .. }) {
                            guest.mirrors.missed_some();
                        }
                        tracing::debug!(guest = %guest.instance, %error, "a guest is unresponsive");
                        // A guarded mirror's task may be using it to free a held write.
                        if !guest.mirrors.is_guarded(&guest) {
                            client.close().await;
                        }
                    }
                }
                // The connection ends a moment before the process.
                while process::find(&guest.files.pid).is_some() {
                    sleep(GONE_AGAIN).await;
                    // Asked again, but not without a pause: a QEMU that only greets would keep this daemon busy.
                    if ended != Ended::ShutDown {
                        break;
                    }
                }
            }
            Err(error) => {
                tracing::debug!(guest = %guest.instance, %error, "no control connection yet");
                sleep(CONNECT_AGAIN).await;
            }
        }
    }
    if ended == Ended::Crashed {
        guest.mirrors.crashed(&guest);
        guest.record_end(ended);
    }
    guest.set(State::Ended(ended), &changed);
}

fn changes_state(event: &Event) -> bool {
    matches!(
        event.name.as_str(),
        "STOP" | "RESUME" | "RESET" | "SHUTDOWN" | "SUSPEND" | "WAKEUP" | "GUEST_PANICKED"
    )
}
