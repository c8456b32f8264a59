//! The cause of a refused call, in its metadata.

use muster_core::refusal::{Cause, ObjectName, Reason, Refusal};
use tonic::{Code, Status, metadata::MetadataValue};

pub(super) const REASON: &str = "muster-reason";
const OBJECT_KIND: &str = "muster-object-kind";
const OBJECT_NAME: &str = "muster-object-name";

/// Longer than any valid name, and far below the limit of HTTP/2 headers.
const NAME_BYTES_MAX: usize = 512;

/// Returns the status of a refusal.
pub fn refusal_status(code: Code, refusal: Refusal) -> Status {
    with_cause(Status::new(code, refusal.message), &refusal.cause)
}

/// Returns the status of a refusal that follows from the cluster's state.
pub fn unmet(refusal: Refusal) -> Status {
    refusal_status(Code::FailedPrecondition, refusal)
}

/// Sets the cause. A name that metadata cannot hold is left out.
pub fn with_cause(mut status: Status, cause: &Cause) -> Status {
    let metadata = status.metadata_mut();
    metadata.insert(REASON, MetadataValue::from_static(cause.reason.as_str()));
    if let Some(ObjectName { kind, name }) = &cause.object
        && name.len() <= NAME_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_graphic())
        && let (Ok(kind), Ok(name)) = (kind.parse(), name.parse())
    {
        metadata.insert(OBJECT_KIND, kind);
        metadata.insert(OBJECT_NAME, name);
    }
    status
}

/// Reads a refusal from a status. Without a reason of its own, it has that of its code.
pub fn refusal_of(status: &Status) -> Refusal {
    const BY_CODE: [(Code, Reason); 8] = [
        (Code::InvalidArgument, Reason::InvalidArgument),
        (Code::OutOfRange, Reason::InvalidArgument),
        (Code::NotFound, Reason::NotFound),
        (Code::AlreadyExists, Reason::AlreadyExists),
        (Code::PermissionDenied, Reason::PermissionDenied),
        (Code::Unauthenticated, Reason::Unauthenticated),
        (Code::ResourceExhausted, Reason::Busy),
        (Code::Unavailable, Reason::Busy),
    ];
    let text = |key| status.metadata().get(key)?.to_str().ok();
    let own = Reason::ALL.iter().find(|reason| text(REASON) == Some(reason.as_str()));
    let implied = BY_CODE.iter().find(|(code, _)| *code == status.code()).map(|(_, reason)| reason);
    let object = text(OBJECT_KIND).zip(text(OBJECT_NAME));
    let cause = Cause {
        reason: own.or(implied).copied().unwrap_or(Reason::Other),
        object: object.map(|(kind, name)| ObjectName { kind: kind.to_owned(), name: name.to_owned() }),
    };
    Refusal { message: status.message().to_owned(), cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_keeps_the_cause_but_no_name_that_would_break_its_headers() {
        let refusal = |name: &str| Refusal::in_use("no".to_owned()).about("storage pool", name);
        assert_eq!(refusal_of(&unmet(refusal("ceph"))), refusal("ceph"));
        for name in ["a\nb", "é", " a", &"a".repeat(10_000)] {
            assert_eq!(refusal_of(&unmet(refusal(name))).cause, Reason::InUse.into());
        }
    }
}
