//! Heartbeats on the shared directory, which tell a host that is only cut off from the cluster from a dead one.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

use muster_core::names::NodeName;
use muster_host::tasks::{self, Task};
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{sleep, timeout},
};

const WRITE_PERIOD: Duration = Duration::from_secs(1);
const READ_PERIOD: Duration = Duration::from_millis(200);
/// A share that hangs blocks at most this many threads.
const READS_MAX: usize = 8;

/// The heartbeat files of all nodes.
pub(crate) struct Heartbeats {
    share: PathBuf,
    reads: Arc<Semaphore>,
}

impl Heartbeats {
    pub(crate) fn new(share: &Path) -> Self {
        Heartbeats { share: share.to_owned(), reads: Arc::new(Semaphore::new(READS_MAX)) }
    }

    fn path(&self, node: &NodeName) -> PathBuf {
        self.share.join(format!(".heartbeat-{node}"))
    }

    /// Writes this node's heartbeat whenever `is_needed` says so, until that returns `None`.
    pub(crate) fn write(
        &self,
        node: &NodeName,
        is_needed: impl Fn() -> Option<bool> + Send + 'static,
    ) -> io::Result<()> {
        let path = self.path(node);
        let beat = move || {
            let mut count = 0_u64;
            while let Some(is_needed) = is_needed() {
                tasks::pass();
                let written = if is_needed {
                    count += 1;
                    // NFS sends the data when the file is closed.
                    open(&path, true).and_then(|file| file.write_all_at(&count.to_le_bytes(), 0))
                } else if std::mem::take(&mut count) > 0 {
                    fs::remove_file(&path)
                } else {
                    Ok(())
                };
                if let Err(error) = written {
                    tracing::debug!(%error, "cannot write the heartbeat on the shared directory");
                }
                thread::sleep(WRITE_PERIOD);
            }
        };
        Task::essential_thread("heartbeat", beat)
    }

    /// Whether another node's heartbeat changes within the limit.
    pub(crate) async fn advances(&self, node: &NodeName, limit: Duration) -> bool {
        let change = async {
            let first = self.read(node).await?;
            while self.read(node).await? == first {
                sleep(READ_PERIOD).await;
            }
            Some(())
        };
        matches!(timeout(limit, change).await, Ok(Some(())))
    }

    async fn read(&self, node: &NodeName) -> Option<[u8; 8]> {
        let (path, slot) = (self.path(node), self.reads.clone().acquire_owned().await.ok()?);
        let read = move || {
            let (_slot, mut count) = (slot, [0; 8]);
            open(&path, false).and_then(|file| file.read_exact_at(&mut count, 0)).ok().map(|()| count)
        };
        spawn_blocking(read).await.ok()?
    }
}

/// Opens a heartbeat file without following a link, because other hosts can write to its directory.
fn open(path: &Path, writes: bool) -> io::Result<File> {
    File::options()
        .read(true)
        .write(writes)
        .create(writes)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_heartbeat_that_changes_is_a_sign_of_life() {
        let share = tempfile::tempdir().unwrap();
        let heartbeats = Heartbeats::new(share.path());
        let [alive, dead, absent] = ["alive", "dead", "absent"].map(|name| NodeName::parse(name).unwrap());
        for node in [&alive, &dead] {
            fs::write(heartbeats.path(node), [7; 8]).unwrap();
        }
        let path = share.path().to_owned();
        heartbeats.write(&alive, move || path.exists().then_some(true)).unwrap();
        assert!(heartbeats.advances(&alive, Duration::from_secs(60)).await);
        for node in [&dead, &absent] {
            assert!(!heartbeats.advances(node, WRITE_PERIOD * 2).await);
        }
    }
}
