//! The acknowledged writes of each instance, the promises about them, and the ways to break those on purpose.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::world::World;

/// A property of every run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// The disks from which the instance runs, or will start, have every acknowledged write.
    NoLostWrite,
    /// No write of a guest is acknowledged once a later one of its instance has run.
    OneWriter,
    /// Two guests of an instance do not run at once, unless the old one's daemon could not freeze it.
    OneRunner,
    /// The schedule ends as the manual says.
    Outcome,
}

/// A broken promise, with the events that led to it.
#[derive(Debug)]
pub struct Failure {
    pub promise: Promise,
    pub text: String,
}

/// A rule of the protocol that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weakening {
    PrimaryCutsWithoutPermit,
    SecondaryKeepsServing,
    SecondaryIgnoresDiskErrors,
    CommitDoesNotCheckAgain,
    PermitAfterRecovery,
    PermitNamesNoRun,
    ReadyAfterPermit,
    StartBeforeCommit,
    NoFreeze,
    DeposedMasterCommits,
    FenceFailureIgnored,
    RestoreKeepsProofs,
}

/// Each weakening, with a schedule that exposes it and the promise that it breaks there.
pub const WEAKENINGS: [(Weakening, usize, Promise); 12] = [
    (Weakening::PrimaryCutsWithoutPermit, 6, Promise::NoLostWrite),
    (Weakening::SecondaryKeepsServing, 7, Promise::OneWriter),
    (Weakening::SecondaryIgnoresDiskErrors, 10, Promise::NoLostWrite),
    (Weakening::CommitDoesNotCheckAgain, 7, Promise::NoLostWrite),
    (Weakening::PermitAfterRecovery, 7, Promise::OneWriter),
    (Weakening::PermitNamesNoRun, 6, Promise::NoLostWrite),
    (Weakening::ReadyAfterPermit, 9, Promise::NoLostWrite),
    (Weakening::StartBeforeCommit, 7, Promise::NoLostWrite),
    (Weakening::NoFreeze, 6, Promise::OneRunner),
    (Weakening::DeposedMasterCommits, 12, Promise::OneWriter),
    (Weakening::FenceFailureIgnored, 14, Promise::OneRunner),
    (Weakening::RestoreKeepsProofs, 17, Promise::NoLostWrite),
];

/// The numbered writes.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// By disk, the number of acknowledged writes.
    pub(super) acknowledged: BTreeMap<Uuid, u64>,
    /// By volume, how many of them it has without a gap.
    pub(super) stored: BTreeMap<Uuid, u64>,
    /// By instance, the highest generation that has run.
    pub(super) newest: BTreeMap<Uuid, u64>,
    /// Whether an older one has completed a write since.
    has_second_writer: bool,
}

impl Ledger {
    /// Acknowledges a write to a disk that has reached these volumes.
    pub(super) fn write(&mut self, instance: Uuid, generation: u64, disk: Uuid, volumes: &[Uuid]) {
        self.has_second_writer |= self.newest[&instance] > generation;
        let count = self.acknowledged.entry(disk).or_default();
        for volume in volumes {
            let stored = self.stored.entry(*volume).or_default();
            *stored += u64::from(*stored == *count);
        }
        *count += 1;
    }

    fn is_complete(&self, (disk, volume): (Uuid, Uuid)) -> bool {
        self.acknowledged.get(&disk).unwrap_or(&0) == self.stored.get(&volume).unwrap_or(&0)
    }
}

impl World {
    /// Returns the promise that is broken now, if any.
    pub(super) fn broken_promise(&self) -> Option<Promise> {
        if self.ledger.has_second_writer {
            return Some(Promise::OneWriter);
        }
        for instance in self.cluster().instances.values() {
            let guests =
                || self.hosts.iter().filter_map(|host| Some((host, host.guests.get(&instance.uuid)?)));
            // A migration resumes the guest before it commits the replicas as the disks.
            let has_moved = self.ledger.newest.get(&instance.uuid) > Some(&instance.generation);
            let mut disks = instance.disks.iter().map(|disk| {
                (
                    disk.id,
                    disk.mirrors.first().filter(|_| has_moved).map_or(&disk.volume, |it| &it.volume).name,
                )
            });
            if !disks.all(|disk| self.ledger.is_complete(disk)) {
                return Some(Promise::NoLostWrite);
            }
            // Another weakening is to be caught by the writes that it allows.
            let is_checked =
                matches!(self.weakening, None | Some(Weakening::NoFreeze | Weakening::FenceFailureIgnored));
            if is_checked
                && guests().filter(|(host, guest)| guest.runs() && host.could_freeze(self.now)).count() > 1
            {
                return Some(Promise::OneRunner);
            }
        }
        None
    }
}
