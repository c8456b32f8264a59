//! Tests of [`check`] and of what is on disk.

use super::{file::read, *};
use std::fs;

const OURS: Uuid = Uuid::from_u128(1);
const OTHER: Uuid = Uuid::from_u128(2);

fn member(epoch_seen: u64, serial_epoch: u64, serial_seen: u64) -> Membership {
    let name = NodeName::parse("node1").unwrap();
    let new = Membership::new(OURS, Uuid::from_u128(9), name, Fingerprint::of(b"key"), None);
    Membership { epoch_seen, serial_epoch, serial_seen, ..new }
}

fn call(epoch: u64, serial: u64) -> MasterContext {
    MasterContext { cluster: OURS, epoch, serial, master: None }
}

/// A call of one of the master candidates.
fn call_of(master: u128, epoch: u64) -> MasterContext {
    MasterContext { master: Some(Uuid::from_u128(master)), ..call(epoch, 1) }
}

#[test]
fn m1_a_lower_epoch_is_refused() {
    for access in [Access::Greet, Access::Read, Access::Write] {
        let refused = check(&member(5, 5, 1), &call(4, 1), access);
        assert_eq!(refused, Err(Refusal::Over { called: 4, seen: 5 }), "{access:?}");
        assert!(check(&member(5, 5, 1), &call(5, 1), access).is_ok(), "{access:?}");
    }
}

#[test]
fn m1_an_epoch_has_one_master() {
    let greeted = check(&member(4, 4, 1), &call_of(7, 5), Access::Greet).unwrap();
    assert_eq!((greeted.epoch_seen, greeted.master_seen), (5, Some(Uuid::from_u128(7))));
    for access in [Access::Greet, Access::Read, Access::Write] {
        let refused = check(&greeted, &call_of(8, 5), access).unwrap_err();
        let [seven, eight] = [7, 8].map(Uuid::from_u128);
        let expected = format!(
            "epoch: in epoch 5 this node accepts the master candidate {seven} as master, not {eight}"
        );
        assert_eq!(refused.to_string(), expected, "{access:?}");
        // One that does not say who it is changes nothing of that.
        for context in [call_of(7, 5), call(5, 1)] {
            let next = check(&greeted, &context, access).unwrap();
            assert_eq!(next.master_seen, greeted.master_seen, "{access:?}");
        }
    }
    let next = check(&greeted, &call_of(8, 6), Access::Greet).unwrap();
    assert_eq!((next.epoch_seen, next.master_seen), (6, Some(Uuid::from_u128(8))));
    assert_eq!(check(&greeted, &call(6, 1), Access::Greet).unwrap().master_seen, None);
}

#[test]
fn m1_who_is_master_is_on_disk_before_the_greeting_is_answered() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.json");
    let members = Memberships::open(path.clone()).unwrap();
    members.enter(member(1, 1, 1)).unwrap();
    members.admit(&call_of(7, 2), false, Access::Greet).unwrap();
    assert!(members.is_current(&call_of(7, 2)) && !members.is_current(&call_of(8, 2)));
    let again = Memberships::open(path).unwrap();
    let refused = again.admit(&call_of(8, 2), false, Access::Greet);
    assert!(matches!(refused, Err(AdmitError::Refused(Refusal::OtherMaster { epoch: 2, .. }))));
    again.admit(&call_of(7, 2), false, Access::Write).unwrap();
}

#[test]
fn m2_only_a_greeting_raises_the_epoch() {
    let before = member(5, 5, 1);
    for epoch in [6, u64::MAX] {
        assert_eq!(check(&before, &call(epoch, 1), Access::Greet).unwrap().epoch_seen, epoch);
        assert_eq!(check(&before, &call_of(7, epoch), Access::Read), Ok(before.clone()), "no effect at all");
        let refused = check(&before, &call(epoch, 1), Access::Write);
        assert_eq!(refused, Err(Refusal::NotGreeted { called: epoch, seen: 5 }));
    }
    let status = Status::from(Refusal::NotGreeted { called: 6, seen: 5 });
    assert_eq!(status.code(), tonic::Code::Unavailable, "what lets a master connect anew, and so greet");
    assert!(status.message().starts_with("epoch: a handshake is required"), "{status}");
}

#[test]
fn a_master_of_another_cluster_is_refused() {
    let other = MasterContext { cluster: OTHER, ..call(5, 1) };
    let refusal = check(&member(5, 5, 1), &other, Access::Read);
    assert_eq!(refusal, Err(Refusal::OtherCluster { ours: OURS, theirs: OTHER }));
}

#[test]
fn the_serial_of_what_was_done_is_kept() {
    for (access, epoch, serial, expected) in [
        (Access::Write, 5, 11, (5, 11)),
        (Access::Write, 5, 9, (5, 10)),
        (Access::Read, 5, 11, (5, 10)),
        // A master that starts with an older store and greets changes nothing ...
        (Access::Greet, 6, 3, (5, 10)),
        // ... until it acts.
        (Access::Write, 6, 3, (6, 3)),
        (Access::Write, 6, 12, (6, 12)),
    ] {
        let next = check(&member(epoch, 5, 10), &call(epoch, serial), access).unwrap();
        assert_eq!((next.serial_epoch, next.serial_seen), expected, "{access:?} {epoch} {serial}");
    }
}

#[test]
fn what_was_seen_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.json");
    let open = || Memberships::open(path.clone()).unwrap();
    assert_eq!(open().get(), None);
    open().enter(member(1, 1, 1)).unwrap();
    open().admit(&call(3, 7), false, Access::Greet).unwrap();
    open().admit(&call(3, 7), false, Access::Write).unwrap();
    assert_eq!(open().get(), Some(member(3, 3, 7)));
    let refused = open().admit(&call(2, 8), false, Access::Write);
    assert!(matches!(refused, Err(AdmitError::Refused(Refusal::Over { called: 2, seen: 3 }))));
    let (name, key) = (NodeName::parse("node2").unwrap(), Fingerprint::of(b"another key"));
    assert!(open().take(name.clone(), key).unwrap());
    assert!(!open().take(name.clone(), key).unwrap(), "it is the same");
    let found = open().get().unwrap();
    assert_eq!((found.name, found.master_key, found.epoch_seen), (name, key, 3));
    open().trust(Fingerprint::of(b"a third key")).unwrap();
    let found = open().get().unwrap();
    assert_eq!((found.master_key, found.epoch_seen), (Fingerprint::of(b"a third key"), 0));
    open().leave().unwrap();
    assert_eq!(open().get(), None);
}

#[test]
fn a_call_goes_on_only_when_what_it_raised_is_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.json");
    let members = Memberships::open(path.clone()).unwrap();
    members.enter(member(1, 1, 0)).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let (members, path) = (&members, &path);
            scope.spawn(move || {
                for serial in (thread..400).step_by(8) {
                    members.admit(&call(1, serial), true, Access::Write).unwrap();
                    let _not_being_written = lock(&members.file);
                    let kept = read(path).unwrap().unwrap();
                    assert!(kept.serial_seen >= serial, "{} on disk, {serial} acted on", kept.serial_seen);
                }
            });
        }
    });
}

#[test]
fn a_disk_that_fails_holds_the_call_and_the_next_one() {
    let folder = tempfile::tempdir().unwrap();
    let inner = folder.path().join("node");
    fs::create_dir(&inner).unwrap();
    let members = Memberships::open(inner.join("node.json")).unwrap();
    members.enter(member(1, 1, 0)).unwrap();
    fs::rename(&inner, folder.path().join("away")).unwrap();
    for _ in 0..2 {
        let held = members.admit(&call(2, 0), true, Access::Greet);
        assert!(matches!(held, Err(AdmitError::Keep(_))), "{held:?}");
        assert!(!members.admits_as_it_is(&call(2, 0), Access::Greet));
    }
    fs::rename(folder.path().join("away"), &inner).unwrap();
    members.admit(&call(2, 0), true, Access::Greet).unwrap();
    assert_eq!(read(&inner.join("node.json")).unwrap().unwrap().epoch_seen, 2);
    assert!(members.admits_as_it_is(&call(2, 0), Access::Read));
    assert!(!members.admits_as_it_is(&call(1, 0), Access::Read));
    assert!(!members.admits_as_it_is(&call(2, 1), Access::Write));
}

#[test]
fn a_short_serial_replaces_a_long_one() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.json");
    let members = Memberships::open(path.clone()).unwrap();
    members.enter(member(2, 1, u64::MAX)).unwrap();
    members.admit(&call(2, 7), true, Access::Write).unwrap();
    assert_eq!(read(&path).unwrap(), Some(member(2, 2, 7)));
}

#[test]
fn a_node_in_no_cluster_hears_its_own_host_only_and_keeps_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let members = Memberships::open(folder.path().join("node.json")).unwrap();
    for cluster in [OURS, OTHER] {
        members.admit(&MasterContext { cluster, ..call(1, 1) }, true, Access::Write).unwrap();
    }
    let refused = members.admit(&call(1, 1), false, Access::Read);
    assert!(matches!(refused, Err(AdmitError::Refused(Refusal::NoCluster))));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn damage_and_newer_versions_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.json");
    fs::write(&path, "{").unwrap();
    let error = || Memberships::open_upgraded(path.clone()).unwrap_err().to_string();
    assert!(error().ends_with("node.json is damaged"), "{}", error());
    std::fs::write(&path, r#"{"version":2,"cluster":7}"#).unwrap();
    assert!(
        error().contains("node.json has format version 2, and") && error().contains("up to 1"),
        "{}",
        error()
    );
}
