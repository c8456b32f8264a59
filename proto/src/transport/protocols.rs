//! Versions of the protocol between the master and the node daemons.
//!
//! Protocol 5 is that of release 0.4.0.
//!
//! Raise `newest` when the other side must understand a change to act correctly, and `oldest` only when the code for an older
//! protocol is removed. A field that may be ignored needs neither.

use muster_host::VERSION;
use tonic::{Status, metadata::MetadataValue};

use crate::v1::ProtocolRange;

/// The protocols that this release speaks.
pub const PROTOCOLS: ProtocolRange = ProtocolRange { oldest: 5, newest: 5 };
/// Metadata key of a node's refusal of a master whose protocol it does not speak.
const INCOMPATIBLE: &str = "muster-incompatible";

/// Checks the protocols that the other daemon has reported. `own` and `other` name the two daemons in the error.
pub fn check_protocols(
    own: &str,
    (other, release): (&str, &str),
    reported: Option<ProtocolRange>,
) -> Result<(), String> {
    let Some(ProtocolRange { oldest, newest }) = reported else {
        return Err(format!(
            "{other} runs Muster {release:.32}, which reports no protocol, and {own} runs {VERSION}: upgrade {other}"
        ));
    };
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
        let silent = check_protocols("the master", ("node2", "0.1.0"), None).unwrap_err();
        assert!(
            silent.starts_with("node2 runs Muster 0.1.0") && silent.ends_with(": upgrade node2"),
            "{silent}"
        );
        assert!(check(2, 4).unwrap_err().ends_with(": upgrade node2"));
        let newer = check(98, 99).unwrap_err();
        assert!(newer.starts_with("node2 runs Muster 9.0.0 with protocol 98, "), "{newer}");
        assert!(newer.ends_with(": upgrade the master"), "{newer}");
    }
}
