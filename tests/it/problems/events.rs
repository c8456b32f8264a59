//! `gnt-cluster events`: guests, grants and cursors.

use super::{ADD, control, events, json, summaries, wait_for_event};
use crate::{harness::cluster::Cluster, teams::Member};

#[test]
fn a_member_sees_the_life_of_its_own_guests_and_nothing_else() {
    let cluster = Cluster::up(2);
    let blue = Member::team(&cluster, "blue", "");
    let steps = [
        (
            &*format!("{ADD} -t mirror -n node1:node2 --no-start --project blue a1"),
            "a1 is ADMIN_down on node1",
        ),
        ("instance rename a1 b1", "b1 is ADMIN_down on node1, was ADMIN_down on node1"),
        ("instance start b1", "b1 is running on node1, was ADMIN_down on node1"),
        ("instance failover -f b1", "b1 is running on node2, was running on node1"),
        ("instance remove -f b1", "b1 was removed"),
    ];
    for (line, event) in steps {
        cluster.ok(line);
        wait_for_event(&cluster, event);
    }
    cluster.ok(&format!("{ADD} -t file -n node1 crimson1"));
    wait_for_event(&cluster, "crimson1 is running");
    cluster.ok("instance remove -f --dry-run crimson1");
    assert_eq!(events(&cluster, "--last 1 --kind job")[0]["job"]["dry_run"], true);

    let own = json(blue.ok("cluster events --kind guest --last 5 --json"));
    assert_eq!(summaries(own.as_array().unwrap()), steps.map(|(_, event)| event));
    blue.ok("cluster events --after 0")
        .says(&["INSTANCE_FAILOVER(b1)"])
        .does_not_say("crimson")
        .does_not_say("USER_ADD");
}

#[test]
fn a_cursor_resumes_and_says_when_a_restore_has_taken_its_history() {
    let cluster = Cluster::up(1);
    let newest = || events(&cluster, "--last 1")[0]["id"].as_str().unwrap().to_owned();
    let (early, file) = (newest(), cluster.dir().join("saved").display().to_string());
    cluster.ok(&format!("cluster backup {file}"));
    cluster.ok("group add lost");
    assert!(
        events(&cluster, &format!("--after {early}"))
            .iter()
            .map(|it| &it["type"])
            .eq(["job_submitted", "job_ended"])
    );
    let late = newest();
    control(&cluster, "kill", "master");
    cluster.program("masterd", 1, &["--restore", &file]).exits(0);
    cluster.accept_loss(1);
    control(&cluster, "start", "master");
    ["a", "b", "c"].into_iter().for_each(|name| drop(cluster.ok(&format!("group add {name}"))));

    let resumed = events(&cluster, &format!("--after {late}"));
    assert_eq!([&resumed[0]["type"], &resumed[1]["type"]], ["expired", "master_changed"]);
    assert_eq!(resumed[1..], events(&cluster, &format!("--after {early}")));
    cluster.gnt("cluster events --after 17").exits(2).says(&["'17' is not a cursor"]);
    cluster.gnt("cluster events --last 10001").exits(2).says(&["10000"]);
}
