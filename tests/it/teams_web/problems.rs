//! The pages that say what needs attention.

use std::{
    io::{Read, Write},
    net::TcpListener,
};

use super::{http::Client, two_teams};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::serve,
};

#[test]
fn a_dead_node_is_one_card_until_it_is_silenced() {
    let cluster = two_teams();
    for team in ["red", "blue"] {
        cluster.ok(&format!("instance add -t diskless -n node2 -o none --project {team}team {team}db"));
    }
    let web = serve(&cluster, "");
    let [writer, red] = ["writer", "reduser"].map(|user| Client::logged_in(&web, user));
    cluster.devcluster(&["kill", "node2"]).exits(0);
    wait_for("the problem", || writer.get(&web, "/console").text.contains("Instance on an unreachable node"));
    let page = writer.get(&web, "/console").has(r#"class="bad" href="/console/nodes"><b>1</b> of 2"#);
    let card = page.between("<article", "</article>");
    for part in ["<h3>Node unreachable", "since <time", "node2/offline", "reddb", "bluedb", "/silence?"] {
        assert!(card.contains(part), "{part}: {card}");
    }
    writer.get(&web, "/console/problems").has("Caused by").lacks("ERROR_");
    for path in ["/console", "/console/problems"] {
        red.get(&web, path).has("reddb").lacks("blue").lacks("/silence?").lacks("ERROR_").lacks("/offline");
    }

    writer.post(&web, "/console/silence", "code=ENODEREACH&object_type=node&object=node2&hours=1").is(303);
    writer.get(&web, "/console").has("Silenced or planned (1)").lacks("<h3>Node unreachable");
    let page = writer.get(&web, "/console/problems");
    writer
        .post(&web, "/console/unsilence", &format!("id={}", page.between("name=\"id\" value=\"", "\"")))
        .is(303);
    writer.get(&web, "/console").has("<h3>Node unreachable");
    cluster.devcluster(&["start", "node2"]).exits(0);
    wait_for("the end of the problem", || !writer.get(&web, "/console").text.contains("Node unreachable"));
}

#[test]
fn instances_without_a_backup_of_their_own_are_listed() {
    let cluster = two_teams();
    cluster.ok("instance add -t diskless -n node1 -o none nodisk");
    let web = serve(&cluster, "");
    let page = |user| Client::logged_in(&web, user).get(&web, "/console/backups?q=unprotected");
    page("writer").has("2 instances without a backup").lacks("nodisk");
    page("reduser").has("1 instance without a backup").has("redvm/backup").lacks("bluevm");
    cluster.ok("instance shutdown redvm");
    cluster.ok("backup export -n node2 --incremental redvm");
    cluster.ok("instance rename redvm redold");
    page("reduser").lacks("without a backup");
    cluster.ok("instance add -t file -s 1M -n node1 -o none --project redteam redvm");
    page("reduser").has("redvm/backup").lacks("redold");
}

#[test]
fn an_admin_tests_a_target_whose_secret_is_not_shown() {
    let (cluster, receiver) = (Cluster::up(1), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}/hush", receiver.local_addr().unwrap());
    let secret = cluster.dir().join("secret");
    std::fs::write(&secret, "hush".repeat(8)).unwrap();
    cluster.ok(&format!("cluster notify add webhook chat --url {url} --secret-file {}", secret.display()));
    let web = serve(&cluster, "");
    let admin = Client::logged_in(&web, "admin");
    admin.get(&web, "/console/notifications").has("chat").has("nothing sent yet").lacks("hush");
    let served = std::thread::spawn(move || {
        let mut stream = receiver.accept().unwrap().0;
        stream.read_exact(&mut [0; 4]).unwrap();
        stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").unwrap();
        stream
    });
    admin.post(&web, "/console/test-target", "name=chat").is(200).has("accepted the test message");
    served.join().unwrap();
    admin
        .post(&web, "/console/test-target", "name=chat")
        .has("role=\"alert\"")
        .lacks("accepted the test")
        .lacks("hush");
}
