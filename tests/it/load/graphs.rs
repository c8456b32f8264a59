//! The graphs across a crash of `muster-web`.

use std::fs;

use super::{assert_contains, inject, page};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::serve,
};

#[test]
fn graphs_survive_a_kill_a_damaged_file_a_rename_and_a_dead_node() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node2 -o none web1");
    inject(&cluster, 2, "cpu_pressure = 61\nguests.web1 = { cpu = 7, wait = 80 }");
    let web = serve(&cluster, "");
    let directory = web.directory.clone();
    let files = |prefix: &str| {
        let entries = fs::read_dir(directory.join("graphs/guests")).into_iter().flatten().flatten();
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        Vec::from_iter(named.map(|entry| entry.path()).filter(|path| path.extension().is_none()))
    };
    wait_for("the guest's points are saved", || {
        ["hour", "day", "month"].iter().all(|it| !files(it).is_empty())
    });
    assert_contains(&page(&web, "reader", "instances"), &["87%"]);
    drop(web);

    files("day").iter().for_each(|path| fs::write(path, "damaged").unwrap());
    fs::remove_file(directory.join("log")).unwrap();
    cluster.ok("instance shutdown web1");
    cluster.ok("instance rename web1 web2");
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    wait_for("node2 is missed", || cluster.nodes()[1].not_reached.is_some());
    let web = serve(&cluster, "");
    for (path, part) in [
        ("instances/web2", "used 7%, waiting 80%"),
        ("instances/web2?span=month", "used 7%, waiting 80%"),
        ("instances/web2?span=day", "No data for this period"),
        ("instances/web1", "No data for this period"),
        ("nodes/node2?span=month", "CPU 61%, memory 0%"),
    ] {
        assert_contains(&page(&web, "reader", path), &[part]);
    }
    assert_contains(&fs::read_to_string(directory.join("log")).unwrap(), &["guests/day-", "it is damaged"]);
}
