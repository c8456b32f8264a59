//! The recorded state of replicas, stored in one file each so that it survives a restart of the daemon.
//!
//! When a guest is down, a `clean` replica is identical to its disk. A replica whose mirror was `ready` when its guest
//! crashed may differ from the disk by writes that were not acknowledged to the guest, and contains all others.

use std::{
    collections::BTreeMap,
    fs, io,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use muster_core::{
    calls::MirrorStatus,
    recovery::{Guard, Permit},
};
use muster_host::remove_file_durably;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::guards::Guards;
use crate::{
    hypervisor::{
        HypervisorError, MirrorReport,
        qemu::state::{
            files::file_error,
            record::{read_record, write_record},
        },
    },
    storage::{file_uuid, names},
};

/// The recorded status of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Status {
    /// Its mirror is copying.
    Syncing,
    /// Its mirror forwards new writes, while the blocks that it has missed are sent separately.
    Resyncing,
    /// Its mirror writes each write there, too; or did when the guest crashed.
    Ready,
    /// It misses writes.
    Broken,
    /// It is the same as its disk, and the guest is down.
    Clean,
}

/// The record of a replica of one of this node's disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyRecord {
    pub(crate) instance: Uuid,
    /// The disk's file; not known of a copy that was made while the guest was down.
    pub(crate) disk: Option<Uuid>,
    /// Where it is served: address and port.
    pub(crate) at: Option<(IpAddr, u16)>,
    pub(crate) status: Status,
    /// The write guard that its mirror has, or gets once it is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) guard: Option<Guard>,
    /// Bytes copied, and all that are to be.
    #[serde(skip)]
    pub(crate) progress: (u64, u64),
    /// The first known reason why its mirror has failed.
    #[serde(skip)]
    pub(crate) failure: Option<String>,
}

impl CopyRecord {
    /// Describes a replica without a mirror.
    pub(crate) fn new(instance: Uuid, disk: Option<Uuid>, status: Status) -> Self {
        CopyRecord { instance, disk, at: None, status, guard: None, progress: (0, 0), failure: None }
    }

    /// Whether it has a mirror.
    pub(crate) fn is_going(&self) -> bool {
        matches!(self.status, Status::Syncing | Status::Resyncing | Status::Ready)
    }
}

/// The records of all replicas of this node's disks.
pub(crate) struct Records {
    folder: PathBuf,
    copies: Mutex<BTreeMap<Uuid, CopyRecord>>,
    pub(crate) guards: Guards,
    /// Held by whoever changes something, from what it goes by until that is written.
    changing: Mutex<()>,
    pub(crate) changed: Arc<dyn Fn() + Send + Sync>,
}

impl Records {
    /// Reads all files; a copy whose record is damaged counts as stale.
    pub(crate) fn open(
        folder: PathBuf,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Self, HypervisorError> {
        fs::create_dir_all(&folder).map_err(|source| file_error("create", &folder, source))?;
        let mut copies = BTreeMap::new();
        for name in names(&folder).map_err(|source| file_error("list", &folder, source))? {
            let copy = name.strip_suffix(".json").and_then(file_uuid);
            match copy.map(|copy| (copy, read_record::<CopyRecord>(&folder.join(&name)))) {
                Some((copy, Ok(Some(known)))) => drop(copies.insert(copy, known)),
                Some((copy, Err(error))) if error.is_damage() => {
                    tracing::warn!(%copy, error = muster_host::error_chain(&error), "treating the replica as stale");
                }
                Some((_, Err(error))) => return Err(error.into()),
                Some((_, Ok(None))) | None => {}
            }
        }
        let guards = Guards::open(folder.clone(), Arc::clone(&changed))?;
        Ok(Records { folder, guards, copies: Mutex::new(copies), changing: Mutex::default(), changed })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Uuid, CopyRecord>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is known of a copy.
    pub(crate) fn get(&self, copy: Uuid) -> Option<CopyRecord> {
        self.lock().get(&copy).cloned()
    }

    /// The copies of an instance whose mirrors go on.
    pub(crate) fn going(&self, instance: Uuid) -> Vec<(Uuid, CopyRecord)> {
        let copies = self.lock();
        let going = copies.iter().filter(|(_, kept)| kept.instance == instance && kept.is_going());
        going.map(|(copy, kept)| (*copy, kept.clone())).collect()
    }

    fn change(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes down what is known of a copy; on stable storage when this returns.
    pub(crate) fn put(&self, copy: Uuid, known: CopyRecord) -> Result<(), HypervisorError> {
        let turn = self.change();
        self.write(&turn, copy, known)
    }

    fn write(
        &self,
        _turn: &MutexGuard<'_, ()>,
        copy: Uuid,
        known: CopyRecord,
    ) -> Result<(), HypervisorError> {
        let path = self.folder.join(format!("{copy}.json"));
        let mut written = write_record(&path, &known).map_err(|source| file_error("write", &path, source));
        if let Err(error) = &written {
            if known.status != Status::Broken {
                return written;
            }
            // A replica that misses writes must not stay `Ready` because the disk is full. A removal needs no space.
            tracing::warn!(%copy, error = muster_host::error_chain(error), "removing a broken replica's record instead");
            written = remove_file_durably(&path)
                .map_err(|error| file_error("remove", &path, io::Error::other(error)));
        }
        self.lock().insert(copy, known);
        (self.changed)();
        written
    }

    /// Another status for a copy of which this is so; whether it is.
    fn set_if(
        &self,
        copy: Uuid,
        status: Status,
        is_so: impl FnOnce(&CopyRecord) -> bool,
    ) -> Result<bool, HypervisorError> {
        let turn = self.change();
        let Some(known) = self.get(copy).filter(is_so) else { return Ok(false) };
        if known.status != status {
            if let Some(guard) = known.guard.filter(|_| status == Status::Ready) {
                self.guards.add(copy, known.instance, known.disk, guard)?;
            }
            self.write(&turn, copy, CopyRecord { status, ..known })?;
        }
        Ok(true)
    }

    /// Keeps a mirror from getting its guard, and returns whether it may be disconnected. Requests a permit if it has one.
    pub(crate) fn prepare_cut(&self, copy: Uuid) -> bool {
        if self.get(copy).is_some_and(|known| known.guard.is_some() && known.status != Status::Ready) {
            let turn = self.change();
            if self.guards.get(copy).is_none() {
                self.clear_guard(&turn, copy);
            }
        }
        self.guards.update(copy, |held| held.has_failed = true);
        self.guards.get(copy).is_none()
    }

    fn clear_guard(&self, turn: &MutexGuard<'_, ()>, copy: Uuid) {
        let Some(known) = self.get(copy).map(|known| CopyRecord { guard: None, ..known }) else { return };
        let broken = CopyRecord { status: Status::Broken, ..known.clone() };
        if let Err(error) = self.write(turn, copy, known).or_else(|_| self.write(turn, copy, broken)) {
            tracing::error!(%copy, %error, "could not record that a mirror has no write guard");
        }
    }

    /// Ends the guard that a permit names. Returns the record of its mirror if that must be disconnected now.
    pub(crate) fn apply_permit(&self, permit: Permit) -> Option<CopyRecord> {
        let _turn = self.change();
        let held = self.guards.get(permit.replica).filter(|held| held.guard == permit.guard)?;
        self.guards.remove(permit.replica);
        self.get(permit.replica).filter(|known| known.guard == Some(permit.guard) && held.needs_cut())
    }

    /// Drops the guards of disks that no guest of this node will write to again.
    pub(crate) fn drop_guards(&self, which: impl Fn(Uuid, Option<Uuid>) -> bool) {
        let _turn = self.change();
        self.guards
            .find(|held| which(held.instance, held.disk))
            .into_iter()
            .for_each(|copy| self.guards.remove(copy));
    }

    /// Another status for a copy that is known.
    pub(crate) fn set(&self, copy: Uuid, status: Status) -> Result<(), HypervisorError> {
        self.set_if(copy, status, |_| true).map(drop)
    }

    /// Another status for a copy that has this one; whether it had. Not for one of which more has been heard meanwhile.
    pub(crate) fn replace(&self, copy: Uuid, from: Status, to: Status) -> Result<bool, HypervisorError> {
        self.set_if(copy, to, |known| known.status == from)
    }

    /// Mirrors of an instance that went on, these of them, do not any more.
    pub(crate) fn break_off(
        &self,
        instance: Uuid,
        which: impl Fn(&Uuid) -> bool,
    ) -> Result<(), HypervisorError> {
        let mut going = self.going(instance).into_iter().filter(|(copy, _)| which(copy));
        going.try_for_each(|(copy, _)| self.set_if(copy, Status::Broken, CopyRecord::is_going).map(drop))
    }

    /// How far a mirror is; that alone is not written down.
    pub(crate) fn progress(&self, copy: Uuid, progress: (u64, u64)) {
        if let Some(known) = self.lock().get_mut(&copy) {
            known.progress = progress;
        }
    }

    /// Remembers why a mirror has failed, for the job that waits for it. Later reasons are consequences of the first.
    pub(crate) fn note_failure(&self, copy: Uuid, why: &str) {
        let _turn = self.change();
        if let Some(known) = self.lock().get_mut(&copy).filter(|_| !why.is_empty()) {
            known.failure.get_or_insert_with(|| why.to_owned());
        }
    }

    /// Nothing is known of these copies any more.
    pub(crate) fn forget(&self, which: impl Fn(&Uuid, &CopyRecord) -> bool) -> Result<(), HypervisorError> {
        let _turn = self.change();
        let gone: Vec<Uuid> =
            self.lock().iter().filter(|(copy, kept)| which(copy, kept)).map(|(copy, _)| *copy).collect();
        for copy in gone {
            let path = self.folder.join(format!("{copy}.json"));
            match fs::remove_file(&path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(file_error("remove", &path, source));
                }
                Ok(()) | Err(_) => {}
            }
            self.lock().remove(&copy);
            (self.changed)();
        }
        Ok(())
    }

    /// Copies of which this is so miss writes.
    pub(crate) fn miss_writes(&self, which: impl Fn(&CopyRecord) -> bool) -> Result<(), HypervisorError> {
        let missing: Vec<Uuid> =
            self.lock().iter().filter(|(_, kept)| which(kept)).map(|(copy, _)| *copy).collect();
        missing.into_iter().try_for_each(|copy| self.set_if(copy, Status::Broken, &which).map(drop))
    }

    /// What the mirrors of an instance do, or did until its guest ended.
    pub(crate) fn report(&self, instance: Uuid, is_up: bool) -> Vec<MirrorReport> {
        let copies = self.lock();
        let own = copies.iter().filter(|(_, kept)| kept.instance == instance);
        let reports = own.filter_map(|(copy, kept)| {
            let status = match kept.status {
                Status::Syncing | Status::Resyncing => MirrorStatus::Syncing,
                Status::Ready => MirrorStatus::Ready,
                Status::Broken => MirrorStatus::Broken,
                // It does not follow yet.
                Status::Clean if is_up => return None,
                Status::Clean => MirrorStatus::Ready,
            };
            let (done_bytes, total_bytes) = kept.progress;
            Some(MirrorReport { copy: *copy, status, done_bytes, total_bytes })
        });
        reports.collect()
    }

    /// Somebody vouches for copies: they are the same as their disks, and the guest is not up here.
    pub(crate) fn trust(
        &self,
        instance: Uuid,
        copies: &[Uuid],
        disks: &[Uuid],
    ) -> Result<(), HypervisorError> {
        for (place, copy) in copies.iter().enumerate() {
            let known = self.get(*copy).and_then(|known| known.disk);
            let disk = disks.get(place).copied().or(known);
            self.put(*copy, CopyRecord::new(instance, disk, Status::Clean))?;
        }
        Ok(())
    }

    /// Reports the replicas of all instances, as if their guests were down.
    pub(crate) fn report_all(&self) -> Vec<MirrorReport> {
        let instances = std::collections::BTreeSet::from_iter(self.lock().values().map(|it| it.instance));
        instances.into_iter().flat_map(|instance| self.report(instance, false)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(instance: Uuid, status: Status) -> CopyRecord {
        CopyRecord::new(instance, None, status)
    }

    #[test]
    fn what_is_known_survives_the_daemon() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Records::open(folder.path().to_owned(), Arc::new(|| ())).unwrap();
        let (instance, one, other) = (Uuid::from_u128(1), Uuid::from_u128(2), Uuid::from_u128(3));
        let records = open();
        records.put(one, known(instance, Status::Syncing)).unwrap();
        records.put(other, known(instance, Status::Clean)).unwrap();
        records.set(one, Status::Ready).unwrap();
        records.set(Uuid::nil(), Status::Ready).unwrap();
        let again = open();
        assert_eq!(again.get(one), Some(known(instance, Status::Ready)));
        assert_eq!(again.get(Uuid::nil()), None);
        let going: Vec<Uuid> = again.going(instance).into_iter().map(|(copy, _)| copy).collect();
        assert_eq!(going, [one]);
        let told = |is_up: bool| -> Vec<_> {
            again.report(instance, is_up).into_iter().map(|told| (told.copy, told.status)).collect()
        };
        assert_eq!(told(true), [(one, MirrorStatus::Ready)], "the guest of a clean copy is down");
        assert_eq!(told(false), [(one, MirrorStatus::Ready), (other, MirrorStatus::Ready)]);
        again.miss_writes(|kept| kept.status == Status::Ready).unwrap();
        assert_eq!(told(false), [(one, MirrorStatus::Broken), (other, MirrorStatus::Ready)]);
        again.forget(|copy, _| *copy == other).unwrap();
        fs::write(folder.path().join(format!("{one}.json")), "{").unwrap();
        assert_eq!(open().get(one), None);
        assert_eq!(open().get(other), None);
    }
    #[test]
    fn a_copy_that_was_heard_to_miss_a_write_is_not_ready_for_who_saw_it_so_before() {
        let folder = tempfile::tempdir().unwrap();
        let records = Records::open(folder.path().to_owned(), Arc::new(|| ())).unwrap();
        let (instance, copy) = (Uuid::from_u128(1), Uuid::from_u128(2));
        for seen in [Status::Syncing, Status::Ready] {
            records.put(copy, known(instance, seen)).unwrap();
            assert!(records.replace(copy, seen, Status::Ready).unwrap());
            assert_eq!(records.get(copy), Some(known(instance, Status::Ready)));

            records.put(copy, known(instance, seen)).unwrap();
            records.set(copy, Status::Broken).unwrap();
            assert!(!records.replace(copy, seen, Status::Ready).unwrap());
            assert_eq!(records.get(copy), Some(known(instance, Status::Broken)));
        }
        assert!(!records.replace(Uuid::nil(), Status::Ready, Status::Ready).unwrap());
        assert_eq!(records.get(Uuid::nil()), None);
    }

    #[test]
    fn a_guard_outlasts_its_record_and_the_daemon_and_ends_only_with_its_own_permit() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Records::open(folder.path().to_owned(), Arc::new(|| ())).unwrap();
        let (records, [replica, cut]) = (open(), [1, 2].map(Uuid::from_u128));
        let guard = Guard { generation: 1, run: 5 };
        for copy in [replica, cut] {
            records
                .put(copy, CopyRecord { guard: Some(guard), ..known(Uuid::nil(), Status::Syncing) })
                .unwrap();
        }
        assert!(records.prepare_cut(cut));
        for copy in [replica, cut] {
            records.set(copy, Status::Ready).unwrap();
        }
        records.forget(|_, _| true).unwrap();
        let records = open();
        assert_eq!(records.guards.of(Uuid::nil()), [replica]);
        records.apply_permit(Permit { replica, guard: Guard { run: 4, ..guard } });
        assert!(!records.prepare_cut(replica) && records.guards.report()[0].wants_permit);
        records.apply_permit(Permit { replica, guard });
        assert!(records.prepare_cut(replica) && open().guards.report().is_empty());
    }

    #[test]
    fn a_broken_mirror_is_reported_even_if_its_record_cannot_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mirrors");
        let records = Records::open(path.clone(), Arc::new(|| ())).unwrap();
        let (instance, copies) = (Uuid::from_u128(1), [2, 3].map(Uuid::from_u128));
        for copy in copies {
            records.put(copy, known(instance, Status::Ready)).unwrap();
        }
        fs::remove_dir_all(&path).unwrap();
        assert!(records.set(copies[0], Status::Clean).is_err());
        assert_eq!(records.get(copies[0]), Some(known(instance, Status::Ready)));
        records.break_off(instance, |_| true).unwrap();
        let statuses: Vec<_> = records.report(instance, true).into_iter().map(|it| it.status).collect();
        assert_eq!(statuses, [MirrorStatus::Broken; 2]);
    }

    /// Two tasks update a mirror's state. One that writes back an older reading must not turn a broken mirror
    /// into a ready one.
    #[test]
    fn what_one_task_hears_is_not_lost_to_what_another_saw() {
        let folder = tempfile::tempdir().unwrap();
        let records = Records::open(folder.path().to_owned(), Arc::new(|| ())).unwrap();
        let (instance, copy) = (Uuid::from_u128(1), Uuid::from_u128(2));
        for _ in 0..40 {
            records.put(copy, known(instance, Status::Syncing)).unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| records.set(copy, Status::Broken).unwrap());
                scope.spawn(|| records.replace(copy, Status::Syncing, Status::Ready).unwrap());
            });
            assert_eq!(records.get(copy), Some(known(instance, Status::Broken)));
        }
    }
}
