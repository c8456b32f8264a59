//! What a group goes through: members come, go, die and return.

use std::{fs, time::Duration};

use super::{
    group::{Group, contact, until},
    store::{TestStore, entries},
};
use crate::{CommitError, ReplicaError, Survey, recover};

fn names<const N: usize>(names: [&str; N]) -> std::collections::BTreeSet<String> {
    names.map(str::to_owned).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_keeps_what_it_committed() {
    let mut group = Group::of(&["a"]).await;
    let state = group["a"].state();
    let term = state.leads.unwrap();
    assert_eq!((state.leader, state.term), (Some(group["a"].id()), term));
    group.commit("a", "1").await;
    group["a"].confirm(term).await.unwrap();
    assert_eq!(group["a"].quorum_age(), Some(Duration::ZERO));
    assert_eq!(group["a"].commit(term + 1, b"2".into()).await, Err(CommitError::NotLeader));
    assert!(matches!(group["a"].found(contact("a")).await, Err(ReplicaError::Refused { .. })));
    let id = group["a"].id();
    group.stop("a").await;
    group.start("a").await.unwrap();
    assert_eq!(group["a"].id(), id);
    group.commit("a", "3").await;
    assert!(group["a"].state().term > term, "a restarted leader went on in its old term");
    group.has("a", &["1", "3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_member_takes_over_with_all_that_was_answered() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    assert_eq!(group.voters("a"), names(["a", "b", "c"]));
    for entry in ["1", "2", "3"] {
        group.commit("a", entry).await;
    }
    let old = group["a"].state().leads.unwrap();
    assert!(group["a"].quorum_age().is_some() && group["b"].quorum_age().is_none());
    group.stop("a").await;
    let next = group.leader().await;
    assert!(group[next].state().leads.unwrap() > old);
    group[next].write_out().unwrap();
    assert_eq!(
        entries(&group.directory(next).join("store.db")),
        ["1", "2", "3"],
        "{next} leads without them"
    );
    group.commit(next, "4").await;
    group.start("a").await.unwrap();
    for name in ["a", "b", "c"] {
        group.has(name, &["1", "2", "3", "4"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_disk_joins_as_a_new_one() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    let lost = group["c"].id();
    group.stop("c").await;
    // Enough for the log to be cut, so that a new member needs a copy.
    let term = group["a"].state().leads.unwrap();
    for _ in 0..70 {
        let commits = (0..100).map(|_| group["a"].commit(term, b"x".into()));
        futures::future::try_join_all(commits).await.unwrap();
    }
    fs::remove_dir_all(group.directory("c")).unwrap();
    group.start("c").await.unwrap();
    assert_ne!(group["c"].id(), lost);
    group["a"].remove(lost).await.unwrap();
    assert_eq!(group.voters("a").len(), 1, "with two members one votes");
    group["a"].remove(lost).await.unwrap();
    group["a"].add(group["c"].id(), contact("c"), Duration::from_secs(60)).await.unwrap();
    assert_eq!(group.voters("a"), names(["a", "b", "c"]));
    group.has("c", &["x"; 7000]).await;
    let left = fs::read_dir(group.directory("a")).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(
        left.into_iter().all(|name| !name.to_string_lossy().starts_with("copy")),
        "a copy was left behind"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leadership_is_handed_over() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    let ids = |group: &Group| ["a", "b", "c", "d"].map(|name| group[name].id());
    group.start("d").await.unwrap();
    let [a, b, c, d] = ids(&group);
    assert!(matches!(group["a"].hand_over(d).await, Err(ReplicaError::NotMember(_))));
    group["a"].hand_over(b).await.unwrap();
    group.commit("b", "1").await;
    assert!(matches!(group["a"].hand_over(c).await, Err(ReplicaError::NotLeader)));
    assert!(matches!(group["b"].remove(b).await, Err(ReplicaError::Leads)));
    // To a fourth member, which does not vote.
    group["b"].add(d, contact("d"), Duration::from_secs(60)).await.unwrap();
    assert_eq!(group.voters("b"), names(["a", "b", "c"]));
    group["b"].hand_over(d).await.unwrap();
    group.commit("d", "2").await;
    assert_eq!(group.voters("d").len(), 3);
    // With two members the only vote moves.
    group["d"].remove(a).await.unwrap();
    group["d"].remove(b).await.unwrap();
    assert_eq!(group.voters("d"), names(["d"]));
    group["d"].hand_over(c).await.unwrap();
    group.commit("c", "3").await;
    assert_eq!(group.voters("c"), names(["c"]));
    group["c"].hand_over(d).await.unwrap();
    group.commit("d", "4").await;
    group.has("c", &["1", "2", "3", "4"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_away_is_not_added() {
    let group = Group::of(&["a"]).await;
    let nobody = uuid::Uuid::new_v4();
    let added = group["a"].add(nobody, contact("b"), Duration::from_millis(300)).await;
    assert!(matches!(added, Err(ReplicaError::NotInStep(_))), "{added:?}");
    assert_eq!(group["a"].state().members.len(), 1);
    group.commit("a", "1").await;
}

/// "c" would come back with a list in which "d" is missing, and refuse its vote.
#[tokio::test(flavor = "multi_thread")]
async fn k4_members_change_only_while_the_others_hear_of_it() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    group.start("d").await.unwrap();
    let [b, c, d] = ["b", "c", "d"].map(|name| group[name].id());
    group.stop("c").await;
    let is_refused = |done| matches!(done, Err(ReplicaError::Away(away)) if away == ["c"]);
    assert!(is_refused(group["a"].remove(b).await));
    assert!(is_refused(group["a"].add(d, contact("d"), Duration::from_secs(60)).await));
    group["a"].remove(c).await.unwrap();
    group["a"].add(d, contact("d"), Duration::from_secs(60)).await.unwrap();
    assert_eq!(group.voters("a"), names(["a", "b", "d"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_changes_without_a_majority() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    let [b, c] = ["b", "c"].map(|name| group[name].id());
    group.stop("b").await;
    group.stop("c").await;
    for id in [b, c] {
        assert!(matches!(group["a"].remove(id).await, Err(ReplicaError::NoMajority)));
    }
    group.start("c").await.unwrap();
    let leader = group.leader().await;
    group.commit(leader, "1").await;
    group.has("c", &["1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_moved_is_reached_again() {
    let group = Group::of(&["a", "b", "c"]).await;
    let moved = crate::Contact { node: "elsewhere".to_owned(), ..contact("b") };
    group["a"].add(group["b"].id(), moved.clone(), Duration::from_secs(60)).await.unwrap();
    group.commit("a", "1").await;
    group.has("b", &["1"]).await;
    let id = group["b"].id();
    until(&group["c"], |state| state.members[&id].contact == moved).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_store_lost_is_applied_again() {
    let mut group = Group::of(&["a"]).await;
    group.commit("a", "1").await;
    group.stop("a").await;
    let store = group.directory("a").join("store.db");
    let old = fs::read(&store).unwrap();
    group.start("a").await.unwrap();
    group.commit("a", "2").await;
    group.commit("a", "3").await;
    group.stop("a").await;
    fs::write(&store, old).unwrap();
    group.start("a").await.unwrap();
    until(&group["a"], |state| state.leads.is_some()).await;
    group["a"].write_out().unwrap();
    assert_eq!(entries(&store), ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_founds_a_new_group() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    for entry in ["1", "2"] {
        group.commit("a", entry).await;
    }
    group.has("b", &["1", "2"]).await;
    let (old, term) = (group["b"].id(), group["b"].state().term);
    for name in ["a", "b", "c"] {
        group.stop(name).await;
    }
    let directory = group.directory("b");
    // Twice: it may be interrupted.
    for _ in 0..2 {
        let store = TestStore::open(&directory.join("store.db"));
        recover(&directory, Box::new(store), contact("b")).await.unwrap();
    }
    group.start("b").await.unwrap();
    group.commit("b", "3").await;
    assert_ne!(group["b"].id(), old);
    assert!(group["b"].state().term > term);
    assert_eq!(group["b"].state().members.len(), 1);
    group.start("d").await.unwrap();
    group["b"].add(group["d"].id(), contact("d"), Duration::from_secs(60)).await.unwrap();
    group.has("d", &["1", "2", "3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_knows_who_answers_and_who_has_more() {
    let mut group = Group::of(&["a", "b", "c", "d", "e"]).await;
    group.commit("a", "1").await;
    group.has("e", &["1"]).await;
    assert_eq!(group["e"].survey().await, Survey { has_majority: true, ..Survey::default() });
    group.stop("e").await;
    group.commit("a", "2").await;
    group.has("d", &["1", "2"]).await;
    for name in ["a", "b", "c"] {
        group.stop(name).await;
    }
    group.start("e").await.unwrap();
    until(&group["e"], |state| !state.members.is_empty()).await;
    let term = group["d"].state().term;
    let silent = || ["a", "b", "c"].map(str::to_owned).to_vec();
    let expected = Survey { has_majority: false, silent: silent(), ..Survey::default() };
    assert_eq!(group["d"].survey().await, expected);
    assert_eq!(group["e"].survey().await, Survey { newer: Some("d".to_owned()), ..expected });
    assert_eq!(group["d"].state().term, term, "it was no election");
    group.start("a").await.unwrap();
    assert!(group["e"].survey().await.has_majority);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_log_was_lost_joins_again_with_its_store() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    group.commit("a", "1").await;
    group.has("c", &["1"]).await;
    let old = group["c"].id();
    group.stop("c").await;
    fs::write(group.directory("c").join("log.db"), "").unwrap();
    assert!(matches!(group.start("c").await, Err(ReplicaError::Log(crate::LogError::Lost { .. }))));
    crate::forget_log(&group.directory("c")).unwrap();
    group.start("c").await.unwrap();
    group["a"].remove(old).await.unwrap();
    group["a"].add(group["c"].id(), contact("c"), Duration::from_secs(60)).await.unwrap();
    group.commit("a", "2").await;
    group.has("c", &["1", "2"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_store_ends_the_member_and_is_named() {
    let group = Group::of(&["a"]).await;
    let term = group["a"].state().leads.unwrap();
    // It is on the disks of a majority, and the store finds out later.
    group["a"].commit(term, b"broken".into()).await.unwrap();
    let state = until(&group["a"], |state| state.failed.is_some()).await;
    assert!(state.failed.as_ref().unwrap().contains("the store's disk is broken"), "{state:?}");
    assert_eq!(state.leads, None);
    assert!(matches!(group["a"].commit(term, b"more".into()).await, Err(CommitError::Failed(_))));
}

#[tokio::test]
async fn a_member_knows_its_group_as_soon_as_it_is_open() {
    let mut group = Group::of(&["a", "b"]).await;
    group.stop("b").await;
    group.start("b").await.unwrap();
    assert_eq!(group["b"].state().members.len(), 2);
}
