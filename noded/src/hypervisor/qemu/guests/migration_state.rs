//! The limits of a migration, its progress as reported by QEMU, and the leftovers of one that failed.

use std::{fs, time::Duration};

use muster_core::calls::MigrationLimits;
use tokio::{sync::broadcast::Receiver, time::timeout};

use super::guest::{Guest, ask, status};
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::state::{
            files::{file_error, gone},
            run_state::Reason,
        },
    },
    qmp::{
        Event, Qmp,
        command::{self, Command},
        reply::{MigrationInfo, MigrationStatus, VmStatus},
    },
};

/// Between two looks at a migration.
pub(crate) const LOOK_PERIOD: Duration = Duration::from_millis(50);
/// QEMU's default for the longest pause.
const DOWNTIME_DEFAULT_MS: u32 = 300;
/// A bandwidth that no network reaches. QEMU's default is 128 MiB/s.
const UNLIMITED_MIB_S: u32 = 1 << 20;

/// Returns the longest pause that QEMU may plan.
pub(crate) fn downtime_ms(limits: MigrationLimits) -> u32 {
    if limits.downtime_ms == 0 { DOWNTIME_DEFAULT_MS } else { limits.downtime_ms }
}

/// Returns the command that sets the limits. Both are always set, because QEMU keeps the limits of a failed
/// attempt.
pub(crate) fn set_limits(limits: MigrationLimits) -> Command {
    let mib_s = if limits.bandwidth_mib_s == 0 { UNLIMITED_MIB_S } else { limits.bandwidth_mib_s };
    command::migrate_set_limits(u64::from(mib_s) << 20, downtime_ms(limits))
}

/// The stage of a migration, derived from QEMU's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Nothing is sent.
    None,
    /// The guest computes and is sent.
    Going,
    /// The guest is stopped, and all but the last of it was sent.
    Ready,
    /// The last of it is sent.
    Leaving,
    /// It is being given up.
    Ending,
    /// It was given up, or it failed.
    Over,
    /// The receiver has it.
    Completed,
}

/// A migration as reported by QEMU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Migration {
    pub(crate) stage: Stage,
    pub(crate) sent: u64,
    pub(crate) remaining: u64,
    pub(crate) total: u64,
    /// How often QEMU has collected the changed pages.
    pub(crate) syncs: u64,
    /// The share of time in which auto-converge keeps the guest's CPUs from running.
    pub(crate) throttle_percent: u64,
    pub(crate) dirty_bytes_per_second: u64,
    pub(crate) words: String,
}

impl Migration {
    pub(crate) fn of(info: MigrationInfo) -> Self {
        let stage = match info.status.unwrap_or(MigrationStatus::None) {
            MigrationStatus::None => Stage::None,
            MigrationStatus::Setup | MigrationStatus::Active | MigrationStatus::WaitUnplug => Stage::Going,
            MigrationStatus::PreSwitchover => Stage::Ready,
            MigrationStatus::Completed => Stage::Completed,
            MigrationStatus::Failed | MigrationStatus::Cancelled => Stage::Over,
            MigrationStatus::Cancelling | MigrationStatus::Failing => Stage::Ending,
            MigrationStatus::Other => Stage::Leaving,
        };
        Migration {
            stage,
            sent: info.ram.transferred,
            remaining: info.ram.remaining,
            total: info.ram.total,
            syncs: info.ram.dirty_sync_count,
            throttle_percent: info.cpu_throttle_percentage,
            dirty_bytes_per_second: info.ram.dirty_pages_rate.saturating_mul(info.ram.page_size),
            words: info.error_desc.unwrap_or_else(|| "QEMU reported no reason".to_owned()),
        }
    }

    pub(crate) async fn look(guest: &Guest, client: &Qmp) -> Result<Self, HypervisorError> {
        let mut migration = Self::of(ask(guest, client, command::query_migrate()).await?);
        // A guest that arrived here says so for as long as it is not sent on.
        let is_sent = |status| matches!(status, VmStatus::FinishMigrate | VmStatus::Postmigrate);
        if migration.stage == Stage::Completed && !is_sent(status(guest, client).await?) {
            migration.stage = Stage::None;
        }
        Ok(migration)
    }
}

/// Waits until a migration's status changes, or for a short period. A paused guest must not wait for the next poll.
pub(crate) async fn next_look(events: &mut Receiver<Event>) {
    let changed = async { while events.recv().await.is_ok_and(|event| event.name != "MIGRATION") {} };
    let _or_polled = timeout(LOOK_PERIOD, changed).await;
}

/// Refuses a guest that is being sent or has been sent, and removes what a failed migration has left.
pub(crate) async fn leave(guest: &Guest, client: &Qmp, status: VmStatus) -> Result<(), HypervisorError> {
    let sending = &guest.files.sending;
    if status == VmStatus::Postmigrate || sending.exists() {
        if !matches!(Migration::look(guest, client).await?.stage, Stage::None | Stage::Over) {
            let words = "it is paused for a migration to another node, and cannot be resumed here";
            return Err(HypervisorError::Control { instance: guest.instance, words: words.to_owned() });
        }
        gone(fs::remove_file(sending)).map_err(|source| file_error("remove", sending, source))?;
    }
    guest.run_state.withdraw(&[Reason::Migration]).await
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_migration_is_read_as_qemu_tells_it() {
        let stages = [
            (json!({}), Stage::None),
            (json!({ "status": "none" }), Stage::None),
            (json!({ "status": "setup" }), Stage::Going),
            (json!({ "status": "active" }), Stage::Going),
            (json!({ "status": "pre-switchover" }), Stage::Ready),
            (json!({ "status": "device" }), Stage::Leaving),
            (json!({ "status": "cancelling" }), Stage::Ending),
            (json!({ "status": "failing" }), Stage::Ending),
            (json!({ "status": "cancelled" }), Stage::Over),
            (json!({ "status": "failed" }), Stage::Over),
            (json!({ "status": "completed" }), Stage::Completed),
            (json!({ "status": "completed", "ram": { "remaining": -1 } }), Stage::Completed),
        ];
        for (told, expected) in stages {
            assert_eq!(Migration::of(from_value(told.clone()).unwrap()).stage, expected, "{told}");
        }
        let told = json!({
            "status": "active", "error-desc": "no route", "cpu-throttle-percentage": 20,
            "ram": { "transferred": 7, "remaining": 3, "total": 9, "dirty-sync-count": 2, "dirty-pages-rate": 2, "page-size": 4096 },
        });
        let expected = Migration {
            stage: Stage::Going,
            sent: 7,
            remaining: 3,
            total: 9,
            syncs: 2,
            throttle_percent: 20,
            dirty_bytes_per_second: 8192,
            words: "no route".to_owned(),
        };
        assert_eq!(Migration::of(from_value(told).unwrap()), expected);
    }
}
