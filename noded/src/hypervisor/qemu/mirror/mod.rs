//! Starts, monitors and stops the mirrors of guests' disks, and tracks the state of their replicas.
//!
//! One task per guest monitors its mirrors and the nodes that serve their replicas. A replica whose node is
//! unresponsive or whose disk hangs is first disconnected out of band, because everything else, including the guest,
//! would block on it.
//!
//! A mirror with a write guard (`guards`, `lease`) is disconnected only after the masters have permitted it.

mod bitmaps;
mod connection;
mod guards;
mod job;
mod lease;
mod liveness;
mod records;
mod resync;
mod sizes;
mod start;
mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use muster_core::{
    calls::{MirrorLink, MirrorStatus, Sync},
    recovery::{GuardReport, Permit},
};

use tokio::{
    sync::{MutexGuard, Notify},
    task::AbortHandle,
    time::{sleep, timeout},
};
use uuid::Uuid;

use self::{
    job::{Job, Names},
    records::{CopyRecord, Status},
    watch::{ObservedMirror, cut_if_silent},
};
pub(super) use self::{records::Records, watch::watch};
use super::{
    super::{HypervisorError, MirrorReport, MirrorTarget, Mirrors},
    Qemu,
    graph::{self, DiskNode},
    guest::Guest,
};
use crate::{
    cancel::Cancel,
    progress::ProgressFn,
    qmp::{Event, Qmp},
};

/// How long a look may take; longer, and QEMU waits for a peer.
const LOOK_LIMIT: Duration = Duration::from_secs(2);
/// How long somebody who asks for mirrors waits for an answer: longer than a silent peer may hold QEMU up.
const ASK_LIMIT: Duration = Duration::from_secs(8);
/// A guest that answers no more because it dies is known to be dead within this.
const DEATH_LIMIT: Duration = Duration::from_secs(2);
/// Between two looks of somebody who waits for copies.
const WAIT_PERIOD: Duration = Duration::from_millis(50);

fn refused(instance: Uuid, words: impl Into<String>) -> HypervisorError {
    HypervisorError::Mirror { instance, why: words.into() }
}

/// A guest's mirrors, watched together.
///
/// QEMU tells of a write that a copy has missed before the guest hears that this write is done. So what QEMU has told until it
/// died is enough to know which copies had all of them, if somebody listened all the time.
pub(super) struct GuestMirrors {
    records: Arc<Records>,
    /// One change at a time.
    turn: tokio::sync::Mutex<()>,
    /// How often something that QEMU told may have been missed, and how often that was when a look began that made up for it.
    missed: AtomicU64,
    made_up: AtomicU64,
    /// Copies that QEMU has told of, and of whose mirrors something is left.
    left: Mutex<BTreeSet<Uuid>>,
    /// Wakes the watch when `left` grows: a failed mirror forwards writes until it is removed.
    failed: Notify,
    leases: lease::Leases,
    rotations: Mutex<BTreeMap<Uuid, bitmaps::Rotation>>,
    resyncs: Mutex<BTreeMap<Uuid, AbortHandle>>,
}

impl GuestMirrors {
    pub(super) fn new(records: Arc<Records>) -> Self {
        let (turn, made_up, left, failed, leases, rotations, resyncs) = Default::default();
        GuestMirrors {
            records,
            turn,
            missed: AtomicU64::new(1),
            made_up,
            left,
            failed,
            leases,
            rotations,
            resyncs,
        }
    }

    /// QEMU may have told something that nobody heard.
    pub(super) fn missed_some(&self) {
        self.missed.fetch_add(1, Ordering::SeqCst);
    }

    /// Nothing that QEMU told was missed since the last look began.
    fn heard_all(&self) -> bool {
        self.made_up.load(Ordering::SeqCst) == self.missed.load(Ordering::SeqCst)
    }

    /// QEMU tells something: a mirror that could not write has missed it.
    pub(super) fn hear(&self, guest: &Guest, event: &Event) {
        if event.name != "BLOCK_JOB_ERROR" {
            return;
        }
        let job = event.data.get("device").and_then(serde_json::Value::as_str).unwrap_or_default();
        let going = self.records.going(guest.instance);
        for (copy, _) in going.into_iter().filter(|(copy, _)| Names::of(*copy).job == job) {
            tracing::warn!(guest = %guest.instance, %copy, "a replica missed a write");
            if let Err(error) = self.records.set(copy, Status::Broken) {
                tracing::error!(%copy, %error, "could not record that a replica is out of sync");
            }
            self.records.guards.update(copy, |held| held.has_failed = true);
        }
        // Also a mirror that an earlier daemon has recorded as broken, but not removed.
        let mut known = self.records.report(guest.instance, true).into_iter().map(|report| report.copy);
        if let Some(copy) = known.find(|copy| Names::of(*copy).job == job) {
            self.clear_later(copy);
        }
    }

    /// Has the watch remove a broken mirror.
    fn clear_later(&self, copy: Uuid) {
        if self.left.lock().unwrap_or_else(PoisonError::into_inner).insert(copy) {
            self.failed.notify_one();
        }
    }

    /// QEMU is gone, and nobody told it to go: copies that may have missed something have.
    pub(super) fn crashed(&self, guest: &Guest) {
        if self.heard_all() {
            return;
        }
        if let Err(error) = self.records.break_off(guest.instance, |_| true) {
            tracing::error!(guest = %guest.instance, %error, "could not record that replicas may be out of sync");
        }
    }

    /// Takes away what is left of mirrors that QEMU has told of.
    async fn clear_left(&self, guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
        let left = self.left.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if left.is_empty() {
            return Ok(());
        }
        let _turn = self.turn.lock().await;
        for copy in left {
            if let Some(known) = self.records.get(copy).filter(|known| known.status == Status::Broken) {
                let node = disk_node(guest, client, known.disk).await?;
                job::end(guest, client, &node, copy).await?;
            }
            self.left.lock().unwrap_or_else(PoisonError::into_inner).remove(&copy);
        }
        Ok(())
    }

    /// Takes the turn to end or restart mirrors, once none of them has a write guard.
    async fn turn_to_end(
        &self,
        guest: &Guest,
        copies: &[Uuid],
    ) -> Result<MutexGuard<'_, ()>, HypervisorError> {
        loop {
            self.records.guards.release(guest.instance, copies).await?;
            let turn = self.turn.lock().await;
            // Each mirror gets its guard once, in a look.
            if !self.records.guards.holds_any(copies) {
                return Ok(turn);
            }
        }
    }

    /// Whether nothing is mirrored.
    pub(super) fn is_idle(&self, guest: &Guest) -> bool {
        self.records.going(guest.instance).is_empty()
    }

    /// Looks what the mirrors do, and takes away those that have failed; gives those that go on.
    async fn look(&self, guest: &Guest, client: &Qmp) -> Result<Vec<ObservedMirror>, HypervisorError> {
        let _turn = self.turn.lock().await;
        let missed = self.missed.load(Ordering::SeqCst);
        let going = self.records.going(guest.instance);
        let names: Vec<Names> = going.iter().map(|(copy, _)| Names::of(*copy)).collect();
        let mut seen = Vec::new();
        if going.is_empty() {
            return Ok(seen);
        }
        let jobs = job::look(guest, client, &names.iter().collect::<Vec<_>>()).await?;
        for ((copy, known), job) in going.into_iter().zip(jobs) {
            let is_resync = known.status == Status::Resyncing;
            if is_resync && !self.is_resyncing(copy) {
                self.clear_later(copy);
                self.records.set(copy, Status::Broken)?;
                job::cut(client, copy).await;
                continue;
            }
            let (status, (done, total)) = match job {
                Job::Ready { done, total } if is_resync => (known.status, (done, total)),
                // One that was ready and only pauses is so still.
                Job::Copying { done, total } => (known.status, (done, total)),
                Job::Ready { done, total } => (Status::Ready, (done, total)),
                Job::Over(_) | Job::None => (Status::Broken, (0, 0)),
            };
            // Of some, more has been heard meanwhile.
            if !self.records.replace(copy, known.status, status)? {
                continue;
            }
            match job {
                Job::Copying { .. } => self.records.progress(copy, (done, total)),
                Job::Ready { .. } if !is_resync => {
                    bitmaps::rotate(guest, client, copy, (done, total)).await?
                }
                Job::Ready { .. } | Job::None => {}
                Job::Over(why) => {
                    let words = why.unwrap_or_default();
                    tracing::warn!(guest = %guest.instance, %copy, words, "a mirror failed");
                    // In case this look times out.
                    self.clear_later(copy);
                    let node = disk_node(guest, client, known.disk).await?;
                    job::end(guest, client, &node, copy).await?;
                }
            }
            if status != Status::Broken {
                seen.push(ObservedMirror { copy, known: CopyRecord { status, ..known }, done, total });
            }
        }
        self.made_up.store(missed, Ordering::SeqCst);
        Ok(seen)
    }

    /// Ends all mirrors that are ready, of a guest that does not compute; gives the copies that are complete, and which
    /// count as broken until somebody vouches for them.
    async fn end_all(
        &self,
        guest: &Guest,
        client: &Qmp,
        _turn: MutexGuard<'_, ()>,
    ) -> Result<Vec<Uuid>, HypervisorError> {
        let mut complete = Vec::new();
        for (copy, known) in self.records.going(guest.instance) {
            self.records.set(copy, Status::Broken)?;
            cut_if_silent(guest, client, copy, &known).await;
            let node = disk_node(guest, client, known.disk).await?;
            if job::end(guest, client, &node, copy).await? && known.status == Status::Ready {
                complete.push(copy);
            }
        }
        Ok(complete)
    }

    /// The guest has shut down and QEMU is about to quit: what was in sync until now is the same as its disk.
    pub(super) async fn end_in_order(&self, guest: &Guest, client: &Qmp) {
        let ended = async {
            // A mirror that broke within the last moment is not believed to be ready.
            self.look(guest, client).await?;
            // The guards stay: the guest completes no further write.
            for copy in self.end_all(guest, client, self.turn.lock().await).await? {
                self.records.set(copy, Status::Clean)?;
            }
            Ok::<(), HypervisorError>(())
        };
        if let Err(error) = ended.await {
            tracing::warn!(guest = %guest.instance, %error, "mirrors did not stop cleanly");
        }
    }
}

/// How a look at a guest's mirrors ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Looked {
    /// It is up, and has told what they do.
    Up,
    /// It is up and does not answer: what it told before is all that there is.
    Silent {
        heard_all: bool,
    },
    /// It has ended by itself.
    Ended,
    Unknown,
}

/// Finds the block node of a volume.
async fn disk_node(guest: &Guest, client: &Qmp, disk: Option<Uuid>) -> Result<DiskNode, HypervisorError> {
    let instance = guest.instance;
    let disk = disk.ok_or_else(|| refused(instance, "the disk of a replica is unknown"))?;
    let disks = graph::disks(guest, client).await?;
    let found = disks.into_iter().find(|own| own.is(disk));
    found.ok_or_else(|| refused(instance, format!("it is running without disk {disk}")))
}

impl Qemu {
    /// Ends the mirrors of a guest that stands still because it moves; as [`GuestMirrors::end_all`].
    pub(super) async fn end_mirrors_of(&self, guest: &Guest) -> Result<Vec<Uuid>, HypervisorError> {
        let client = Self::control(guest).await?;
        // QEMU resumes the guest by itself if the migration fails from here on.
        let copies: Vec<Uuid> =
            self.records.going(guest.instance).into_iter().map(|(copy, _)| copy).collect();
        guest.mirrors.end_all(guest, &client, guest.mirrors.turn_to_end(guest, &copies).await?).await
    }

    /// Ends the mirrors of one volume and forgets its replicas.
    pub(super) async fn remove_mirrors_of(&self, guest: &Guest, volume: Uuid) -> Result<(), HypervisorError> {
        let known = self.records.report(guest.instance, false).into_iter().map(|report| report.copy);
        let is_of_volume =
            |copy: &Uuid| self.records.get(*copy).is_some_and(|known| known.disk == Some(volume));
        let copies: Vec<Uuid> = known.filter(is_of_volume).collect();
        self.end_here(guest, &copies).await?;
        self.records.forget(|copy, _| copies.contains(copy))
    }

    /// Somebody vouches for copies: they are the same as their disks, and the guest is not up here.
    pub(super) fn trust_copies(
        &self,
        instance: Uuid,
        copies: &[Uuid],
        disks: &[Uuid],
    ) -> Result<(), HypervisorError> {
        for (place, copy) in copies.iter().enumerate() {
            let known = self.records.get(*copy).and_then(|known| known.disk);
            let disk = disks.get(place).copied().or(known);
            self.records.put(*copy, CopyRecord::new(instance, disk, Status::Clean))?;
        }
        Ok(())
    }

    /// Looks at a guest's mirrors now. One that dies or is held up at this moment is awaited: it is down, or goes on.
    fn look_now(&self, instance: Uuid) -> Looked {
        let Some(guest) = self.guest(instance) else { return Looked::Unknown };
        let look = async {
            loop {
                if guest.has_ended() {
                    return Looked::Ended;
                }
                let look = async { guest.mirrors.look(&guest, &*Self::control(&guest).await?).await };
                if matches!(timeout(LOOK_LIMIT, look).await, Ok(Ok(_))) {
                    return Looked::Up;
                }
                sleep(WAIT_PERIOD).await;
            }
        };
        let looked = self.runtime.block_on(async { timeout(ASK_LIMIT, look).await });
        let heard_all = guest.mirrors.heard_all();
        looked.unwrap_or(Looked::Silent { heard_all })
    }

    /// Copies that were to follow and do not: that is known of them, lest they are taken for the same because nothing is.
    fn mark_unfollowed(&self, instance: Uuid, target: &MirrorTarget) -> Result<(), HypervisorError> {
        let going = self.records.going(instance);
        let left_out = target.links.iter().filter(|link| going.iter().all(|(copy, _)| *copy != link.copy));
        for MirrorLink { disk, copy, .. } in left_out {
            self.records.put(*copy, CopyRecord::new(instance, Some(*disk), Status::Broken))?;
        }
        Ok(())
    }

    fn is_up(&self, instance: Uuid) -> bool {
        self.guest(instance).is_some_and(|guest| !guest.has_ended())
    }

    async fn end_here(&self, guest: &Guest, copies: &[Uuid]) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        let _turn = guest.mirrors.turn_to_end(guest, copies).await?;
        for copy in copies {
            // One that was vouched for, and not mirrored since, has nothing in the guest.
            let is_mirrored = |known: &CopyRecord| known.disk.is_some() && known.status != Status::Clean;
            let Some(known) = self.records.get(*copy).filter(is_mirrored) else { continue };
            self.records.set(*copy, Status::Broken)?;
            cut_if_silent(guest, &client, *copy, &known).await;
            let node = disk_node(guest, &client, known.disk).await?;
            job::end(guest, &client, &node, *copy).await?;
        }
        Ok(())
    }
}

impl Mirrors for Qemu {
    fn clean(
        &self,
        instance: Uuid,
        copies: &[Uuid],
    ) -> Result<BTreeMap<Uuid, MirrorStatus>, HypervisorError> {
        let same = match self.look_now(instance) {
            Looked::Up => Some(Status::Ready),
            Looked::Ended | Looked::Unknown => Some(Status::Clean),
            Looked::Silent { .. } => None,
        };
        let is_same = |copy: &Uuid| {
            let known = self.records.get(*copy).filter(|known| known.instance == instance);
            known.is_some_and(|known| Some(known.status) == same)
        };
        if let Some(copy) = copies.iter().find(|copy| !is_same(copy)) {
            return Err(refused(
                instance,
                format!("replica {copy} is not known to be identical to its disk"),
            ));
        }
        Ok(copies.iter().map(|copy| (*copy, MirrorStatus::Ready)).collect())
    }

    fn trust(&self, instance: Uuid, copies: &[Uuid], disks: &[Uuid]) -> Result<(), HypervisorError> {
        if self.is_up(instance) {
            return Err(refused(instance, "it is running, so its replicas cannot be marked in sync"));
        }
        self.trust_copies(instance, copies, disks)
    }

    fn mirror(
        &self,
        instance: Uuid,
        target: &MirrorTarget,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        if target.sync == Sync::Unproven {
            self.mark_unfollowed(instance, target)?;
            return Err(refused(instance, "its replicas have not been marked in sync"));
        }
        let guest = self.guest(instance).filter(|guest| !guest.has_ended());
        let guest = guest.ok_or(HypervisorError::NotRunning(instance))?;
        self.runtime.block_on(async {
            let mirrored = tokio::select! {
                mirrored = self.mirror_here(&guest, target, tell) => mirrored,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            };
            if mirrored.is_err() {
                let copies: Vec<Uuid> = target.links.iter().map(|link| link.copy).collect();
                if !guest.has_ended()
                    && let Err(error) = self.end_here(&guest, &copies).await
                {
                    tracing::warn!(guest = %instance, %error, "cannot remove failed mirrors");
                }
                // A mirror that got no permit is still in place.
                let is_guarded = |copy: &Uuid| !guest.has_ended() && self.records.guards.get(*copy).is_some();
                self.records.break_off(instance, |copy| copies.contains(copy) && !is_guarded(copy))?;
                self.mark_unfollowed(instance, target)?;
            }
            mirrored
        })
    }

    fn end_mirrors(&self, instance: Uuid, copies: &[Uuid]) -> Result<(), HypervisorError> {
        if let Some(guest) = self.guest(instance).filter(|guest| !guest.has_ended()) {
            self.runtime.block_on(async {
                let ended = self.end_here(&guest, copies).await;
                // One that died meanwhile has no mirrors either.
                if ended.is_err() && timeout(DEATH_LIMIT, guest.ended()).await.is_err() {
                    return ended;
                }
                Ok(())
            })?;
        }
        self.runtime.block_on(self.records.guards.release(instance, copies))?;
        self.records.forget(|copy, _| copies.contains(copy))
    }

    fn mirrors_of(&self, instance: Uuid, copies: &[Uuid]) -> BTreeMap<Uuid, MirrorStatus> {
        let broken = Some(MirrorStatus::Broken);
        let (told, otherwise) = match self.look_now(instance) {
            Looked::Up | Looked::Silent { heard_all: true } => (self.records.report(instance, true), broken),
            Looked::Silent { heard_all: false } => (Vec::new(), broken),
            Looked::Ended => (self.records.report(instance, false), broken),
            Looked::Unknown => (self.records.report(instance, false), None),
        };
        let status = |copy: &Uuid| {
            let found = told.iter().find(|report| report.copy == *copy);
            found.map(|report| report.status).or(otherwise).map(|status| (*copy, status))
        };
        copies.iter().filter_map(status).collect()
    }

    fn report(&self, instance: Uuid) -> Vec<MirrorReport> {
        let guest = self.guest(instance);
        guest.map(|guest| self.records.report(instance, !guest.has_ended())).unwrap_or_default()
    }

    fn mark_copies_stale(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let is_up = self.is_up(instance);
        let is_mirrored = |known: CopyRecord| is_up && known.status == Status::Ready && known.guard.is_some();
        let mut unmirrored = self.records.guards.of(instance);
        unmirrored.retain(|copy| !self.records.get(*copy).is_some_and(is_mirrored));
        self.runtime.block_on(self.records.guards.release(instance, &unmirrored))?;
        let follows_not = |status: Status| match status {
            Status::Clean => true,
            Status::Syncing | Status::Resyncing | Status::Ready => !is_up,
            Status::Broken => false,
        };
        self.records.miss_writes(|known| known.instance == instance && follows_not(known.status))
    }

    fn guards(&self) -> Vec<GuardReport> {
        self.records.guards.report()
    }

    fn grant(&self, permits: &[Permit]) {
        self.apply_permits(permits);
    }

    fn is_frozen(&self, instance: Uuid) -> bool {
        self.guest(instance).is_some_and(|guest| !guest.has_ended() && guest.mirrors.is_frozen())
    }

    fn forget_guards_of(&self, disk: Uuid) {
        self.records.drop_guards(|instance, of| of == Some(disk) && !self.is_up(instance));
    }

    fn forget_copies_of(&self, disks: &[Uuid]) -> Result<(), HypervisorError> {
        let is_of = |known: &CopyRecord| known.disk.is_some_and(|disk| disks.contains(&disk));
        self.records.forget(|_, known| is_of(known) && !self.is_up(known.instance))
    }
}
