//! The node's calls about mirrors and replicas, for guests that are up or down.

use std::{collections::BTreeMap, time::Duration};

use muster_core::{
    calls::{MigrationOffer, MirrorLink, MirrorStatus, Sync},
    recovery::{GuardReport, Permit},
};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{LOOK_LIMIT, Mirroring, WAIT_PERIOD, end_here};
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError, MirrorReport, MirrorTarget, Mirrors,
        qemu::state::replicas::{CopyRecord, Status, refused},
    },
    progress::ProgressFn,
};

/// How long somebody who asks for mirrors waits for an answer: longer than a silent peer may hold QEMU up.
const ASK_LIMIT: Duration = Duration::from_secs(8);
/// A guest that answers no more because it dies is known to be dead within this.
const DEATH_LIMIT: Duration = Duration::from_secs(2);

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

impl Mirroring {
    /// Looks at a guest's mirrors now. One that dies or is held up at this moment is awaited: it is down, or goes on.
    fn look_now(&self, instance: Uuid) -> Looked {
        let Some(guest) = self.guests.get(instance) else { return Looked::Unknown };
        let look = async {
            loop {
                if guest.has_ended() {
                    return Looked::Ended;
                }
                let look = async { guest.mirrors.look(&guest, &*guest.control().await?).await };
                if matches!(timeout(LOOK_LIMIT, look).await, Ok(Ok(_))) {
                    return Looked::Up;
                }
                sleep(WAIT_PERIOD).await;
            }
        };
        let looked = self.guests.runtime.block_on(async { timeout(ASK_LIMIT, look).await });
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
        self.guests.get(instance).is_some_and(|guest| !guest.has_ended())
    }
}

impl Mirrors for Mirroring {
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
        self.records.trust(instance, copies, disks)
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
        let guest = self.guests.require_up(instance)?;
        self.guests.runtime.block_on(async {
            let mirrored = tokio::select! {
                mirrored = self.mirror_here(&guest, target, tell) => mirrored,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            };
            if mirrored.is_err() {
                let copies: Vec<Uuid> = target.links.iter().map(|link| link.copy).collect();
                if !guest.has_ended()
                    && let Err(error) = end_here(&guest, &copies).await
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

    fn await_sync(
        &self,
        instance: Uuid,
        (peer, copies): (&str, &[Uuid]),
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        self.guests.runtime.block_on(async {
            let client = guest.control().await?;
            tokio::select! {
                synced = self.wait_for_copies(&guest, &client, (peer, copies), tell) => synced,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })
    }

    fn connect_early(
        &self,
        instance: Uuid,
        peer: &str,
        offer: &MigrationOffer,
    ) -> Result<(), HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        self.guests.runtime.block_on(self.connect_to_standby(&guest, peer, offer))
    }

    fn end_mirrors(&self, instance: Uuid, copies: &[Uuid]) -> Result<(), HypervisorError> {
        if let Some(guest) = self.guests.get_up(instance) {
            self.guests.runtime.block_on(async {
                let ended = end_here(&guest, copies).await;
                // One that died meanwhile has no mirrors either.
                if ended.is_err() && timeout(DEATH_LIMIT, guest.ended()).await.is_err() {
                    return ended;
                }
                Ok(())
            })?;
        }
        self.guests.runtime.block_on(self.records.guards.release(instance, copies))?;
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
        let guest = self.guests.get(instance);
        guest.map(|guest| self.records.report(instance, !guest.has_ended())).unwrap_or_default()
    }

    fn mark_copies_stale(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let is_up = self.is_up(instance);
        let is_mirrored = |known: CopyRecord| is_up && known.status == Status::Ready && known.guard.is_some();
        let mut unmirrored = self.records.guards.of(instance);
        unmirrored.retain(|copy| !self.records.get(*copy).is_some_and(is_mirrored));
        self.guests.runtime.block_on(self.records.guards.release(instance, &unmirrored))?;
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
        self.apply_permits(permits, "the masters have marked a replica stale");
    }

    fn release(&self, instance: Uuid) -> Result<bool, HypervisorError> {
        let Some(guest) = self.guests.get_up(instance) else { return Ok(false) };
        self.guests.runtime.block_on(self.release_locally(&guest))
    }

    fn is_frozen(&self, instance: Uuid) -> bool {
        self.guests.get(instance).is_some_and(|guest| !guest.has_ended() && guest.mirrors.is_frozen())
    }

    fn forget_guards_of(&self, disk: Uuid) {
        self.records.drop_guards(|instance, of| of == Some(disk) && !self.is_up(instance));
    }

    fn forget_bitmaps_of(&self, disks: &[Uuid]) -> Result<(), HypervisorError> {
        disks.iter().try_for_each(|disk| self.saved.discard(*disk))
    }

    fn forget_copies_of(&self, disks: &[Uuid]) -> Result<(), HypervisorError> {
        self.forget_bitmaps_of(disks)?;
        let is_of = |known: &CopyRecord| known.disk.is_some_and(|disk| disks.contains(&disk));
        self.records.forget(|_, known| is_of(known) && !self.is_up(known.instance))
    }
}
