//! Waits until no other QEMU locks a guest's shared disks. An NFSv4 server keeps the locks of a dead client until that
//! client's lease expires.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::spec::GuestSpec;
use rustix::process::{Flock, FlockOffsetType, FlockType, fcntl_getlk};

use muster_proto::progress::percent;

use crate::{
    cancel::{Cancel, ENDED},
    progress::{Progress, ProgressFn},
    storage::DiskStores,
};

/// QEMU (block/file-posix.c) locks byte 100 + N of an image while it has permission N, and byte 200 + N while it denies that
/// permission to others. Writing is permission 1, and a guest conflicts with both of its locks.
const WRITE_LOCK_BYTES: [u64; 2] = [101, 201];
/// Allowed even without a wait: the kernel releases the locks of a process shortly after it has disappeared from /proc.
const WAIT_MIN: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(250);
const REPORT_PERIOD: Duration = Duration::from_secs(10);

/// Waits up to `limit` for the locks on a guest's shared disks to go away. The guest is not running on this node. Blocks.
pub(crate) fn wait_for_locks(
    disks: &DiskStores,
    guest: &GuestSpec,
    limit: Duration,
    tell: ProgressFn<'_>,
    cancel: &Cancel,
) -> Result<(), String> {
    let begun = Instant::now();
    let mut next_report = Duration::ZERO;
    while let Some(path) = locked_disk(disks, guest) {
        let waited = begun.elapsed();
        if waited >= limit.max(WAIT_MIN) {
            return Err(still_locked(guest, &path, limit));
        }
        if !limit.is_zero() && waited >= next_report {
            let seconds = limit.as_secs();
            let text = format!("waiting up to {seconds} s for the previous primary's disk locks to expire");
            if next_report.is_zero() {
                tracing::info!(guest = %guest.name, disk = %path.display(), "{text}");
            }
            tell(Progress { text, percent: Some(percent(waited.as_secs(), seconds)), copy: None });
            next_report += REPORT_PERIOD;
        }
        cancel.wait(POLL_PERIOD).map_err(|_| format!("{ENDED}: {} was not started", guest.name))?;
    }
    Ok(())
}

fn still_locked(guest: &GuestSpec, path: &Path, limit: Duration) -> String {
    let (name, path) = (&guest.name, path.display());
    match limit.is_zero() {
        true => format!(
            "cannot start {name}: its disk {path} is locked. The holder may be its guest on another node, a tool \
             such as qemu-img or qemu-nbd, or a dead node whose NFS lease has not expired yet; stop the holder, or \
             try again later"
        ),
        false => format!(
            "cannot start {name}: its disk {path} is still locked after {} s. Make sure that the previous primary \
             is off, and that no tool such as qemu-img has the disk open. NFSv4 releases a dead node's locks when \
             its lease expires, NFSv3 only when the node has booted again",
            limit.as_secs()
        ),
    }
}

/// Returns the first locked disk. One that cannot be opened or tested is left to the start, which reports the cause.
fn locked_disk(disks: &DiskStores, guest: &GuestSpec) -> Option<PathBuf> {
    let shared = guest
        .disks
        .iter()
        .filter(|disk| disk.volume.is_shared())
        .filter_map(|disk| disks.exactly(&disk.volume).ok());
    let locked = shared
        .filter(|it| it.directory().is_some())
        .find(|it| it.open_read().is_ok_and(|file| is_locked(&file)))?;
    Some(locked.address().ok()?.path().to_owned())
}

fn is_locked(file: &File) -> bool {
    WRITE_LOCK_BYTES.into_iter().any(|start| {
        let (typ, offset_type) = (FlockType::WriteLock, FlockOffsetType::Set);
        fcntl_getlk(file, &Flock { start, length: 1, pid: None, typ, offset_type })
            .is_ok_and(|held| held.is_some())
    })
}
