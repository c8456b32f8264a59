//! The flags, their output and their errors.

use std::fs;

use serde_json::{Value, json};

use super::{ADD, add_image, cluster, file, key, key_file, seed};
use crate::harness::cluster::{Cluster, run, start};

fn json_of(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.ok(line).stdout).unwrap()
}

#[test]
fn an_image_and_a_key_give_a_mirrored_instance_its_seed() {
    let cluster = cluster(2);
    add_image(&cluster);
    cluster.ok("network add --network 198.51.100.0/24 --gateway 198.51.100.1 --dns 198.51.100.53 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan");
    let path = key_file(&cluster, 1);
    cluster.ok(&format!(
        "instance add -t mirror -n node1:node2 -s 20M -m 2G -o cloud --net 0:network=lan,ip=pool --ssh-key {path} web1"
    ));
    assert_eq!(seed(&cluster, "web1").ssh_keys, [key(1)]);
    cluster.ok(&format!("job info {}", cluster.last_job().id)).says(&["ssh keys 1"]);
}

#[test]
fn keys_come_from_several_files_and_standard_input() {
    let cluster = cluster(1);
    let team = file(&cluster, "team", format!("\u{feff}# team\r\n{}\r\n\r\n{}", key(2), key(1)));
    let line =
        format!("{ADD} -o debian --ssh-key {} --ssh-key - --ssh-key {team} web1", key_file(&cluster, 1));
    start(cluster.gnt_command(&line.split(' ').collect::<Vec<_>>()), &key(3)).finish().exits(0);
    assert_eq!(seed(&cluster, "web1").ssh_keys, [key(1), key(3), key(2)]);
}

#[test]
fn modify_reads_its_files_once_for_all_instances() {
    let cluster = cluster(1);
    let names = ["web1", "web2"];
    for name in names {
        cluster.ok(&format!("{ADD} -o debian {name}"));
    }
    let command =
        cluster.gnt_command(&["instance", "modify", "--user-data", "-", "--submit", "web1", "web2"]);
    for line in start(command, "\u{feff}#!/bin/sh\r\n").finish().exits(0).stdout.lines() {
        cluster.job_end(line.strip_prefix("JobID: ").unwrap().parse().unwrap());
    }
    cluster.ok(&format!("instance modify --ssh-key {} web1 web2", key_file(&cluster, 1)));
    let jobs = cluster.jobs().len();
    cluster
        .gnt(&format!("instance modify --ssh-key {} b.pub web1", key_file(&cluster, 2)))
        .exits(1)
        .says(&["b.pub"]);
    assert_eq!(cluster.jobs().len(), jobs);
    cluster.ok("instance modify --no-user-data web1");
    cluster.ok("instance modify --no-ssh-keys web2");
    let found = names.map(|name| seed(&cluster, name)).map(|seed| (seed.ssh_keys, seed.user_data_bytes));
    assert_eq!(found, [(vec![key(1)], 0), (vec![], 10)]);
}

#[test]
fn bad_files_are_usage_errors_that_submit_nothing() {
    let cluster = cluster(1);
    let private_key = "-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2\n";
    let (private, empty) = (file(&cluster, "id", private_key), file(&cluster, "empty", ""));
    let (directory, jobs) = (cluster.dir().display().to_string(), cluster.jobs().len());
    for (flag, value, expected) in [
        ("--ssh-key", &*private, "/id, line 1: not an SSH public key: it is a private key"),
        ("--ssh-key", private_key, "expected the name of a file"),
        ("--ssh-key", &key(1), "expected the name of a file"),
        ("--ssh-key", &empty, "/empty contains no SSH public key"),
        ("--ssh-key", "-", "standard input contains no SSH public key"),
        ("--ssh-key", &directory, "Is a directory"),
        ("--user-data", &private, "/id: invalid user data"),
        ("--user-data", "#cloud-config\npassword: hunter2", "expected the name of a file"),
        ("--user-data", &empty, "/empty is empty"),
        ("--user-data", "/dev/zero", "larger than the limit of 65536 bytes"),
        ("--os-parameters-private", "password=a,hunter2", "for a comma in a value"),
    ] {
        let words: Vec<&str> = ADD.split(' ').chain(["-o", "debian", flag, value, "web1"]).collect();
        run(cluster.gnt_command(&words)).exits(2).says(&[flag, expected]).does_not_say("hunter2");
    }
    assert_eq!(cluster.jobs().len(), jobs);
}

#[test]
fn the_cluster_has_default_keys() {
    let cluster = Cluster::bare(1);
    let line = format!("cluster init --hypervisor fake --default-ssh-key {} dev", key_file(&cluster, 1));
    cluster.ok(&line).does_not_say("local services");
    cluster.ok("cluster info").says(&["Default SSH keys", &key(1)]);
    let keys = || json_of(&cluster, "cluster info --json")["defaults"]["ssh_keys"].take();
    cluster.ok(&format!("cluster modify --default-ssh-key {}", key_file(&cluster, 2)));
    cluster.ok("cluster modify -B vcpus=2");
    assert_eq!(keys(), json!([key(2)]));
    cluster.ok("cluster modify --no-default-ssh-keys");
    assert_eq!(keys(), json!([]));
    cluster.ok(&format!("job info {}", cluster.last_job().id)).says(&["ssh keys 0"]);
}

#[test]
fn init_says_when_guests_reach_their_node() {
    Cluster::bare(1).ok("cluster init dev").says(&["user mode", "local services"]);
    for nic in ["restrict=true", "mode=bridged,link=br0", "link=br0"] {
        Cluster::bare(1).ok(&format!("cluster init -N {nic} dev")).does_not_say("local services");
    }
}

#[test]
fn a_network_has_name_servers() {
    let cluster = Cluster::up(1);
    cluster.ok("network add --network 198.51.100.0/24 --dns 198.51.100.53,2001:db8::53 lan");
    cluster.ok("network modify --gateway 198.51.100.1 lan");
    cluster.ok("network info lan").says(&["dns:", "198.51.100.53,2001:db8::53"]);
    cluster.gnt("network modify --dns 0.0.0.0 lan").exits(1).says(&["0.0.0.0 is not a host address"]);
    let servers = || json_of(&cluster, "network list --json -o dns")[0]["dns"].take();
    assert_eq!(servers(), json!(["198.51.100.53", "2001:db8::53"]));
    cluster.ok("network modify --dns none lan");
    assert_eq!(servers(), json!([]));
}

#[test]
fn scripts_get_private_parameters_every_time_and_secret_ones_once() {
    let cluster = cluster(1);
    let seen = cluster.dir().join("seen");
    cluster.os(1, "debian", &format!("echo \"$OSP_PASSWORD/$OSP_TOKEN\" >>{}", seen.display()));
    let both = r"--os-parameters-private password=a\,b --os-parameters-secret token=one";
    cluster.job_end(cluster.submit(&format!("{ADD} -o debian --no-start {both} web1")));
    let shown = ["os params private password=<redacted>", "os params secret token=<redacted>"];
    cluster.ok(&format!("job info {}", cluster.last_job().id)).says(&shown);
    cluster.ok("instance reinstall -f web1");
    cluster.ok("instance modify --os-parameters-private password=c web1");
    cluster.ok("instance reinstall -f --os-parameters-secret token=two web1");
    cluster.ok("os modify --os-parameters-private password=d debian");
    cluster.ok("cluster info").says(&["Private OS parameters", "<redacted>"]);
    cluster.ok("instance reinstall -f --os-parameters-private -password web1");
    assert_eq!(fs::read_to_string(seen).unwrap(), "a,b/one\na,b/\nc/two\nd/\n");
}
