//! Decides when to give up a migration whose guest changes its memory faster than it is sent. Pure: the time is an input.
//!
//! QEMU's `dirty-sync-count` is no measure for that. On a fast network it rises many times a second, before auto-converge
//! has slowed the guest down, and QEMU 10 also raises it periodically within a long pass. The measure is the backlog, the
//! memory that is left to send after each sync. A migration continues while that shrinks or the throttle rises.

use std::{ops::ControlFlow, time::Duration};

use muster_core::calls::MigrationLimits;

use crate::hypervisor::qemu::guests::migration_state::{Migration, downtime_ms};

/// A migration is given up after this time without an improvement, if [`PASSES_MAX`] have been sent too.
const PATIENCE: Duration = Duration::from_secs(60);
/// QEMU 7.2 raises the throttle at every second pass, however long that takes.
const PASSES_MAX: u64 = 4;

/// The history of one migration.
#[derive(Debug, Default)]
pub(super) struct Convergence {
    syncs: u64,
    /// Passes after the first.
    repeats: u64,
    /// The count of sent bytes at which the current pass is mostly sent.
    pass_end: u64,
    /// Absent during the first pass.
    best: Option<Improvement>,
}

/// The last improvement of a migration.
#[derive(Debug, Clone, Copy)]
struct Improvement {
    at: Duration,
    sent: u64,
    backlog: u64,
    throttle_percent: u64,
}

impl Convergence {
    /// Returns the number of the current pass over the memory, from 1.
    pub(super) fn pass(&self) -> u64 {
        self.repeats + 1
    }

    /// Takes QEMU's next report, and breaks if the migration will not converge.
    pub(super) fn observe(&mut self, at: Duration, now: &Migration) -> ControlFlow<()> {
        if std::mem::replace(&mut self.syncs, now.syncs) == now.syncs || now.syncs <= 1 {
            return ControlFlow::Continue(());
        }
        let (sent, backlog, throttle_percent) = (now.sent, now.remaining, now.throttle_percent);
        if sent >= self.pass_end {
            self.repeats += 1;
            self.pass_end = sent.saturating_add(backlog - backlog / 4);
        }
        let current = Improvement { at, sent, backlog, throttle_percent };
        let best = self.best.get_or_insert(current);
        if backlog < best.backlog - best.backlog / 20 || throttle_percent > best.throttle_percent {
            *best = current;
        }
        let has_waited = at.saturating_sub(best.at) >= PATIENCE;
        if has_waited && sent.saturating_sub(best.sent) >= backlog.saturating_mul(PASSES_MAX) {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

/// Explains why a migration was given up, and names the parameters that help.
pub(super) fn diverges(now: &Migration, limits: MigrationLimits) -> String {
    let bandwidth = match limits.bandwidth_mib_s {
        0 => String::new(),
        limit => format!(" or migration_bandwidth (now {limit} MiB/s; 0 for no limit)"),
    };
    format!(
        "the migration does not converge: the guest modifies its memory faster than it is transferred, with {} MiB left \
         to send and its CPUs throttled by {}%; raise the hypervisor parameter migration_downtime (now {} ms){bandwidth}, \
         or use gnt-instance failover",
        now.remaining.div_ceil(1 << 20),
        now.throttle_percent,
        downtime_ms(limits),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hypervisor::qemu::guests::migration_state::Stage;

    const MIB: u64 = 1 << 20;

    fn report(syncs: u64, sent_mib: u64, backlog_mib: u64, throttle_percent: u64) -> Migration {
        Migration {
            stage: Stage::Going,
            sent: sent_mib * MIB,
            remaining: backlog_mib * MIB,
            total: 65_536 * MIB,
            syncs,
            throttle_percent,
            dirty_bytes_per_second: 0,
            words: String::new(),
        }
    }

    /// Runs 5000 syncs, each with the backlog in MiB and the throttle that `state` gives for its time in seconds. Returns
    /// the second at which the migration is given up, and the last pass.
    fn run(period_ms: u64, mib_s: u64, state: impl Fn(u64) -> (u64, u64)) -> (Option<u64>, u64) {
        let mut convergence = Convergence::default();
        let given_up = (0..5000).map(|sync| (sync, sync * period_ms)).find(|(sync, ms)| {
            let (backlog, throttle) = state(ms / 1000);
            let now = report(sync + 2, ms * mib_s / 1000, backlog, throttle);
            convergence.observe(Duration::from_millis(*ms), &now).is_break()
        });
        (given_up.map(|(_, ms)| ms / 1000), convergence.pass())
    }

    #[test]
    fn short_passes_leave_time_for_the_throttle() {
        let (given_up, passes) = run(50, 2000, |second| (100, (second / 2 * 10).min(99)));
        assert_eq!((given_up, passes), (Some(20 + 60), 1602));
    }

    #[test]
    fn periodic_syncs_within_a_long_pass_do_not_end_a_migration_that_gains() {
        // Seven hours at 2 MiB/s, of which the guest takes half.
        assert_eq!(run(5000, 2, |second| (60_000 - second, 99)), (None, 3));
    }

    #[test]
    fn long_passes_leave_time_for_the_throttle() {
        let (given_up, _) = run(100_000, 100, |second| (10_000, (second / 200 * 10).min(99)));
        assert_eq!(given_up, Some(2000 + 400));
    }

    #[test]
    fn a_migration_that_is_never_throttled_ends_too() {
        assert_eq!(run(100, 100, |second| (10 + second % 2, 0)).0, Some(60));
    }

    #[test]
    fn the_first_pass_takes_as_long_as_it_needs() {
        let mut convergence = Convergence::default();
        for hour in 0..5 {
            let now = report(1, hour * 1000, 1, 0);
            assert!(convergence.observe(Duration::from_secs(hour * 3600), &now).is_continue());
        }
        assert_eq!(convergence.pass(), 1);
    }

    #[test]
    fn the_error_names_the_limits_that_can_be_raised() {
        let text = |bandwidth_mib_s| {
            diverges(&report(9, 9, 70, 99), MigrationLimits { bandwidth_mib_s, downtime_ms: 0 })
        };
        assert!(text(0).contains("migration_downtime (now 300 ms), or"), "{}", text(0));
        assert!(text(8).contains("or migration_bandwidth (now 8 MiB/s"), "{}", text(8));
    }
}
