//! Each verb that a confined caller may use works without a call that it may not make.

use std::fs;

use super::{EMPTY_LOG, Holder, certificate, parsed};
use crate::harness::cluster::Cluster;

const LIFE_CYCLE: &str = "\
    instance add -o none web1
    instance add -t mirror -s 16M -o plain --tags blue web2
    instance remove -f web1
    instance list -o +project,pnode.group,oper_ips --project shop
    instance list-fields
    instance info
    instance reboot web2
    instance shutdown --all --force-multiple
    instance modify -m 256M -p 2 --disk add:size=8M web2
    instance modify --disk 1:remove --net add web2
    instance grow-disk web2 0 8M
    instance reinstall -f web2
    instance rename web2 web3
    instance snapshot create web3 one
    instance snapshot list web3
    instance snapshot rollback -f web3 one
    instance clone --snapshot one web3 web4
    instance snapshot remove web3 one
    instance start --force-multiple --tags blue
    instance add-tags web3 red
    instance list-tags web3
    instance remove-tags web3 red
    backup export -n node2 web3
    backup list --project shop
    backup verify web3
    backup import -t file --src-node node2 --src-dir web3 web5
    backup remove web3
    job list -o +caller,project,oplog
    project list
    project info
    network list
    network info
    group list
    group info
    storage list
    storage info
    os list
    os info
    cluster info
    cluster version
    cluster getmaster
    user list
    grant list
    token list";

#[test]
fn a_confined_token_can_use_every_verb_of_its_role() {
    let cluster = Cluster::up(2);
    (1..=2).for_each(|node| cluster.os(node, "plain", "exit 0"));
    cluster.ok("instance add -t file -s 8M -o none foreign");
    cluster.ok("backup export -n node2 foreign");
    let alice = Holder::alice(&cluster);
    let outputs = LIFE_CYCLE.lines().map(|line| alice.gnt(line).does_not_say("foreign"));
    let failed = Vec::from_iter(outputs.filter(|it| !it.status.success()).map(|it| it.to_string()));
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    alice.gnt("instance console --log web3").says(EMPTY_LOG);
    let id = alice.ok("instance shutdown --submit web3").job();
    for verb in ["wait", "watch", "info -v"] {
        alice.ok(&format!("job {verb} {id}"));
    }
    let file = cluster.dir().join("batch.json");
    fs::write(&file, r#"[{"name": "web6", "os": "none", "disk_template": "diskless"}]"#).unwrap();
    alice.ok(&format!("instance batch-create {}", file.display()));
    assert_eq!(
        cluster.ok("instance list --project shop --no-headers -o name").stdout,
        "web3\nweb4\nweb5\nweb6\n"
    );
    for line in ["node list", "cluster audit", "cluster oidc info", "instance list --project default"] {
        alice.gnt(line).exits(1);
    }
}

#[test]
fn what_is_hidden_from_a_confined_caller_is_not_shown_as_empty() {
    let cluster = Cluster::up(1);
    let alice = Holder::alice(&cluster);
    alice.ok("instance add -t diskless -o none web1").says(&["isolated"]).does_not_say("ssh_port");
    for format in ["", "--json"] {
        alice.ok(&format!("cluster info {format}")).says(&["node1", "maxmem"]).does_not_say("epoch");
        for verb in ["list", "info"] {
            alice.ok(&format!("storage {verb} {format}")).says(&["sharedfile"]).does_not_say("no_nodes");
        }
    }
    for line in ["cluster client-cert list", "cluster roll --status", "hooks policy list"] {
        alice.gnt(line).exits(1).says(&["whole cluster"]);
    }
}

#[test]
fn a_certificate_can_be_confined_to_a_project() {
    let cluster = Cluster::up(1);
    cluster.ok("project add shop");
    cluster.ok("cluster client-cert list").does_not_say("Project");
    let joe = certificate(&cluster, "joe", "--project shop");
    cluster.ok("cluster client-cert list").says(&["Project", "shop"]);
    let job = parsed(&cluster.ok(&format!("instance add -t diskless -o none --json web1 {joe}")));
    assert_eq!([&job["project"], &job["caller"]["kind"]], ["shop", "certificate"]);
    cluster.gnt(&format!("node list {joe}")).exits(1);
}
