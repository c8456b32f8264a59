//! The commands of a new user: `gnt-instance add` with defaults, batch files, and what the lists then show.

use std::fs;

use crate::cluster::Cluster;

fn fields(cluster: &Cluster, fields: &str, name: &str) -> String {
    cluster
        .ok(&format!("instance list --no-headers --separator=: -o {fields} {name}"))
        .stdout
        .trim()
        .to_owned()
}

fn add_network(cluster: &Cluster) {
    cluster.ok("network add --network 192.0.2.0/24 --gateway 192.0.2.1 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
}

#[test]
fn lists_show_the_connection_that_the_guest_gets() {
    let cluster = Cluster::up(1);
    add_network(&cluster);
    cluster.ok("instance add -t diskless -o none --net 0:network=lan,ip=pool vm1");
    assert_eq!(fields(&cluster, "nic.mode/0,nic.network.name/0", "vm1"), "user:lan");
    cluster.ok("instance info vm1").does_not_say("br0");
    cluster.ok("instance modify --cloud-init vm1");
    assert_eq!(fields(&cluster, "nic.mode/0,nic.link/0", "vm1"), "bridged:br0");
}

#[test]
fn a_batch_entry_gets_the_first_enabled_template_and_errors_name_it() {
    let cluster = Cluster::up(2);
    let file = cluster.dir().join("batch.json");
    let create = |more: &str| {
        let entry =
            |name| format!(r#""instance_name": "{name}", "os_type": "none", "disks": [{{"size": 2}}]"#);
        fs::write(&file, format!("[{{{}}}, {{{}{more}}}]", entry("a"), entry("b"))).unwrap();
        cluster.gnt(&format!("instance batch-create {}", file.display()))
    };
    for (key, value) in [
        ("instance_name", r#""web 7""#),
        ("os_type", r#""debian 12""#),
        ("pnode", r#""node1:node2""#),
        ("snode", r#""a b""#),
        ("group_name", r#""a b""#),
        ("tags", r#"["a b"]"#),
    ] {
        create(&format!(r#", "{key}": {value}"#))
            .exits(2)
            .says(&[&format!("instances[1].{key} is {value}; ")]);
    }
    cluster.ok("cluster modify --enabled-disk-templates drbd,file");
    create("").exits(0);
    assert_eq!(fields(&cluster, "disk_template", "a"), "mirror");
}
