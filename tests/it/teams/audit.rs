//! The audit trail across a change of master.

use super::{ADD, Member, raw::Port, take_over};
use crate::harness::cluster::Cluster;

#[test]
fn the_trail_says_who_did_what_and_survives_a_takeover() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let team = Member::team(&cluster, "blue", "");
    team.ok(&format!("{ADD} web1"));
    cluster.ok("cluster queue pause");
    let job = team.ok("instance start --submit web1").job();
    team.ok(&format!("job cancel {job}"));
    cluster.ok("cluster queue resume");
    team.refused("node list", "on the whole cluster");
    team.refused("cluster audit", "role admin");
    let port = Port::of(&cluster);
    for _ in 0..300 {
        port.call("muster_guessed", "/muster.v1.JobService/ListJobs", Vec::new());
    }
    team.refused("cluster add-tags mine", "on the whole cluster");
    take_over(&cluster);
    team.ok("instance remove -f --dry-run web1");

    let trail =
        cluster.ok("cluster audit --limit 1000").does_not_say(&team.token).does_not_say("guessed").stdout;
    for words in [
        "local: node1 GRANT_ADD password:blue success operator",
        "token:blue/ci node1 INSTANCE_ADD web1 success",
        "token:blue/ci CancelJob web1 success",
        "token:blue/ci INSTANCE_START web1 canceled",
        "local: SetQueue paused true",
        "token:blue/ci ListNodes refused",
        "token:blue/ci TAGS_SET refused",
        "token:blue/ci INSTANCE_REMOVE dry run",
    ] {
        let found = trail.lines().filter(|line| words.split(' ').all(|word| line.contains(word)));
        assert_eq!(found.count(), 1, "{words}:\n{trail}");
    }
    assert!(trail.lines().any(|line| line.contains("127.") && line.contains("unknown")), "{trail}");
}
