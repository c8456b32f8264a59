//! Resumes and thaws a guest according to its marker files.

use std::{error::Error, fs::File, future::Future, io, sync::Arc, time::Duration};

use muster_host::{FileLock, remove_file};
use tokio::time::{Instant, sleep};

use crate::hypervisor::qemu::{
    guests::{agent::AgentClient, guest::Guest},
    state::{files::GuestFiles, run_state::Reason},
};

const THAW_LIMIT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// An agent answers nothing while it flushes, which can take many minutes on slow storage.
const RETRY_LIMIT: Duration = Duration::from_secs(3600);

pub(super) type Failure = Box<dyn Error + Send + Sync>;

pub(in crate::hypervisor::qemu) fn is_marked(files: &GuestFiles) -> bool {
    files.frozen.exists() || files.paused.exists()
}

pub(super) fn share_lock(files: &GuestFiles) -> io::Result<FileLock> {
    FileLock::shared(File::open(&files.thaw_lock)?)?.ok_or_else(|| io::ErrorKind::WouldBlock.into())
}

/// Returns the number of file systems that were still frozen.
pub(super) async fn thaw(files: &GuestFiles, agent: &AgentClient) -> Result<u64, Failure> {
    let count = if files.frozen.exists() { agent.thaw(THAW_LIMIT).await? } else { 0 };
    Ok(remove_file(&files.frozen).map(|()| count)?)
}

/// Repeats an attempt while the guest is marked and its QEMU exists.
pub(super) async fn persist<F: Future<Output = Result<u64, Failure>>>(
    files: &GuestFiles,
    attempt: impl Fn() -> F,
) {
    let begun = Instant::now();
    while is_marked(files)
        && crate::system::process::find(&files.pid).is_some()
        && let Err(error) = attempt().await
    {
        if begun.elapsed() > RETRY_LIMIT {
            return tracing::error!(guest = %files.folder.display(), %error, "cannot thaw or resume a guest");
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Undoes in the background whatever is marked.
pub(in crate::hypervisor::qemu) fn recover(guest: &Arc<Guest>) {
    if !is_marked(&guest.files) {
        return;
    }
    let (lock, guest) = (share_lock(&guest.files), Arc::clone(guest));
    tokio::spawn(async move {
        let attempt = || async {
            let client = guest.control().await?;
            guest.run_state.release(&client, Reason::Capture).await?;
            thaw(&guest.files, &guest.agent).await
        };
        persist(&guest.files, attempt).await;
        drop(lock);
    });
}
