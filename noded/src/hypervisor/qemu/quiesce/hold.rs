//! The daemon's side of a freeze and a pause.

use std::{fmt::Display, fs::File, sync::Arc, time::Duration};

use muster_host::{FileLock, remove_file};
use tokio::time::{Instant, sleep};

use super::{
    guard::{self, HOLD_LIMIT},
    undo::{self, Failure},
};
use crate::{
    hypervisor::{
        AgentError, CaptureRequest,
        qemu::{
            guests::{Guests, guest::Guest, guest_agents::check_port},
            state::run_state::Reason,
        },
    },
    qmp::{FLUSH_LIMIT, Qmp},
};

const STATUS_LIMIT: Duration = Duration::from_secs(10);
/// Leaves half of [`HOLD_LIMIT`] to the storage.
const FREEZE_LIMIT: Duration = Duration::from_secs(30);
const IDLE_LIMIT: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(20);
/// More than the guard takes to start and to poll.
const GUARD_LAG: Duration = Duration::from_secs(1);

/// Returns the time that a freeze gets beyond [`FREEZE_LIMIT`]. Linux lets a fifth of its memory be dirty, and a spinning
/// disk writes 200 MB a second. A thaw could not interrupt that flush.
fn flush_time(memory_mib: u64) -> Duration {
    Duration::from_secs(memory_mib / 1024).min(FLUSH_LIMIT)
}

/// A hold on a guest. [`Hold::end`] must follow [`Hold::begin`], even a failed one.
pub(in crate::hypervisor::qemu) struct Hold<'a> {
    guest: &'a Arc<Guest>,
    client: &'a Qmp,
    /// Before the guard's own time starts; `None` without a guard.
    begun: Option<Instant>,
    /// The number of file systems that were frozen.
    frozen: u64,
    pub(in crate::hypervisor::qemu) warnings: Vec<String>,
}

impl<'a> Hold<'a> {
    /// Waits until nobody can thaw or resume the guest on behalf of an earlier hold.
    pub(in crate::hypervisor::qemu) async fn new(
        guest: &'a Arc<Guest>,
        client: &'a Qmp,
    ) -> Result<Self, Failure> {
        let deadline = Instant::now() + IDLE_LIMIT;
        while FileLock::exclusive(File::create(&guest.files.thaw_lock)?)?.is_none() {
            if Instant::now() > deadline {
                return Err("its agent has not confirmed the thaw after an earlier snapshot or backup".into());
            }
            sleep(POLL_PERIOD).await;
        }
        Ok(Hold { guest, client, begun: None, frozen: 0, warnings: Vec::new() })
    }

    fn warn(&mut self, why: impl Display) {
        self.warnings
            .push(format!("the disks are only crash-consistent, because the guest was not frozen: {why}"));
    }

    async fn can_freeze(&mut self) -> bool {
        if !matches!(check_port(self.guest, STATUS_LIMIT).await, Some(Ok(()))) {
            return false;
        }
        match self.guest.agent.is_frozen(STATUS_LIMIT).await {
            Ok(false) => return true,
            Ok(true) => self.warn("another freeze is in progress"),
            Err(error) => self.warn(error),
        }
        false
    }

    /// Freezes the file systems if an agent answers, and then pauses the guest, as far as the request wants that.
    pub(in crate::hypervisor::qemu) async fn begin(
        &mut self,
        guests: &Guests,
        request: &CaptureRequest<'_>,
    ) -> Result<(), Failure> {
        let (files, freezes) = (&self.guest.files, request.freezes && self.can_freeze().await);
        let run_state = &self.guest.run_state;
        let pause = match request.pauses {
            true => Some(run_state.announce(self.client, Reason::Capture).await?),
            false => None,
        };
        if freezes {
            File::create(&files.frozen)?;
        }
        let flush = flush_time(self.guest.spec().map_or(0, |spec| spec.be.memory_mib()));
        if freezes || request.pauses {
            self.begun = Some(Instant::now());
            guard::spawn(guests, self.guest, flush)
                .map_err(|error| format!("cannot start the thaw guard: {error}"))?;
        }
        if freezes {
            let frozen = self.guest.agent.freeze(FREEZE_LIMIT + flush).await;
            // The hold must count as late before the guard ends it.
            self.begun = self.begun.map(|begun| begun + flush.min(begun.elapsed()).saturating_sub(GUARD_LAG));
            let _or_the_guard_waits_longer =
                File::options().write(true).open(&files.frozen).and_then(|marker| marker.set_len(1));
            match frozen {
                Ok(count) => self.frozen = count,
                // An agent that fails thaws what it has frozen.
                Err(error @ AgentError::Refused) => remove_file(&files.frozen).map(|()| self.warn(error))?,
                Err(error) => self.warn(error),
            }
        }
        if let Some(announced) = pause {
            run_state.pause(self.client, announced).await?;
        }
        Ok(())
    }

    /// Resumes and thaws the guest. Returns whether its file systems were frozen until now.
    pub(in crate::hypervisor::qemu) async fn end(&mut self) -> Result<bool, Failure> {
        let is_late = self.begun.is_some_and(|begun| begun.elapsed() >= HOLD_LIMIT);
        let resumed = self.guest.run_state.release(self.client, Reason::Capture).await;
        let thawed = undo::thaw(&self.guest.files, &self.guest.agent).await;
        undo::recover(self.guest);
        resumed?;
        if is_late {
            return Err(format!(
                "the storage took longer than the {} s for which a guest may be held",
                HOLD_LIMIT.as_secs()
            )
            .into());
        }
        let warn = |error| {
            self.warnings
                .push(format!("the guest may still be frozen, and the node keeps trying to thaw it: {error}"))
        };
        Ok(thawed.map_err(warn).is_ok_and(|count| count > 0) && self.frozen > 0)
    }
}
