//! The handshake between the master and a node daemon. A protocol's number is a [`Level`].

use muster_host::{Level, VERSION};
use tonic::{Status, metadata::MetadataValue};

use crate::v1::ProtocolRange;

/// The protocols that this release speaks.
pub const PROTOCOLS: ProtocolRange = protocols_from(Level::PREVIOUS);
/// Metadata key of a node's refusal of a master whose protocol it does not speak.
const INCOMPATIBLE: &str = "muster-incompatible";

/// Returns the protocols of a master whose cluster has this level.
pub const fn protocols_from(level: Level) -> ProtocolRange {
    ProtocolRange { oldest: level.number, newest: Level::CURRENT.number }
}

/// Checks the protocols that the other daemon has reported. `own` and `other` name the two daemons in the error.
pub fn check_protocols(
    (own, spoken): (&str, ProtocolRange),
    (other, release): (&str, &str),
    reported: Option<ProtocolRange>,
) -> Result<(), String> {
    let Some(ProtocolRange { oldest, newest }) = reported else {
        return Err(format!(
            "{other} runs Muster {release:.32}, which reports no protocol, and {own} runs {VERSION}: upgrade {other}"
        ));
    };
    let (theirs, ours, older) = if newest < spoken.oldest {
        (newest, spoken.oldest, other)
    } else if oldest > spoken.newest {
        (oldest, spoken.newest, own)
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
            check_protocols(
                ("the master", PROTOCOLS),
                ("node2", "9.0.0"),
                Some(ProtocolRange { oldest, newest }),
            )
        };
        assert_eq!(check(1, PROTOCOLS.oldest), Ok(()));
        assert_eq!(check(PROTOCOLS.newest, 99), Ok(()));
        let silent = check_protocols(("the master", PROTOCOLS), ("node2", "0.1.0"), None).unwrap_err();
        assert!(
            silent.starts_with("node2 runs Muster 0.1.0") && silent.ends_with(": upgrade node2"),
            "{silent}"
        );
        assert!(check(2, 4).unwrap_err().ends_with(": upgrade node2"));
        let previous = Some(ProtocolRange { oldest: 2, newest: Level::PREVIOUS.number });
        let raised =
            check_protocols(("the master", protocols_from(Level::CURRENT)), ("node2", "0.4.0"), previous);
        assert!(raised.unwrap_err().ends_with(": upgrade node2"));
        let newer = check(98, 99).unwrap_err();
        assert!(newer.starts_with("node2 runs Muster 9.0.0 with protocol 98, "), "{newer}");
        assert!(newer.ends_with(": upgrade the master"), "{newer}");
    }
}
