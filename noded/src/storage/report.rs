//! Queries a pool within a deadline, even if a system call hangs.

use std::{
    fs::File,
    io,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::storage::{PoolName, VolumeRef};
use muster_host::{error_chain, lock};
use muster_proto::v1;
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};
use uuid::Uuid;

use super::{
    StorageError, Volume, failed,
    stores::{DiskStores, PoolSet},
};

/// A pool that hangs blocks at most this many threads.
const QUERIES_MAX: usize = 4;
/// The time beyond a tool's limit in which its own error can still arrive.
const GRACE: Duration = Duration::from_secs(5);

/// Says what a file of a given length is, unless it is a raw disk.
type Identify = fn(&File, u64) -> io::Result<Option<&'static str>>;

/// A question about one pool.
pub(crate) struct PoolQuery {
    pub(crate) set: PoolSet,
    pub(crate) pool: PoolName,
    pub(crate) list: bool,
    /// For the adopted files among the inspected volumes.
    pub(crate) identify: Option<Identify>,
    /// Volumes to look up one by one.
    pub(crate) inspect: Vec<VolumeRef>,
    /// Shortens the pool's own time limit.
    pub(crate) limit: Duration,
}

/// Returns the size of a volume, and notes the format of an adopted file.
fn inspect(
    volume: &Volume,
    identify: Option<Identify>,
    report: &mut v1::VolumeReport,
) -> Result<Option<u64>, StorageError> {
    let Some(bytes) = volume.inspect()? else { return Ok(None) };
    if let Some(identify) = identify
        && let Some(files) = volume.directory()
        && volume.reference.is_adopted()
    {
        let path = files.file(&volume.reference);
        let format = File::open(&path).and_then(|file| identify(&file, bytes));
        report.foreign_format = format.map_err(failed("read", &path))?.map(str::to_owned);
    }
    Ok(Some(bytes))
}

impl DiskStores {
    /// Whether a file system is too full for any trash. As in `df`, the blocks that are reserved for root do not count.
    pub(crate) fn is_too_full_for_trash(&self, folder: &Path) -> bool {
        let Ok(space) = rustix::fs::statvfs(folder) else { return false };
        let used = space.f_blocks.saturating_sub(space.f_bfree);
        self.reaches_trash_limit(used, used.saturating_add(space.f_bavail))
    }

    fn is_above_trash_limit(&self, space: &v1::PoolSpace) -> bool {
        // Without a manager, Ceph tells only whether a pool is full.
        if space.total_mib == 0 {
            return space.full.is_some();
        }
        let has_full_metadata =
            space.metadata_percent.is_some_and(|percent| self.reaches_trash_limit(percent.into(), 100));
        space.thin
            && (has_full_metadata
                || self.reaches_trash_limit(space.total_mib.saturating_sub(space.free_mib), space.total_mib))
    }

    fn reaches_trash_limit(&self, used: u64, total: u64) -> bool {
        total > 0 && u128::from(used) * 100 >= u128::from(total) * u128::from(self.trash_limit_percent)
    }

    /// Reports on a pool. `is_used` tells which of the inspected volumes must stay attached.
    pub(crate) async fn query(
        &self,
        query: PoolQuery,
        is_used: impl Fn(Uuid) -> bool + Send + 'static,
    ) -> Result<v1::PoolReport, StorageError> {
        let mut context = self.context(&query.set, &query.pool)?;
        context.limit = context.limit.min(query.limit);
        let is_local = !context.pool.kind.is_shared();
        let (driver, stores, deadline) =
            (self.driver(&context)?, self.clone(), Instant::now() + context.limit / 2);
        let permits = Arc::clone(
            lock(&self.queries)
                .entry(query.pool.clone())
                .or_insert_with(|| Arc::new(Semaphore::new(QUERIES_MAX))),
        );
        let answer = async move {
            let permit = permits.acquire_owned().await;
            spawn_blocking(move || {
                let (_permit, mut report) = (permit, driver.report(query.list)?);
                if let Some(files) = driver.directory().filter(|_| is_local) {
                    report.storage_identity = files.identity();
                }
                report.volumes.iter_mut().for_each(|it| it.marked &= !super::is_base(&it.id));
                if let Some(space) = &mut report.space {
                    space.too_full_for_trash = match driver.directory() {
                        Some(files) => stores.is_too_full_for_trash(files.folder()),
                        None => stores.is_above_trash_limit(space),
                    };
                }
                for (index, volume) in query.inspect.iter().enumerate() {
                    let mut found =
                        v1::VolumeReport { id: volume.id().to_string(), ..v1::VolumeReport::default() };
                    // Those for which no time is left are reported without a size.
                    if index == 0 || Instant::now() < deadline {
                        let size = stores
                            .lease(&query.set, std::slice::from_ref(volume))
                            .and_then(|_lease| inspect(&stores.exactly(volume)?, query.identify, &mut found));
                        report.warnings.extend(stores.release(&[volume.name], &is_used));
                        match size {
                            Ok(None) => continue,
                            Ok(bytes) => found.size_bytes = bytes,
                            Err(error) => found.problem = Some(error_chain(&error)),
                        }
                    }
                    report.volumes.push(found);
                }
                Ok(report)
            })
            .await
        };
        match timeout(context.limit + GRACE, answer).await {
            Ok(Ok(report)) => report,
            Ok(Err(error)) => Err(StorageError::Refused(format!("the query failed: {error}"))),
            Err(_) => Err(StorageError::Refused(format!(
                "it did not respond within {} s",
                (context.limit + GRACE).as_secs()
            ))),
        }
    }
}
