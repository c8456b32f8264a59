//! The trait that every hypervisor implements, and [`Hypervisors`], which dispatches to them.
//!
//! To add a hypervisor, add a file or directory here that implements [`Hypervisor`], and a variant of
//! [`HypervisorKind`] in `core`. The compiler then points to the matches to extend: its guests' capabilities
//! ([`HypervisorKind::migrates_live`] and its neighbours) and its field in [`Hypervisors`]. Update by hand
//! [`HypervisorKind::ALL`], the message for a host that lacks its programs (`NodeFacts::lacks`), and the help of
//! `gnt-cluster init --hypervisor`.

mod access;
mod all;
mod captures;
mod disk_moves;
mod error;
mod fake;
mod hotplug_rules;
mod qemu;
mod stats;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use muster_core::{
    calls::{HotplugChange, MigrationLimits, MigrationOffer, MirrorLink, MirrorStatus, Sync as MirrorSync},
    recovery::{Guard, GuardReport, Permit},
    spec::{DiskSpec, GuestSpec},
};
use uuid::Uuid;

use crate::{cancel::Cancel, disk_data::pattern::Block, progress::ProgressFn};

pub use access::{
    AgentError, Consoles, GuestAddress, GuestAgents, GuestInterface, GuestLog, Logs, Screens, Trimmed,
};
pub use all::{HypervisorPaths, Hypervisors};
pub use captures::{CAPTURE_GRANULARITY, CaptureRequest, Captured, CapturedDisk, Captures};
pub use disk_moves::{DiskMoves, MoveEnd};
pub use error::{HypervisorError, IoError};
pub use hotplug_rules::HotplugError;
pub use muster_core::hypervisor::HypervisorKind;
pub(crate) use qemu::{accel, configure_replica_timeout, kvm_groups, missing_cas_in, watch_host_cpu};
pub use qemu::{
    decode_tpm_state, enrolment_writes, missing_cas, parse_agent_interfaces, parse_agent_trim,
    secure_boot_writes, thaw_guard_main, tpm_relay_main,
};
pub use stats::{DiskStats, GuestStats, NicStats};

/// A request to start or receive a guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartRequest {
    pub guest: GuestSpec,
    /// The kernel of its OS definition, if that has one. `kernel_path` and `boot_order=network` take precedence.
    pub boot: Option<Boot>,
    /// Leaves the guest paused until it is resumed.
    pub paused: bool,
}

/// A kernel on the host to boot from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Boot {
    pub kernel: PathBuf,
    /// Its initial file system.
    pub initrd: Option<PathBuf>,
    pub append: String,
}

/// The run state of a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunState {
    Running,
    /// It is stopped in the middle.
    Paused,
    /// Its own system shut it down.
    ShutDown,
    /// It is gone, and nobody knows why.
    Crashed,
    /// This node shut it down, because the host was going down.
    HostShutdown,
    /// It is down.
    Stopped,
}

/// A hypervisor's report of one guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestReport {
    pub instance: Uuid,
    pub state: RunState,
    /// As in `spec`, which a fake guest of a release before 0.2.0 lacks; 0 if its record is lost.
    pub memory_mib: u64,
    pub vcpus: u32,
    /// The generation with which it was started; 0 if its record is lost.
    pub generation: u64,
    /// The specification with which it runs, or ran; `None` if its record is lost.
    pub spec: Option<Arc<GuestSpec>>,
    /// `ADDRESS:PORT` of its VNC port, while it is up and has one.
    pub vnc_address: Option<String>,
    /// Set while it is paused by an I/O error, including during a retry that fails.
    pub io_error: Option<IoError>,
    /// Set while it is up, from the first sample on.
    pub stats: Option<GuestStats>,
    /// The I/O mode of its disks, in words.
    pub disk_io: Option<String>,
    /// The reason why it has crashed, if that is known.
    pub crash_cause: Option<String>,
}

impl GuestReport {
    /// Whether the guest has its memory and its disks.
    pub fn is_up(&self) -> bool {
        match self.state {
            RunState::Running | RunState::Paused => true,
            RunState::ShutDown | RunState::Crashed | RunState::HostShutdown | RunState::Stopped => false,
        }
    }
}

/// The way in which a guest that was stopped has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuestEnd {
    /// There was none, or it did not execute on this node, like the leftover of a migration.
    Absent,
    /// Its own system shut it down, during the stop or before.
    ShutDown,
    Forced,
    /// It had crashed before the stop.
    Crashed,
}

/// The result of [`Hypervisor::stop`].
#[derive(Debug)]
pub struct Stopped {
    pub end: GuestEnd,
    /// The log of a guest that failed to receive a migration, and the loss of unwritten data if an I/O error had paused it.
    pub warnings: Vec<String>,
}

/// A backend that starts and stops guests. Calls block; several may come at once, but never two for one guest. One that
/// waits for a guest gives up as soon as it is cancelled, and leaves the guest in whatever state it is.
pub trait Hypervisor: Send + Sync {
    /// Which one it is.
    fn kind(&self) -> HypervisorKind;

    /// Whether it has started this guest, and not stopped it since.
    fn knows(&self, instance: Uuid) -> bool;

    /// Starts a guest; one that runs is left alone (a repeated call is fine). Its disks exist. Unless the request is for a
    /// paused guest, the caller has marked the replicas without a mirror as stale, and a guest that is paused is resumed as
    /// by [`Hypervisor::resume`].
    ///
    /// On failure the guest is down, or paused as before; when it was cancelled it may be in any state.
    fn start(&self, request: &StartRequest, cancel: &Cancel) -> Result<(), HypervisorError>;

    /// Checks that a guest that is up could be started again with this request, once it has stopped. Changes nothing, and
    /// may come during another call for the guest. One that is down or unknown passes.
    fn check_restart(&self, request: &StartRequest) -> Result<(), HypervisorError>;

    /// Resumes a paused guest; one that runs is left alone. One whose state is still arriving is awaited for a while, and
    /// one that is being sent to another host is refused. Requests that had failed are retried and awaited: if they fail
    /// again, so does this, with [`HypervisorError::PausedByIoError`]. On failure the guest stays paused.
    fn resume(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError>;

    /// Kills and forgets a guest that is of the past: nothing that it does counts any more. One that is unknown is fine.
    /// On failure it may be in any state.
    fn kill(&self, instance: Uuid) -> Result<(), HypervisorError>;

    /// Stops a guest within the limit, by force where it does not follow; one that is down or unknown is fine.
    /// On failure it may be in either state; the call may be repeated.
    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<Stopped, HypervisorError>;

    /// Requests a shutdown, and waits until the guest is down; one that is down or unknown is fine. It never uses force, and
    /// leaves it to [`Hypervisor::stop`] to forget the guest.
    fn shut_down(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError>;

    /// Shuts a guest down as [`Hypervisor::stop`] does, because the host is going down, and reports it as
    /// [`RunState::HostShutdown`] until it is started or stopped. One that is down is left as it is.
    ///
    /// Returns whether it shut down within the limit.
    fn stop_for_host(&self, instance: Uuid, limit: Duration) -> Result<bool, HypervisorError>;

    /// Changes the devices of a guest, and its specification. Does nothing if the guest is down or unknown. The call may be
    /// repeated.
    fn hotplug(&self, instance: Uuid, change: &HotplugChange, cancel: &Cancel)
    -> Result<(), HypervisorError>;

    /// Opens a disk's volume in a running guest without giving it a device, and adds it to the guest's specification with
    /// no slot. Does nothing if the guest is down or unknown, or has the volume open. The call may be repeated.
    fn open_disk(&self, instance: Uuid, disk: &DiskSpec) -> Result<(), HypervisorError>;

    /// Stops the mirrors of a volume, closes it and removes it from the guest's specification. Does nothing if the guest is
    /// down or unknown, or does not have it open. Fails with [`HypervisorError::DiskInUse`], without a change, if the guest
    /// has a device for it. The call may be repeated.
    fn close_disk(&self, instance: Uuid, volume: Uuid) -> Result<(), HypervisorError>;

    /// Makes a guest that is up start anew within its machine: after a clean shutdown where there is time for one, by
    /// force at the limit. A repeated call makes it start anew once more. A guest that stays paused by an I/O error
    /// is not reset. After any other failure it may be in any state.
    ///
    /// Returns whether it shut down within the limit.
    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<bool, HypervisorError>;

    /// All guests known here, by uuid. Called often; must not wait for a guest.
    fn states(&self) -> Result<Vec<GuestReport>, HypervisorError>;

    /// The serial consoles of its guests, where they have some.
    fn consoles(&self) -> Option<&dyn Consoles>;

    /// Returns access to its guests' screens, if they have any.
    fn screens(&self) -> Option<&dyn Screens>;

    /// Returns access to its guests' logs, if it keeps any.
    fn logs(&self) -> Option<&dyn Logs>;

    /// Returns access to its guests' agents, if they can have any.
    fn agents(&self) -> Option<&dyn GuestAgents>;

    /// Moves its guests while they run.
    ///
    /// # Errors
    /// When it can't.
    fn moves(&self) -> Result<&dyn LiveMigration, HypervisorError>;

    fn disk_moves(&self) -> &dyn DiskMoves;

    /// Writes blocks to a disk as its running guest would, and flushes them. Returns how long that took.
    fn write_blocks(&self, instance: Uuid, disk: Uuid, blocks: &[Block])
    -> Result<Duration, HypervisorError>;

    /// Returns `None` if its guests never write to their disks.
    fn captures(&self) -> Option<&dyn Captures>;

    /// How copies follow its guests' disks, where they do.
    fn mirrors(&self) -> Option<&dyn Mirrors>;
}

/// The target of a migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// The node's name, as its certificate says it.
    pub peer: String,
    pub address: IpAddr,
    /// Where it awaits the guest.
    pub port: u16,
    /// It sees the same disks; else each must have a mirror there that is in sync.
    pub sees_disks: bool,
    /// The volumes that it sees, if it does not see all.
    pub shared: Vec<Uuid>,
    /// Whether it awaits the guest on several connections.
    pub multifd: bool,
}

/// The source of a migration, and the terms on which its guest is received.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    /// The only node that may send it.
    pub peer: &'a str,
    pub offer: &'a MigrationOffer,
    /// The receiving node's address.
    pub listen: IpAddr,
    pub ignore_cpu_mismatch: bool,
}

/// A guest that awaits its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receiver {
    pub port: u16,
    pub multifd: bool,
    pub warnings: Vec<String>,
}

/// The capability to migrate running guests between hosts. Calls block, as those of
/// [`Hypervisor`]; never two at once for one guest.
///
/// ```text
/// source       runs --send--> runs, is copied --> stopped, mirrors ended --finish--> gone
///                ^                  |  cancel           |  cancel
///                +------------------+-------------------+
/// destination  (none) --receive--> awaits -------------------------> paused --resume--> runs
/// ```
pub trait LiveMigration {
    /// Describes a running guest for the target, without the servers on standby.
    fn offer(
        &self,
        instance: Uuid,
        bandwidth_mib_s: u32,
        cancel: &Cancel,
    ) -> Result<MigrationOffer, HypervisorError>;

    /// Makes a guest that awaits the state of another, which only the host of that name may send; gives its port. Its disks
    /// are left alone until the state has come, and may be served meanwhile. A repeated call gives the port again; one that
    /// awaits another peer, or whose sender has failed, is made anew. On failure there is none.
    ///
    /// A guest that would lose CPU features is refused, unless `ignore_cpu_mismatch` is set.
    fn receive(
        &self,
        request: &StartRequest,
        from: &Source<'_>,
        cancel: &Cancel,
    ) -> Result<Receiver, HypervisorError>;

    /// Returns the time at which a guest that has not been resumed yet has arrived, in milliseconds since 1970.
    fn arrived_at_ms(&self, instance: Uuid) -> Option<u64>;

    /// Sends a guest's state, all but the last; then the guest is stopped and its mirrors have ended. A repeated call goes
    /// on. On failure the guest runs on, with its mirrors where they had not ended.
    ///
    /// A guest that is paused for an unknown reason is refused, because the destination would resume it.
    fn send(
        &self,
        instance: Uuid,
        to: &Destination,
        limits: MigrationLimits,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError>;

    /// Sends the last of a guest's state and forgets the guest; one that is forgotten is fine (a repeated call). Its copies
    /// are the same as its disks from then on. On failure it runs on here, or it is not known where it runs.
    ///
    /// Returns the milliseconds for which it was paused here, if that is known.
    fn finish(&self, instance: Uuid, cancel: &Cancel) -> Result<Option<u64>, HypervisorError>;

    /// Makes a guest that is being sent go on here; one that is not, or is down, is fine.
    fn cancel(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError>;

    /// Migrates a guest from another manager's QEMU on this host, whose QMP socket is `monitor`. Both processes are then paused.
    /// A repeated call starts over. On failure the guest runs on in its old process. Returns warnings.
    fn take_over(
        &self,
        request: &StartRequest,
        monitor: &Path,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<Vec<String>, HypervisorError>;

    /// Undoes that, if it was begun. Refuses a guest that has been resumed here.
    fn abort_takeover(&self, instance: Uuid, monitor: &Path) -> Result<(), HypervisorError>;
}

/// The replicas to which a guest's disks are to be mirrored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorTarget {
    /// The name of the node that serves them.
    pub peer: String,
    pub address: IpAddr,
    /// Which copy follows which disk, and its port.
    pub links: Vec<MirrorLink>,
    pub sync: MirrorSync,
    /// Whether the call ends when all copies hold everything.
    pub wait: bool,
    /// The write guard that each mirror gets once it is ready.
    pub guard: Option<Guard>,
    /// The limit of the initial copy in MiB/s; 0 for none.
    pub bandwidth: u32,
}

/// The mirror status of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorReport {
    pub copy: Uuid,
    pub status: MirrorStatus,
    /// While it is syncing.
    pub done_bytes: u64,
    /// While it is syncing.
    pub total_bytes: u64,
}

/// The capability to mirror guests' disks to replicas on other nodes, and to track which replicas are in sync.
pub trait Mirrors {
    /// The copies as ready, if all are known to be the same as their disks: of a guest that is down, those whose mirrors
    /// were in sync when it ended in good order, or that somebody vouched for; of one that is up, those in sync.
    fn clean(&self, instance: Uuid, copies: &[Uuid])
    -> Result<BTreeMap<Uuid, MirrorStatus>, HypervisorError>;

    /// Somebody vouches for copies of a guest that is down: they are the same as its disks, which are in the order of the
    /// copies, where they are named.
    fn trust(&self, instance: Uuid, copies: &[Uuid], disks: &[Uuid]) -> Result<(), HypervisorError>;

    /// Makes copies follow; one that does already is left alone (a repeated call). On failure none of these does.
    fn mirror(
        &self,
        instance: Uuid,
        target: &MirrorTarget,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError>;

    /// Connects a guest that awaits its state to the servers on standby, so that [`Mirrors::mirror`] need not.
    fn connect_early(
        &self,
        instance: Uuid,
        peer: &str,
        offer: &MigrationOffer,
    ) -> Result<(), HypervisorError>;

    /// Waits until the running mirrors to some replicas on a peer are in sync.
    fn await_sync(
        &self,
        instance: Uuid,
        replicas: (&str, &[Uuid]),
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError>;

    /// Removes the saved dirty bitmaps of disks that something other than their guest is about to write to.
    fn forget_bitmaps_of(&self, disks: &[Uuid]) -> Result<(), HypervisorError>;

    /// Ends mirrors and forgets the copies; where there are none it is fine.
    fn end_mirrors(&self, instance: Uuid, copies: &[Uuid]) -> Result<(), HypervisorError>;

    /// What mirrors do, or did when their guest ended: a copy whose mirror was ready then has every write that the guest was
    /// told is safe. One that is not there is broken; where the guest is not known, what is not known of a copy is left out.
    /// A guest that does not answer is awaited for longer than a silent peer may hold it up.
    fn mirrors_of(&self, instance: Uuid, copies: &[Uuid]) -> BTreeMap<Uuid, MirrorStatus>;

    /// All mirrors of a guest that is up or has ended by itself, for reports; as [`Mirrors::mirrors_of`].
    fn report(&self, instance: Uuid) -> Vec<MirrorReport>;

    /// A guest's disks are written to while no mirror follows: those of its copies that follow none miss these writes.
    /// Waits for a degrade permit for each of them that has a write guard; on failure nothing may be written.
    fn mark_copies_stale(&self, instance: Uuid) -> Result<(), HypervisorError>;

    /// What these disks hold is replaced, by another node whose copies they are now or by an image, or they are gone: nothing
    /// is known of their own copies any more. Those of guests that are up are left alone.
    fn forget_copies_of(&self, disks: &[Uuid]) -> Result<(), HypervisorError>;

    /// Lists the write guards that this node holds. Does not wait.
    fn guards(&self) -> Vec<GuardReport>;

    /// Applies degrade permits. One that is repeated, or is for another run, does nothing.
    fn grant(&self, permits: &[Permit]);

    /// Lets a guest that waits for a permit continue without any of its replicas. Returns whether it was waiting.
    fn release(&self, instance: Uuid) -> Result<bool, HypervisorError>;

    /// Whether a guest is frozen for lack of a permit.
    fn is_frozen(&self, instance: Uuid) -> bool;

    /// Drops the write guards of a disk that has been removed.
    fn forget_guards_of(&self, disk: Uuid);
}
