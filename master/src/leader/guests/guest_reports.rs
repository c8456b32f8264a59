//! Prepares the nodes' reports of guests for clients. A node is not trusted, so texts and lists are bounded.

use std::time::Duration;

use muster_core::{
    devices::{DISKS_MAX, NICS_MAX},
    text::is_layout_control,
};
use muster_proto::v1;

use crate::nodes::load::is_starved;

/// The length of a UUID in text.
const UUID_CHARS: usize = 36;
/// Enough for any message of `strerror`, and for an I/O mode.
const PHRASE_CHARS_MAX: usize = 100;
/// A job's error may end with a program's output, which the job keeps in full.
const FAILURE_CHARS_MAX: usize = 400;

/// Removes control characters and cuts the text.
pub(crate) fn printable(text: &str, chars_max: usize) -> String {
    text.chars().filter(|c| !c.is_control() && !is_layout_control(*c)).take(chars_max).collect()
}

/// Returns the I/O error for which a guest is paused.
pub(crate) fn io_error(guest: &v1::GuestState) -> Option<v1::GuestIoError> {
    guest.io_error.as_ref().map(|error| v1::GuestIoError {
        volume_uuid: printable(&error.volume_uuid, UUID_CHARS),
        no_space: error.no_space,
        reason: printable(&error.reason, PHRASE_CHARS_MAX),
    })
}

pub(crate) fn crash_cause(guest: &v1::GuestState) -> Option<String> {
    Some(printable(&guest.crash_cause, PHRASE_CHARS_MAX)).filter(|cause| !cause.is_empty())
}

pub(crate) fn disk_io(guest: &v1::GuestState) -> String {
    printable(&guest.disk_io, PHRASE_CHARS_MAX)
}

/// Returns the counters of a guest, with its uptime advanced by the age of the report.
pub(crate) fn stats(guest: &v1::GuestState, age: Duration) -> Option<v1::GuestStats> {
    let stats = guest.stats.as_ref()?;
    let disks = stats.disks.iter().filter(|disk| disk.volume_uuid.len() == UUID_CHARS);
    let nics = stats.nics.iter().filter(|nic| nic.nic_uuid.len() == UUID_CHARS);
    // A device that was removed from the configuration stays in the guest until its next start.
    Some(v1::GuestStats {
        uptime_ms: stats.uptime_ms.saturating_add(crate::leader::reconcile::millis(age)),
        sampled_uptime_ms: stats.sampled_uptime_ms,
        cpu_ms: stats.cpu_ms,
        cpu_wait_ms: stats.cpu_wait_ms,
        vcpu_threads: stats.vcpu_threads,
        load: stats.load.map(|load| v1::GuestLoad { starved: is_starved(guest), ..load }),
        resident_bytes: stats.resident_bytes,
        disks: disks.take(2 * DISKS_MAX).cloned().collect(),
        nics: nics.take(2 * NICS_MAX).cloned().collect(),
    })
}

/// Reduces the last failure, which may quote a node, to one bounded line.
pub(crate) fn bounded_restart(restart: v1::RestartInfo) -> v1::RestartInfo {
    let one_line = |text: String| printable(&text.trim().replace(['\n', '\t'], " "), FAILURE_CHARS_MAX);
    v1::RestartInfo {
        last_failure: restart.last_failure.map(one_line),
        waiting_for: restart.waiting_for.map(one_line),
        ..restart
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_from_nodes_are_bounded_and_printable() {
        let noise = format!("No\u{1b}\u{202e} space{}", "x".repeat(10_000));
        let error = v1::GuestIoError { volume_uuid: noise.clone(), no_space: true, reason: noise.clone() };
        let guest = v1::GuestState { io_error: Some(error), disk_io: noise.clone(), ..Default::default() };
        let error = io_error(&guest).unwrap();
        for text in [error.volume_uuid, error.reason, disk_io(&guest)] {
            assert!(text.starts_with("No spacex") && text.len() <= PHRASE_CHARS_MAX, "{text}");
        }
        let restart = v1::RestartInfo { last_failure: Some(format!("a\n{noise}")), ..Default::default() };
        let failure = bounded_restart(restart).last_failure.unwrap();
        assert!(failure.starts_with("a No spacex") && failure.len() == FAILURE_CHARS_MAX, "{failure}");
    }

    #[test]
    fn uptime_includes_the_age_of_the_report_and_lists_are_bounded() {
        let disk = v1::GuestDiskStats { volume_uuid: uuid::Uuid::nil().to_string(), ..Default::default() };
        let nic = v1::GuestNicStats { nic_uuid: "x".repeat(1_000), ..Default::default() };
        let reported = v1::GuestStats {
            uptime_ms: 1_000,
            disks: vec![disk; 999],
            nics: vec![nic],
            ..Default::default()
        };
        let guest = v1::GuestState { stats: Some(reported), ..Default::default() };
        let shown = stats(&guest, Duration::from_secs(7)).unwrap();
        assert_eq!((shown.uptime_ms, shown.disks.len(), shown.nics.len()), (8_000, 2 * DISKS_MAX, 0));
    }
}
