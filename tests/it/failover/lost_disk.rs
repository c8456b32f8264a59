//! A candidate whose disk is lost comes back as another one.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::group::{Group, NODES};
use crate::harness::cluster::wait_until;

/// Several elections would be over by then.
const ELECTIONS: Duration = Duration::from_secs(5);

/// Which member of the group a host's daemon is, by what it tells its node.
fn member(group: &Group, node: u32) -> String {
    let path = group.cluster.node_dir(node).join("state/master/member.json");
    let member: Value = serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap();
    member["id"].as_str().unwrap().to_owned()
}

/// Its copy goes while its daemon is down.
fn lose_disk(group: &Group, node: u32) {
    group.daemon("kill", node);
    fs::remove_dir_all(group.cluster.node_dir(node).join("state/master")).unwrap();
    group.daemon("start", node);
}

mod labs {
    use super::*;

    #[test]
    fn a_candidate_that_lost_its_disk_never_votes_as_its_old_self() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let master = group.master(&all);
        let [other, lost] = group.others(&[master])[..] else { unreachable!("there are three") };
        let before = member(&group, lost);
        lose_disk(&group, lost);
        assert_ne!(member(&group, lost), before);
        // One copy of three is left besides the master's: whoever has none must not make it a majority.
        group.gnt("instance add -t diskless -n node1 -m 64M -o none --no-start web1").exits(0);
        group.daemon("kill", master);
        let is_elected = || group.cluster.gnt_at(other, "cluster getmaster").status.success();
        assert!(!wait_until(ELECTIONS, is_elected), "it was elected by a host without a copy");
        group.daemon("start", master);
        let master = group.master(&[master, other]);

        // An admin gives it a copy: then it counts again.
        group.gnt(&format!("node modify --master-candidate yes node{lost}")).exits(0);
        assert_eq!(group.master(&all), master);
        group.daemon("kill", master);
        let next = group.master(&group.others(&[master]));
        group.gnt("instance modify -m 96M web1").exits(0);
        group.daemon("start", master);
        assert_eq!(group.master(&all), next);
    }

    #[test]
    fn a_master_that_lost_its_disk_loses_nothing_else() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        group.gnt("instance add -t diskless -n node1 -m 64M -o none --no-start web1").exits(0);
        let master = group.master(&all);
        lose_disk(&group, master);
        let next = group.master(&group.others(&[master]));
        group.gnt("instance list --no-headers -o name").exits(0).says(&["web1"]);
        group.gnt(&format!("node modify --master-candidate yes node{master}")).exits(0);
        assert_eq!(group.master(&all), next);
        // It alone is left of the two that the others need: it has the copy.
        group.daemon("kill", next);
        group.master(&group.others(&[next]));
        group.gnt("instance modify -m 96M web1").exits(0);
    }
}
