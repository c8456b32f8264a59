//! Responses of a master daemon that is not the current master, with a message for users and metadata for programs.

use std::time::Duration;

use muster_core::refusal::Reason;
use tonic::{Status, metadata::MetadataValue};

/// Names the master; empty where there is none at present.
const MASTER: &str = "muster-master";

/// Metadata of [`redirect`]: the master's node, and its `HOST:PORT`.
pub(super) const MASTER_NODE: &str = "muster-master-node";
pub(super) const MASTER_ADDRESS: &str = "muster-master-address";

/// Metadata of [`no_cluster`]: the daemon's release.
const RELEASE: &str = "muster-release";

/// Metadata of an answer: what the caller should know although it was answered.
pub const WARNING: &str = "muster-warning";

/// Refuses a call because the master is another one.
pub fn not_the_master(master: &str) -> Status {
    with_master(Status::failed_precondition(format!("not the master: the master is {master}")), master)
}

/// As [`not_the_master`], with the master's node and `HOST:PORT` as separate metadata.
pub fn redirect(node: &str, address: &str) -> Status {
    let mut status = not_the_master(&format!("{node} ({address})"));
    for (key, value) in [(MASTER_NODE, node), (MASTER_ADDRESS, address)] {
        if let Ok(value) = value.parse() {
            status.metadata_mut().insert(key, value);
        }
    }
    status
}

/// The master candidates elect a master within this time, also on busy hosts; otherwise too few of them are there.
pub const ELECTION_LIMIT: Duration = Duration::from_secs(15);

/// Refuses a call while there has been no master for so long: who asks may wait for one that is being elected.
pub fn no_master(since: Duration) -> Status {
    let refused = if since < ELECTION_LIMIT {
        Status::unavailable(
            "there is no master at present: the master candidates should elect one within seconds; if they do \
             not, gnt-cluster master-failover shows why",
        )
    } else {
        Status::failed_precondition(format!(
            "there has been no master for {} s: too few master candidates respond; gnt-cluster master-failover shows why",
            since.as_secs()
        ))
    };
    with_master(refused, "")
}

/// Refuses a call on a host without the cluster's configuration.
pub fn not_a_candidate() -> Status {
    let text = "this host is not a master candidate, so run the command on one (to make it one, run on the master: \
     gnt-node modify --master-candidate yes NODE; if no host still has the configuration, restore a backup: \
     muster-masterd --restore FILE)";
    with_master(Status::failed_precondition(text), "")
}

/// Whether a refusal is that of [`not_a_candidate`].
pub fn is_not_a_candidate(status: &Status) -> bool {
    is_not_the_master(status) && status.message() == not_a_candidate().message()
}

/// Refuses a call on a master daemon that has no cluster yet.
pub fn no_cluster() -> Status {
    let mut status = Status::failed_precondition("this host has no cluster: run `gnt-cluster init NAME`");
    status.metadata_mut().insert(RELEASE, MetadataValue::from_static(muster_host::VERSION));
    status
}

/// Returns the release of the daemon that answered [`no_cluster`]; `None` for any other status.
pub fn release_without_cluster(status: &Status) -> Option<&str> {
    status.metadata().get(RELEASE)?.to_str().ok()
}

fn with_master(mut status: Status, master: &str) -> Status {
    let value = MetadataValue::try_from(master).unwrap_or_else(|_| MetadataValue::from_static(""));
    status.metadata_mut().insert(MASTER, value);
    let reason = if master.is_empty() { Reason::NoMaster } else { Reason::NotMaster };
    super::cause::with_cause(status, &reason.into())
}

/// Whether the one that answered is not, or no longer, the master.
pub fn is_not_the_master(status: &Status) -> bool {
    status.metadata().contains_key(MASTER)
}

/// Whether it is not the master because another one is.
pub fn names_another_master(status: &Status) -> bool {
    status.metadata().get(MASTER).is_some_and(|master| !master.is_empty())
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn only_an_election_is_worth_waiting_for() {
        let (elects, elects_no_longer) = (no_master(ELECTION_LIMIT / 2), no_master(ELECTION_LIMIT));
        assert_eq!(elects.code(), Code::Unavailable);
        assert_eq!(elects_no_longer.code(), Code::FailedPrecondition);
        assert!(elects_no_longer.message().contains("no master for 15 s"), "{elects_no_longer}");
        for status in [elects, elects_no_longer] {
            assert!(is_not_the_master(&status) && !names_another_master(&status));
        }
    }
}
