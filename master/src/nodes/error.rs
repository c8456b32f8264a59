//! Errors of node calls: distinguishes an unreachable node from one that refused, and builds the message for each.

use std::{error::Error, time::Duration};

use muster_proto::transport::{EPOCH_SEEN, describe, dial_error, is_incompatible, unanswered};
use tonic::{Code, Status};

use super::{limits::words, shared::Shared};

/// Texts by which the gRPC library says, as if the server had answered, that an answer broke off.
const BROKEN_OFF: [&str; 2] = ["missing grpc-status trailer", "Unexpected EOF decoding stream"];

/// What makes a node obey this master again, run there as root.
pub const TRUST_COMMAND: &str = "muster-noded trust-master KEY (gnt-cluster info shows KEY)";

/// The reason why a call returned no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection, or it was lost, or no answer in time (hook rule R3).
    #[error("{0}")]
    NotReached(String),
    /// The daemon is there, but speaks another protocol. Unlike silence, this denies an operation (hook rule R3).
    #[error("{0}")]
    Incompatible(String),
    /// The daemon answered with an error.
    #[error("{message}")]
    Refused {
        code: Code,
        message: String,
        /// The epoch that the node has seen, where it refuses this master because that one is higher, or knows another
        /// master key.
        newer_epoch: Option<u64>,
    },
}

impl CallError {
    /// An answer of the daemon that is of no use.
    pub(super) fn refused(code: Code, message: String) -> Self {
        CallError::Refused { code, message, newer_epoch: None }
    }

    /// The epoch of the newer master that the node obeys.
    pub fn newer_epoch(&self) -> Option<u64> {
        match self {
            CallError::Refused { newer_epoch, .. } => *newer_epoch,
            CallError::NotReached(_) | CallError::Incompatible(_) => None,
        }
    }
}

impl Shared {
    /// The error behind a status.
    pub(super) fn error(&self, status: &Status) -> CallError {
        self.error_after(Duration::ZERO, status)
    }

    /// The same for a call on whose connection nothing was heard for so long.
    pub(super) fn error_after(&self, quiet: Duration, status: &Status) -> CallError {
        if not_reached(status) {
            return CallError::NotReached(self.lost_words(quiet, status));
        }
        if is_incompatible(status) {
            return CallError::Incompatible(describe(status));
        }
        let own = self.office.load().epoch;
        // A starting master may have passed on to a higher epoch while a call of the lower one was under way.
        let newer_epoch = epoch_seen(status).filter(|seen| *seen > own);
        let message = match newer_epoch {
            Some(seen) => format!(
                "has accepted a newer master (epoch {seen}) than this one (epoch {own}); if no other master runs, run as root on that host: {TRUST_COMMAND}"
            ),
            None => describe(status),
        };
        CallError::Refused { code: status.code(), message, newer_epoch }
    }

    fn lost_words(&self, quiet: Duration, status: &Status) -> String {
        if status.code() == Code::Unauthenticated && !unanswered(status) {
            return format!("the node refused this master's certificate: {}", status.message());
        }
        if dial_error(status).is_none() {
            let outermost: &(dyn Error + 'static) = status;
            let mut causes = std::iter::successors(Some(outermost), |error| (**error).source());
            let limit = self.limits().keepalive.limit;
            // Calls in the middle of their answer only hear that the connection is gone.
            let given_up = |text: String| {
                text.contains("keep-alive timed out") || text.contains("broken pipe") && quiet >= limit
            };
            if causes.any(|error| given_up(error.to_string())) {
                return format!("connection lost: no answer to pings for {}", words(limit));
            }
            if broken_off(status) {
                return "connection lost: the response was cut off".to_owned();
            }
        }
        describe(status)
    }
}

/// The epoch that a node has seen which refuses a master, or that of a master candidate.
pub(crate) fn epoch_seen(status: &Status) -> Option<u64> {
    status.metadata().get(EPOCH_SEEN)?.to_str().ok()?.parse().ok()
}

/// Whether the daemon gave no answer of its own.
///
/// A certificate that the daemon's gate refuses is the same trouble as one refused in the handshake (R3).
fn not_reached(status: &Status) -> bool {
    let as_lost = matches!(status.code(), Code::Unavailable | Code::Cancelled | Code::Unauthenticated);
    as_lost || unanswered(status) || broken_off(status)
}

fn broken_off(status: &Status) -> bool {
    matches!(status.code(), Code::Unknown | Code::Internal)
        && BROKEN_OFF.iter().any(|text| status.message().contains(text))
}
