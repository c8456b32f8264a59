//! Members of different releases: their encodings, and a group that is upgraded member by member.

use std::{collections::BTreeMap, time::Duration};

use muster_host::hex_of;
use openraft::{
    EntryPayload,
    raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest,
        VoteResponse,
    },
};
use uuid::Uuid;

use super::group::{Group, contact, until};
use crate::{
    encoding::{
        AppendResponse, Candidacy, Encoded, Message, decode, decode_position, encode, encode_versioned,
    },
    replica::LOG_FILE,
    types::{Data, Entry, LogId, MemberId, Membership, SnapshotMeta, Types, Vote, leader_of},
    wire::request,
};

/// Encodes a value, and checks that decoding gives it back.
fn bytes<T: Encoded>(value: T) -> String {
    let bytes = encode(&value);
    assert_eq!(encode(&decode::<T>(&bytes).unwrap()), bytes);
    assert!(decode::<T>(&[&bytes[..], &[0]].concat()).is_err(), "a field more is not ignored");
    hex_of(&bytes)
}

/// `releases.txt` has these values as release 8560023 encoded them, with the Serde support of openraft 0.10.0-alpha.37.
#[test]
fn version_1_is_the_encoding_of_release_8560023() {
    let id = MemberId(Uuid::from_u128(0xab));
    let (vote, other_vote) = (Vote::new_committed(300, id), Vote::new(301, id));
    let (first, last) = (LogId::new(leader_of(2, id.0), 5), Some(LogId::new(leader_of(3, id.0), 70_000)));
    let members = openraft::Membership::new(vec![[id].into()], BTreeMap::from([(id, contact("a"))])).unwrap();
    let stored = Membership::new(Some(first), members.clone());
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Data(vec![1, 2].into())),
        EntryPayload::Membership(members),
    ];
    let entries = payloads.map(|payload| Entry { log_id: first, payload }).into();
    let append = AppendEntriesRequest { vote, prev_log_id: Some(first), entries, leader_commit: last };
    let answers = [
        AppendResponse::Success,
        AppendResponse::PartialSuccess(last),
        AppendResponse::Conflict,
        AppendResponse::HigherVote(other_vote),
    ];
    let mut found = vec![
        bytes(id.0),
        bytes((last, stored.clone())),
        bytes((None::<LogId>, Membership::default())),
        bytes(Message::Append(append)),
        bytes(Message::Vote(Candidacy { vote, last, is_transfer: true })),
        bytes(Message::PreVote(VoteRequest::new(other_vote, None).into())),
        bytes(Message::TransferLeader(TransferLeaderRequest::new(vote, id, last))),
        bytes((vote, SnapshotMeta { last_log_id: last, last_membership: stored })),
        bytes(Ok::<_, String>(VoteResponse::<Types>::new(vote, last, true))),
        bytes(Err::<(), _>("no".to_owned())),
        bytes(SnapshotResponse::<Types> { vote }),
        bytes(Err::<(), _>(TransferLeaderError::<Types>::VoteChanged { expected: vote, actual: other_vote })),
        bytes(Err::<(), _>(TransferLeaderError::<Types>::LogNotFlushed { expected: last, actual: None })),
    ];
    found.extend(answers.map(bytes));
    assert_eq!(found, include_str!("releases.txt").lines().collect::<Vec<_>>());
}

#[test]
fn only_a_transfer_by_the_receivers_leader_ends_its_lease() {
    let [leader, target] = [1, 2].map(MemberId::from);
    let check = |sent_from: Option<Vote>, own: Vote, expected: Option<Vote>| {
        let sent = VoteRequest {
            vote: Vote::new(8, target),
            last_log_id: None,
            leadership_transfer_from: sent_from,
        };
        let received: Candidacy = decode(&encode(&Candidacy::from(sent))).unwrap();
        assert_eq!(received.into_request(own).leadership_transfer_from, expected, "{own}");
    };
    let from = Vote::new_committed(7, leader);
    check(Some(from), from, Some(from));
    check(None, from, None);
    check(Some(from), Vote::new(7, leader), None);
    check(Some(from), Vote::new_committed(6, leader), None);
    check(Some(from), Vote::new_committed(8, leader), None);
}

#[test]
fn release_8560023_can_read_no_request_that_has_a_version() {
    let vote = Vote::new(1, MemberId::default());
    let message = request(3, Message::Vote(VoteRequest::new(vote, None).into()));
    let copy = request(3, (vote, SnapshotMeta::default()));
    // That release ignores bytes behind a value, so the layouts themselves must fail.
    assert!(postcard::from_bytes::<<Message as Encoded>::Layout>(&message).is_err());
    assert!(postcard::from_bytes::<<(Vote, SnapshotMeta) as Encoded>::Layout>(&copy).is_err());
}

#[tokio::test]
async fn a_newer_encoding_is_refused_by_name() {
    let mut newer = encode_versioned(&());
    newer[2] += 1;
    let mut group = Group::of(&["a"]).await;
    let mut errors = vec![decode_position(&newer).unwrap_err().to_string()];
    errors.push(group["a"].receive(&newer).await.unwrap_err().to_string());
    group.stop("a").await;
    let log = rusqlite::Connection::open(group.directory("a").join(LOG_FILE)).unwrap();
    log.execute_batch("PRAGMA user_version = 2; DROP TABLE log").unwrap();
    drop(log);
    errors.push(muster_host::error_chain(&group.start("a").await.unwrap_err()));
    for error in errors {
        assert!(error.contains("has format version 2") && error.contains("up to 1"), "{error}");
        assert!(!error.contains("damaged"), "{error}");
    }
}

#[tokio::test]
async fn a_member_two_formats_behind_is_refused_by_name_but_not_silent() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    group.stop("c").await;
    group.start_with_format("c", 3).await.unwrap();
    let vote = || Message::Vote(VoteRequest::new(Vote::new(9, MemberId::default()), None).into());
    for message in [request(1, vote()), encode(&vote())] {
        let error = group["c"].receive(&message).await.unwrap_err().to_string();
        assert!(error.contains("older than format 2") && error.ends_with("upgrade that host"), "{error}");
    }
    let survey = group["c"].survey().await;
    assert!(survey.silent.is_empty() && survey.outdated == ["a", "b"], "{survey:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_member_follows_and_leads_only_upgraded_ones_and_no_commit_is_lost() {
    let mut group = Group::of(&["a", "b", "c"]).await;
    group.stop("c").await;
    group.start_with_format("c", 2).await.unwrap();
    group.commit(group.leader().await, "old").await;
    group.has("b", &["old"]).await;
    group.has("c", &["old"]).await;
    assert_eq!(group["c"].survey().await.outdated, ["a", "b"]);

    // Only the upgraded member and the stopped one have this entry, so the remaining old member must not lead.
    group.stop("b").await;
    group.commit(group.leader().await, "on a and c").await;
    group.stop("a").await;
    group.start("b").await.unwrap();
    let elected =
        tokio::time::timeout(Duration::from_secs(3), until(&group["b"], |state| state.leads.is_some()));
    assert!(elected.await.is_err() && group["c"].state().leads.is_none());

    group.start_with_format("a", 2).await.unwrap();
    group.commit(group.leader().await, "new").await;
    group.has("c", &["old", "on a and c", "new"]).await;
    let survey = group["c"].survey().await;
    assert!(survey.has_majority && survey.silent.is_empty() && survey.outdated.is_empty(), "{survey:?}");
    group.has("b", &["old"]).await;

    group.stop("b").await;
    group.start_with_format("b", 2).await.unwrap();
    group.has("b", &["old", "on a and c", "new"]).await;
}
