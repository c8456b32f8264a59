//! Versions of the protocol between the master and the node daemons.
//!
//! | protocol | releases |
//! |---|---|
//! | 1 | 5759b74 |
//! | 2 | 8560023 |
//! | 3 | 0.2.0, which also speaks 2: see [`crate::convert::protocol2`] |
//! | 4 | 0.3.0, which also speaks 2 and 3: nodes confirm and list what they store, and copy disks to each other |
//! | 5 | 0.4.0, which also speaks 2 to 4: backups have a lineage, and a remote has one writer |
//!
//! Raise `newest` when the other side must understand a change to act correctly, and `oldest` only when the code for an older
//! protocol is removed. A field that may be ignored needs neither.

use muster_host::VERSION;
use tonic::{Status, metadata::MetadataValue};

use crate::v1::ProtocolRange;

/// The protocols that this release speaks.
pub const PROTOCOLS: ProtocolRange = ProtocolRange { oldest: 2, newest: 5 };
/// The protocol of release 8560023, which does not report it.
const UNREPORTED: ProtocolRange = ProtocolRange { oldest: 2, newest: 2 };
/// Metadata key of a node's refusal of a master whose protocol it does not speak.
const INCOMPATIBLE: &str = "muster-incompatible";

/// Returns the newest protocol that this daemon and a compatible other one both speak.
pub fn common_protocol(reported: Option<ProtocolRange>) -> u32 {
    reported.unwrap_or(UNREPORTED).newest.min(PROTOCOLS.newest)
}

/// Checks the protocols that the other daemon has reported. `own` and `other` name the two daemons in the error.
pub fn check_protocols(
    own: &str,
    (other, release): (&str, &str),
    reported: Option<ProtocolRange>,
) -> Result<(), String> {
    let ProtocolRange { oldest, newest } = reported.unwrap_or(UNREPORTED);
    let (theirs, ours, older) = if newest < PROTOCOLS.oldest {
        (newest, PROTOCOLS.oldest, other)
    } else if oldest > PROTOCOLS.newest {
        (oldest, PROTOCOLS.newest, own)
    } else {
        return Ok(());
    };
    Err(format!(
        "{other} runs Muster {release:.32} with protocol {theirs}, and {own} runs {VERSION} with protocol {ours}: upgrade {older}"
    ))
}

/// Makes a node's refusal of an incompatible master. Masters of every release take its code for an answer, not for silence, so
/// the node's guards are not skipped.
pub fn incompatible(message: String) -> Status {
    let mut status = Status::failed_precondition(message);
    status.metadata_mut().insert(INCOMPATIBLE, MetadataValue::from_static("1"));
    status
}

/// Whether a status was made by [`incompatible`].
pub fn is_incompatible(status: &Status) -> bool {
    status.metadata().contains_key(INCOMPATIBLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_must_overlap_and_the_older_side_is_named() {
        let check = |oldest, newest| {
            check_protocols("the master", ("node2", "9.0.0"), Some(ProtocolRange { oldest, newest }))
        };
        assert_eq!(check(1, PROTOCOLS.oldest), Ok(()));
        assert_eq!(check(PROTOCOLS.newest, 99), Ok(()));
        assert_eq!(check_protocols("the master", ("node2", "0.1.0"), None), Ok(()));
        assert!(check(1, 1).unwrap_err().ends_with(": upgrade node2"));
        let newer = check(98, 99).unwrap_err();
        assert!(newer.starts_with("node2 runs Muster 9.0.0 with protocol 98, "), "{newer}");
        assert!(newer.ends_with(": upgrade the master"), "{newer}");
    }
}
