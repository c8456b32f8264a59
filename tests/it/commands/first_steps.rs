//! The commands of a new user: `gnt-instance add` with defaults, batch files, and what the lists then show.

use std::{fs, process::Command};

use muster_core::cloud_init::SshKey;

use crate::harness::cluster::{Cluster, Output, start};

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

#[test]
fn add_without_a_template_takes_the_defaults_and_ends_with_the_login() {
    let cluster = Cluster::up(2);
    add_network(&cluster);
    let (image, key) = (cluster.dir().join("image.raw"), cluster.dir().join("key.pub"));
    fs::write(&image, [&[0; 510][..], &[0x55, 0xaa], &[0; 512]].concat()).unwrap();
    fs::write(&key, SshKey::example(1).as_str()).unwrap();
    cluster.ok(&format!("os add debian13 {}", image.display()));
    let sizes = |name| fields(&cluster, "disk_template,disk.sizes,be/maxmem,be/vcpus", name);

    let added = cluster.ok("instance add -o debian13 web1");
    assert_eq!(added.stdout, "");
    added.says(&[
        "template mirror, disk 10.0G, memory 1.0G",
        "behind NAT",
        "add a key first",
        "gnt-instance console web1",
    ]);
    assert_eq!(sizes("web1"), "mirror:10240:1024:1");

    cluster
        .ok("cluster modify --enabled-disk-templates file,drbd -B vcpus=2 --ipolicy-std-specs disk-size=64");
    let add = format!("instance add -o debian13 --ssh-key {}", key.display());
    cluster
        .ok(&format!("{add} --net 0:network=lan,ip=pool web2"))
        .says(&["address: 192.0.2.2", "ssh USER@192.0.2.2"]);
    assert_eq!(sizes("web2"), "file:64:1024:2");
    cluster
        .ok(&format!("{add} -n node2:node1 -s 8M -m 512M --no-start --net 0:ssh_port=2222 web3"))
        .says(&["gnt-instance start web3", "ssh -p 2222 USER@127.0.0.1, on node2"]);
    assert_eq!(sizes("web3"), "mirror:8:512:2");

    // These command lines were complete without the defaults.
    for (name, storage) in [("old1", "-t file"), ("old2", "--pool file")] {
        cluster.ok(&format!("{add} {storage} -s 8M {name}")).does_not_say("defaults");
        assert_eq!(sizes(name), "file:8:128:2");
    }
    cluster.gnt(&format!("{add} -t file web4")).exits(2).says(&["disk 0 has no size"]);
    cluster.gnt("backup import --src-node node1 web4").exits(1).says(&["has no exports"]);
    cluster.ok(&format!("{add} --dry-run web4")).does_not_say("console");
}

#[test]
fn sizes_that_lack_their_unit_get_a_warning() {
    let cluster = Cluster::up(1);
    let add = |sizes: &str| cluster.ok(&format!("instance add --dry-run -t file -o none {sizes} web1"));
    add("-s 20 -m 2").says(&["disk 0 gets 20 MiB", "write 20G", "gets 2 MiB of memory", "write 2G"]);
    add("--disk 0:name=a,size=20 -B memory=4").says(&["write 20G", "write 4G"]);
    add("-s 20M -m 64").does_not_say("warning");
}

/// Runs `gnt` on a terminal, and types an answer.
pub(crate) fn answering(cluster: &Cluster, line: &str, answer: &str) -> Output {
    let gnt = cluster.gnt_command(&[""; 0]);
    let mut script = Command::new("script");
    script.args(["-qec", &format!("{} {line}", gnt.get_program().display()), "/dev/null"]);
    script.envs(gnt.get_envs().filter_map(|(name, value)| Some((name, value?))));
    start(script, answer).finish()
}

#[test]
fn deletions_ask_on_a_terminal_and_only_there() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -s 2M -o none --no-start web1");
    for (create, delete, question) in [
        (
            "backup export -n node1 --incremental web1",
            "backup remove --all web1",
            "all backups of web1 on node1",
        ),
        ("instance snapshot create web1 a", "instance snapshot remove web1 a", "snapshot a of instance web1"),
        (
            "instance modify --disk add:size=2M web1",
            "instance modify --disk 1:remove web1",
            "destroy disk 1 of web1",
        ),
    ] {
        cluster.ok(create);
        let last = cluster.last_job().id;
        answering(&cluster, delete, "n\n").exits(1).says(&[question, "[y/N]"]);
        assert_eq!(cluster.last_job().id, last);
        answering(&cluster, delete, "y\n").exits(0);
        answering(&cluster, create, "").exits(0).does_not_say("[y/N]");
        answering(&cluster, &format!("{delete} -f"), "").exits(0).does_not_say("[y/N]");
        cluster.ok(create);
        cluster.ok(delete);
    }
}
