//! A member that can't go on says so.

use uuid::Uuid;

use super::group::{Group, until};
use super::store::PANIC;
use crate::{
    encoding::encode,
    types::{LogId, MemberId, SnapshotMeta, Vote, leader_of},
};

/// A panic ends only its own task, so the daemon would otherwise keep acting as the leader.
#[tokio::test]
async fn a_leader_whose_library_panics_has_failed_and_leads_no_more() {
    let group = Group::of(&["a"]).await;
    // The library asserts that no copy is of a later term than its sender.
    let vote = Vote::new_committed(7, MemberId(Uuid::max()));
    let last_log_id = Some(LogId::new(leader_of(8, Uuid::max()), 100));
    let message = encode(&(vote, SnapshotMeta { last_log_id, last_membership: Default::default() }));
    group["a"].receive_copy(&message, &group.directory("copy")).await.ok();
    let state = until(&group["a"], |state| state.failed.is_some()).await;
    assert_eq!(state.leads, None);
}

/// Later commits would be written without the ones that the panic lost.
#[tokio::test]
async fn a_store_that_panics_is_not_written_any_more() {
    let group = Group::of(&["a"]).await;
    group.commit("a", PANIC).await;
    until(&group["a"], |state| state.failed.is_some()).await;
    group["a"].write_out().unwrap_err();
}
