//! The volumes that a node knows, by UUID.
//!
//! A call brings the definitions of its pools and volumes, and leases those volumes. They stay known while they are
//! attached. The files of the built-in pools need no definition.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use muster_core::{
    disk_template::DiskTemplate,
    storage::{Pool, PoolName, VolumeRef},
};
use muster_host::{Config, error_chain, lock, make_dir, remove_file};
use tokio::sync::Semaphore;
use uuid::Uuid;

use super::{
    FileDisks, StorageError,
    driver::{Context, PoolDriver, Task},
    factory, failed, file_uuid, names,
    volume::{Attachment, FORMAT, Record, Volume},
};

/// Guests must reach their credentials.
const RUN_MODE: u32 = 0o711;
/// The limit for a pool that has no parameter `timeout`.
const LIMIT_DEFAULT_S: u64 = 60;
/// A volume's lock and markers are kept for so long after its last use, for a call that is repeated.
const RUNTIME_FILE_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The definitions of the added pools that a call uses.
#[derive(Debug, Clone, Default)]
pub(crate) struct PoolSet {
    pub(crate) cluster: Uuid,
    pub(crate) pools: Vec<Pool>,
}

/// The storage of a node. Clones share everything.
#[derive(Clone)]
pub struct DiskStores {
    own: Arc<FileDisks>,
    shared: Option<Arc<FileDisks>>,
    run: PathBuf,
    provider_dirs: Vec<PathBuf>,
    pub(super) trash_limit_percent: u8,
    known: Arc<Mutex<BTreeMap<Uuid, Volume>>>,
    /// The permits of the queries that may wait for each pool.
    pub(super) queries: Arc<Mutex<BTreeMap<PoolName, Arc<Semaphore>>>>,
}

/// A call's hold on volumes, which keeps them known and attached.
#[derive(Default)]
pub(crate) struct Lease(Vec<Volume>);

impl Lease {
    pub(crate) fn volumes(&self) -> &[Volume] {
        &self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        for volume in &self.0 {
            volume.attachment.is_blank.store(false, Ordering::SeqCst);
            volume.attachment.leases.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl DiskStores {
    /// Returns a storage that has only the pool `file`, whose directory is created.
    pub(crate) fn new(storage_dir: &Path) -> Result<Self, StorageError> {
        let (shared, run, provider_dirs, known, queries) = Default::default();
        Ok(DiskStores {
            own: Arc::new(FileDisks::open(storage_dir)?),
            shared,
            run,
            provider_dirs,
            trash_limit_percent: 100,
            known,
            queries,
        })
    }

    /// Opens a node's storage, with the volumes that an earlier daemon has attached. It waits for no pool.
    pub(crate) fn open(config: &Config) -> Result<Self, StorageError> {
        let stores = DiskStores {
            shared: config.shared_storage_dir.as_deref().map(|dir| Arc::new(FileDisks::at(dir))),
            run: config.run_dir.join("volumes"),
            provider_dirs: config.extstorage_dirs.clone(),
            trash_limit_percent: config.trash_limit_percent,
            ..DiskStores::new(&config.storage_dir)?
        };
        make_dir(&stores.run, RUN_MODE)?;
        for name in names(&stores.run)
            .map_err(failed("list", &stores.run))?
            .iter()
            .filter(|name| name.ends_with(".json"))
        {
            match FORMAT.read::<Record>(&stores.run.join(name)) {
                Ok(Some(Record { cluster, pool, volume, state })) => {
                    let attachment =
                        Arc::new(Attachment { state: Mutex::new(state), ..Attachment::default() });
                    let handle = Volume {
                        attachment,
                        ..stores.handle(&PoolSet { cluster, pools: vec![pool] }, &volume)?
                    };
                    lock(&stores.known).insert(volume.name, handle);
                }
                Ok(None) => {}
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = error_chain(&error), "a volume may stay attached")
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(stores)
    }

    /// Returns the directory of the pool `file`.
    pub(crate) fn own(&self) -> &FileDisks {
        &self.own
    }

    pub(crate) fn has_attachments(&self) -> bool {
        !lock(&self.known).is_empty()
    }

    pub(crate) fn has_shared_dir(&self) -> bool {
        self.shared.is_some()
    }

    pub(super) fn context(&self, set: &PoolSet, name: &PoolName) -> Result<Context, StorageError> {
        let pool = Pool::built_in(name).or_else(|| set.pools.iter().find(|pool| pool.name == *name));
        let pool = pool
            .ok_or_else(|| {
                StorageError::Refused(format!("the master has not sent the definition of pool {name}"))
            })?
            .clone();
        let limit = Duration::from_secs(
            pool.param("timeout").and_then(|it| it.parse().ok()).unwrap_or(LIMIT_DEFAULT_S),
        );
        Ok(Context {
            pool,
            cluster: set.cluster,
            run: self.run.clone(),
            provider_dirs: self.provider_dirs.clone(),
            limit,
        })
    }

    pub(super) fn driver(&self, context: &Context) -> Result<Arc<dyn PoolDriver>, StorageError> {
        let name = &context.pool.name;
        if !name.is_built_in() {
            return factory::driver(context.clone());
        }
        let files = if *name == PoolName::FILE { Some(&self.own) } else { self.shared.as_ref() };
        Ok(files.ok_or_else(|| StorageError::NoStore(name.clone()))?.clone())
    }

    fn handle(&self, set: &PoolSet, volume: &VolumeRef) -> Result<Volume, StorageError> {
        let context = Arc::new(self.context(set, &volume.pool)?);
        Ok(Volume {
            reference: volume.clone(),
            driver: self.driver(&context)?,
            context,
            attachment: Arc::default(),
        })
    }

    /// Makes volumes known for the duration of a call. The lease omits the files that need no definition.
    pub(crate) fn lease(&self, set: &PoolSet, volumes: &[VolumeRef]) -> Result<Lease, StorageError> {
        let (mut known, mut lease) = (lock(&self.known), Lease::default());
        for volume in volumes.iter().filter(|volume| volume.info.is_some()) {
            let attachment = known.get(&volume.name).map(|it| Arc::clone(&it.attachment)).unwrap_or_default();
            let handle = Volume { attachment, ..self.handle(set, volume)? };
            handle.attachment.leases.fetch_add(1, Ordering::SeqCst);
            known.insert(volume.name, handle.clone());
            lease.0.push(handle);
        }
        Ok(lease)
    }

    /// Returns exactly this volume.
    pub(crate) fn exactly(&self, volume: &VolumeRef) -> Result<Volume, StorageError> {
        let known = lock(&self.known).get(&volume.name).cloned();
        known.map_or_else(|| self.handle(&PoolSet::default(), volume), Ok)
    }

    /// Returns a volume. One that the pool `file` lacks is looked for in `sharedfile`, because jobs from before
    /// 0.2.0 name the pool `file` for both.
    pub(crate) fn of_volume(&self, volume: &VolumeRef) -> Result<Volume, StorageError> {
        let named = self.exactly(volume)?;
        if named.reference != volume.name.into() || self.shared.is_none() || named.inspect()?.is_some() {
            return Ok(named);
        }
        let shared = self.exactly(&VolumeRef::new(DiskTemplate::SharedFile, volume.name))?;
        Ok(if matches!(shared.inspect(), Ok(Some(_))) { shared } else { named })
    }

    /// Returns a volume that is attached, or a file of a built-in pool.
    pub(crate) fn of(&self, name: Uuid) -> Result<Volume, StorageError> {
        self.of_volume(&name.into())
    }

    /// Gives a volume's disk another size. Only the file of a built-in pool shrinks again; others just expose less.
    pub(crate) fn resize(
        &self,
        volume: &VolumeRef,
        size_mib: u64,
        task: Task<'_>,
    ) -> Result<(), StorageError> {
        let mut handle = self.of_volume(volume)?;
        if volume.info.as_ref().is_none_or(|info| size_mib > info.size_mib) {
            handle.resize(size_mib, task)?;
        }
        handle.reference.set_size(size_mib);
        lock(&self.known).entry(volume.name).and_modify(|known| known.clone_from(&handle));
        handle.update_record()
    }

    /// Detaches those of these volumes that nothing needs, and returns warnings.
    pub(crate) fn release(&self, volumes: &[Uuid], is_used: &dyn Fn(Uuid) -> bool) -> Vec<String> {
        let mut warnings = Vec::new();
        for name in volumes {
            let Some(volume) = lock(&self.known).get(name).cloned() else { continue };
            if let Err(error) = volume.release(is_used) {
                warnings.push(format!(
                    "volume {} stays attached until a retry succeeds: {}",
                    volume.reference.id(),
                    error_chain(&error)
                ));
            }
            let (mut known, Attachment { state, leases, .. }) = (lock(&self.known), &*volume.attachment);
            let is_current =
                known.get(name).is_some_and(|it| Arc::ptr_eq(&it.attachment, &volume.attachment));
            if is_current
                && leases.load(Ordering::SeqCst) == 0
                && state.try_lock().is_ok_and(|state| !state.is_recorded)
            {
                known.remove(name);
            }
        }
        warnings
    }

    /// Detaches the volumes of guests that have ended by themselves and of interrupted calls, and prunes runtime files.
    pub(crate) fn sweep(&self, is_used: &dyn Fn(Uuid) -> bool) {
        let all = Vec::from_iter(lock(&self.known).keys().copied());
        for warning in self.release(&all, is_used) {
            tracing::warn!("{warning}");
        }
        for name in names(&self.run).unwrap_or_default() {
            let (path, known) = (self.run.join(&name), lock(&self.known));
            let is_unknown =
                name.split('.').next().and_then(file_uuid).is_some_and(|uuid| !known.contains_key(&uuid));
            let age = || path.symlink_metadata().ok()?.modified().ok()?.elapsed().ok();
            if is_unknown && age() > Some(RUNTIME_FILE_AGE_MAX) {
                let _retried_next_time = remove_file(&path);
            }
        }
    }
}

#[cfg(test)]
impl DiskStores {
    /// Creates a file in the pool `file`.
    pub(crate) fn create(&self, name: Uuid, size_mib: u64) -> Result<Vec<String>, StorageError> {
        self.of(name)?.create(size_mib, Task::new(&drop, &crate::Cancel::default()))
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{ops::examples, storage::PoolKind};

    use super::*;
    use crate::storage::fuse;

    /// A resync reads a Ceph image through FUSE, and has no lease on it.
    #[test]
    fn a_sweep_keeps_the_fuse_file_of_a_guests_volume_while_it_is_open() {
        let folder = tempfile::tempdir().unwrap();
        let stores = DiskStores { run: folder.path().into(), ..DiskStores::new(folder.path()).unwrap() };
        let mut reference =
            examples::in_pool("ceph").instances[&examples::label("web1")].disks[0].volume.clone();
        // A directory stands in for Ceph.
        Arc::make_mut(reference.info.as_mut().unwrap()).kind = PoolKind::FILE;
        let dir = folder.path().join("pool");
        std::fs::create_dir(&dir).unwrap();
        let params = serde_json::from_value(serde_json::json!({ "dir": dir })).unwrap();
        let pools = vec![Pool::new(reference.pool.clone(), reference.kind(), params).unwrap()];
        let lease = stores.lease(&PoolSet { pools, ..PoolSet::default() }, &[reference]).unwrap();
        let volume = lease.volumes()[0].clone();
        volume.create(volume.size().unwrap() >> 20, Task::new(&drop, &crate::Cancel::default())).unwrap();
        drop(lease);

        let (open, served) = (volume.open_sparse().unwrap(), fuse::path(&volume.context, &volume.reference));
        std::fs::write(&served, "").unwrap();
        stores.sweep(&|_| true);
        assert!(served.exists());
        drop(open);
        stores.sweep(&|_| true);
        assert!(!served.exists());
    }

    #[test]
    fn a_share_that_is_not_mounted_proves_nothing_and_does_not_affect_local_files() {
        let folder = tempfile::tempdir().unwrap();
        let (share, name) = (folder.path().join("share"), Uuid::max());
        let shared = VolumeRef::new(DiskTemplate::SharedFile, name);
        let stores = DiskStores::new(&folder.path().join("own")).unwrap();
        assert!(matches!(stores.of_volume(&shared), Err(StorageError::NoStore(_))));
        let stores = DiskStores { shared: Some(Arc::new(FileDisks::at(&share))), ..stores };
        let volume = stores.of_volume(&shared).unwrap();
        assert!(
            volume.check_absent().is_err() && volume.check_present().is_err() && volume.remove().is_err()
        );
        stores.of(name).unwrap().check_absent().unwrap();

        std::fs::create_dir(&share).unwrap();
        volume.check_absent().unwrap();
        std::fs::write(share.join(shared.id().as_str()), "").unwrap();
        assert_eq!(stores.of(name).unwrap().reference, shared, "old jobs name no pool");
    }
}
