//! Judges the dates of the certificates that a node reports. Pure: the master's time is an input.
//!
//! The master signs by its own clock, so that clock decides what is due, and one renewal always ends the need. The node's
//! clock can only object: QEMU checks the data certificate by it.

use muster_proto::{
    transport::{START_EARLIER, Validity, leaf_expiry_ms},
    v1,
};

use crate::pki::cluster_keys::moment;

pub(crate) const DAY_MS: u64 = 86_400_000;

/// The reason why a certificate is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lapse {
    NotValidYet,
    Expired,
}

pub(crate) fn lapse(dates: v1::CertificateDates, now_ms: u64) -> Option<Lapse> {
    if now_ms < dates.not_before_ms {
        return Some(Lapse::NotValidYet);
    }
    (now_ms > dates.not_after_ms).then_some(Lapse::Expired)
}

/// Returns the dates of a certificate that is signed at this time.
fn signed_at(now_ms: u64) -> v1::CertificateDates {
    let not_before_ms = now_ms.saturating_sub(START_EARLIER.whole_seconds().unsigned_abs() * 1000);
    v1::CertificateDates { not_before_ms, not_after_ms: leaf_expiry_ms(now_ms) }
}

/// Whether the node runs guests and has no data certificate.
pub(crate) fn lacks_data_certificate(state: &v1::NodeState) -> bool {
    state.certificate.is_some() && !state.hooks_only && state.data_certificate.is_none()
}

/// Whether the node's data certificate is invalid by both clocks, so that no mirror can connect until it is renewed.
pub(crate) fn has_lapsed(state: &v1::NodeState, now_ms: u64) -> bool {
    // Both certificates are renewed together, so the node's own stands for a missing data certificate.
    let dates = state.data_certificate.or(state.certificate);
    dates.is_some_and(|dates| lapse(dates, now_ms).is_some() && lapse(dates, state.now_ms).is_some())
}

/// Whether a node should get new certificates now. A node that has none at all is not renewed, but added.
pub(crate) fn is_renewal_due(state: &v1::NodeState, gets_data_certificate: bool, now_ms: u64) -> bool {
    let Some(own) = state.certificate else { return false };
    let is_due = |dates: v1::CertificateDates| {
        let validity =
            Validity { not_before: moment(dates.not_before_ms), not_after: moment(dates.not_after_ms) };
        validity.renewal_due(moment(now_ms))
    };
    let is_data_due = lacks_data_certificate(state) || state.data_certificate.is_some_and(is_due);
    if !(is_due(own) || (is_data_due && gets_data_certificate)) {
        return false;
    }
    // If the master's clock is the wrong one, a renewal would replace certificates that work with some that do not.
    lapse(signed_at(now_ms), state.now_ms).is_none() || has_lapsed(state, now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(days: i64) -> u64 {
        (20_000 + days).unsigned_abs() * DAY_MS
    }

    /// Returns the state of a node whose certificates were signed on day 0.
    fn state(node_day: i64) -> v1::NodeState {
        v1::NodeState {
            now_ms: day(node_day),
            certificate: Some(signed_at(day(0))),
            data_certificate: Some(signed_at(day(0))),
            ..v1::NodeState::default()
        }
    }

    #[test]
    fn the_masters_clock_decides_and_the_nodes_clock_can_object() {
        for (master_day, node_day, is_due, is_lapsed) in [
            (0, 0, false, false),
            (241, 241, false, false),
            (244, 244, true, false),
            (400, 400, true, true),
            (-30, -30, true, true),
            // Only the node's clock is wrong.
            (0, 400, false, false),
            (0, -400, false, false),
            // Only the master's is.
            (400, 0, false, false),
            (-400, 0, false, false),
            // The clocks differ, but the present certificates work by neither.
            (410, 400, true, true),
        ] {
            let state = state(node_day);
            let found = (is_renewal_due(&state, true, day(master_day)), has_lapsed(&state, day(master_day)));
            assert_eq!(found, (is_due, is_lapsed), "master on day {master_day}, {state:?}");
        }
    }

    #[test]
    fn a_data_certificate_is_due_by_itself_unless_the_node_gets_none() {
        for data_certificate in [None, Some(signed_at(day(365))), Some(signed_at(day(-300)))] {
            let state = v1::NodeState { data_certificate, ..state(0) };
            assert!(is_renewal_due(&state, true, day(0)));
            assert!(!is_renewal_due(&state, false, day(0)));
        }
        let hooks_only = v1::NodeState { hooks_only: true, data_certificate: None, ..state(0) };
        assert!(!is_renewal_due(&hooks_only, true, day(0)));
        assert!(!is_renewal_due(&v1::NodeState::default(), true, day(0)));
    }
}
