//! Comparisons of `mail1`, which is configured on node2 with replicas on node3.

use super::*;
use crate::{
    calls::MirrorStatus::{self, Broken, Ready},
    model::{Cluster, Instance, Unconfirmed},
    ops::examples,
    storage::VolumeUse::{self, Host, Unknown},
};

const OLD: VolumeUse = VolumeUse::Primary { generation: 4 };
const OWN: VolumeUse = VolumeUse::Primary { generation: 5 };
const LATER: VolumeUse = VolumeUse::Primary { generation: 6 };
const COPY: VolumeUse = VolumeUse::Replica { generation: 5 };
const LATER_COPY: VolumeUse = VolumeUse::Replica { generation: 6 };

/// A node's copies, and its record of the mirrors to the other node.
type Side = Option<(VolumeUse, Option<MirrorStatus>)>;

fn restored() -> (Cluster, Instance) {
    let mut cluster = examples::with_instance(examples::in_sync("mail1"), "mail1", |it| {
        (it.generation, it.up) = (5, false)
    });
    cluster.unconfirmed = Unconfirmed::all(&cluster).into();
    let instance = cluster.instances[&examples::instance_name("mail1")].clone();
    (cluster, instance)
}

fn evidence(sides: [Side; 2]) -> Evidence {
    let (instance, mut found) = (restored().1, Evidence::default());
    for disk in &instance.disks {
        let places = Vec::from_iter(disk.volumes(&instance.primary));
        for (index, (node, volume)) in places.iter().copied().enumerate() {
            let Some((last_use, mirror)) = sides[index] else { continue };
            found.mirrors.extend(mirror.map(|it| ((node.clone(), places[1 - index].1.name), it)));
            let (node, volume) = (node.clone(), volume.clone());
            found.copies.push(FoundCopy { node, disk: disk.id, volume, size_mib: disk.size_mib, last_use });
        }
    }
    found
}

fn verdict(found: &Evidence, keep: &[&str]) -> String {
    let (cluster, instance) = restored();
    let shown =
        |it: Adoption| format!("{} {}", it.instance.primary, it.instance.disks[0].mirrors[0].state.as_str());
    match compare(&cluster, &instance, found, &Vec::from_iter(keep.iter().map(ToString::to_string))) {
        Verdict::Agrees(it) => format!("agrees {}", shown(it)),
        Verdict::Differs(it) => format!("differs {}", shown(it)),
        Verdict::Undecided(_) => "undecided".to_owned(),
        Verdict::Waiting(why) => why,
    }
}

#[test]
fn a_copy_is_adopted_only_if_it_provably_has_every_write() {
    for (sides, expected) in [
        ([Some((OWN, Some(Ready))), Some((COPY, None))], "agrees node2 consistent"),
        ([Some((OWN, Some(Broken))), Some((COPY, None))], "agrees node2 stale"),
        ([Some((OWN, None)), Some((OLD, Some(Broken)))], "agrees node2 stale"),
        ([Some((COPY, None)), Some((OLD, Some(Ready)))], "agrees node2 consistent"),
        ([Some((OWN, Some(Ready))), None], "agrees node2 inconsistent"),
        ([Some((Unknown, Some(Ready))), Some((COPY, None))], "agrees node2 consistent"),
        ([Some((LATER_COPY, None)), Some((LATER, Some(Ready)))], "differs node3 consistent"),
        ([Some((OWN, Some(Ready))), Some((LATER, None))], "differs node3 stale"),
        ([None, Some((LATER, None))], "differs node3 inconsistent"),
        ([Some((OWN, Some(Broken))), Some((LATER, None))], "undecided"),
        ([Some((OWN, Some(Ready))), Some((Host, None))], "undecided"),
        ([Some((OWN, Some(Ready))), Some((Unknown, None))], "undecided"),
        ([Some((Unknown, None)), Some((LATER, None))], "undecided"),
        ([Some((LATER_COPY, None)), None], "undecided"),
        ([None, Some((COPY, None))], "undecided"),
    ] {
        assert_eq!(verdict(&evidence(sides), &[]), expected, "{sides:?}");
    }
}

#[test]
fn the_admin_chooses_between_written_copies() {
    let found = evidence([Some((OWN, Some(Ready))), Some((LATER, None))]);
    assert_eq!(verdict(&found, &["node2"]), "differs node2 stale");
    assert_eq!(verdict(&found, &["node3"]), "differs node3 stale");
    assert_eq!(verdict(&found, &["node1"]), "undecided");
}

#[test]
fn a_guest_that_still_runs_on_the_older_copy_prevents_the_adoption() {
    let mut found = evidence([Some((OWN, Some(Ready))), Some((LATER, None))]);
    found.guests.push(FoundGuest { node: examples::node_name("node2"), generation: 5, is_up: true });
    assert_eq!(verdict(&found, &[]), "undecided");
}

#[test]
fn only_a_silent_node_of_the_instance_holds_it() {
    let silent = |node: &str, sides| Evidence {
        silent: [(examples::node_name(node), "is unreachable".to_owned())].into(),
        ..evidence(sides)
    };
    let own = Some((OWN, Some(Ready)));
    assert_eq!(verdict(&silent("node1", [own, Some((COPY, None))]), &[]), "agrees node2 consistent");
    assert_eq!(verdict(&silent("node3", [own, None]), &[]), "node3 is unreachable");
    assert_eq!(verdict(&silent("node3", [own, None]), &["node2"]), "agrees node2 stale");
    assert_eq!(verdict(&silent("node1", [None, None]), &[]), "node1 is unreachable");
}

#[test]
fn a_disk_that_the_configuration_lacks_holds_its_instance() {
    let mut found = evidence([Some((OWN, Some(Ready))), Some((COPY, None))]);
    assert!(verdict(&found, &[]).starts_with("agrees"));
    found.copies.push(FoundCopy {
        disk: uuid::Uuid::max(),
        volume: uuid::Uuid::max().into(),
        ..found.copies[0].clone()
    });
    assert_eq!(verdict(&found, &[]), "undecided");
    assert!(verdict(&found, &["node2"]).starts_with("agrees"));
}
