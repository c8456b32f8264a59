//! The limits of a migration, and its progress as reported by QEMU.

use muster_core::calls::MigrationLimits;
use serde_json::{Value, json};

use super::{super::HypervisorError, ask, guest::Guest, status};
use crate::qmp::Qmp;

/// QEMU's default for the longest pause.
const DOWNTIME_DEFAULT_MS: u32 = 300;
/// A bandwidth that no network reaches. QEMU's default is 128 MiB/s.
const UNLIMITED_MIB_S: u32 = 1 << 20;

/// Returns the longest pause that QEMU may plan.
pub(super) fn downtime_ms(limits: MigrationLimits) -> u32 {
    if limits.downtime_ms == 0 { DOWNTIME_DEFAULT_MS } else { limits.downtime_ms }
}

/// Returns the arguments of `migrate-set-parameters`. Both are always set, because QEMU keeps the limits of a failed
/// attempt.
pub(super) fn parameters(limits: MigrationLimits) -> Value {
    let mib_s = if limits.bandwidth_mib_s == 0 { UNLIMITED_MIB_S } else { limits.bandwidth_mib_s };
    json!({ "max-bandwidth": u64::from(mib_s) << 20, "downtime-limit": downtime_ms(limits) })
}

/// The stage of a migration, derived from QEMU's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Nothing is sent.
    None,
    /// The guest computes and is sent.
    Going,
    /// The guest is stopped, and all but the last of it was sent.
    Ready,
    /// The last of it is sent.
    Leaving,
    /// It was given up, or it failed.
    Over,
    /// The receiver has it.
    Completed,
}

/// A migration as reported by QEMU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Migration {
    pub(super) stage: Stage,
    pub(super) sent: u64,
    pub(super) remaining: u64,
    pub(super) total: u64,
    /// How often QEMU has collected the changed pages.
    pub(super) syncs: u64,
    /// The share of time in which auto-converge keeps the guest's CPUs from running.
    pub(super) throttle_percent: u64,
    pub(super) dirty_bytes_per_second: u64,
    pub(super) words: String,
}

impl Migration {
    fn parse(value: &Value) -> Self {
        let stage = match value.get("status").and_then(Value::as_str) {
            None | Some("none") => Stage::None,
            Some("setup" | "active" | "wait-unplug") => Stage::Going,
            Some("pre-switchover") => Stage::Ready,
            Some("completed") => Stage::Completed,
            Some("failed" | "cancelled") => Stage::Over,
            // Also while it is being given up: that is over soon.
            Some(_) => Stage::Leaving,
        };
        let ram = |name: &str| value["ram"][name].as_u64().unwrap_or_default();
        let words = value.get("error-desc").and_then(Value::as_str).unwrap_or("QEMU reported no reason");
        let (sent, remaining, total) = (ram("transferred"), ram("remaining"), ram("total"));
        Migration {
            stage,
            sent,
            remaining,
            total,
            syncs: ram("dirty-sync-count"),
            throttle_percent: value["cpu-throttle-percentage"].as_u64().unwrap_or_default(),
            dirty_bytes_per_second: ram("dirty-pages-rate").saturating_mul(ram("page-size")),
            words: words.to_owned(),
        }
    }

    pub(super) async fn look(guest: &Guest, client: &Qmp) -> Result<Self, HypervisorError> {
        let mut migration = Self::parse(&ask(guest, client, "query-migrate", Value::Null).await?);
        // A guest that arrived here says so for as long as it is not sent on.
        let is_sent = |status: &str| matches!(status, "finish-migrate" | "postmigrate");
        if migration.stage == Stage::Completed && !is_sent(&status(guest, client).await?) {
            migration.stage = Stage::None;
        }
        Ok(migration)
    }
}

#[cfg(test)]
mod tests {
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
            (json!({ "status": "cancelling" }), Stage::Leaving),
            (json!({ "status": "cancelled" }), Stage::Over),
            (json!({ "status": "failed" }), Stage::Over),
            (json!({ "status": "completed" }), Stage::Completed),
        ];
        for (told, expected) in stages {
            assert_eq!(Migration::parse(&told).stage, expected, "{told}");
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
        assert_eq!(Migration::parse(&told), expected);
    }
}
