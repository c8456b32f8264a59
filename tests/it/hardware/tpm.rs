//! A TPM's state as guest data. `debian::trusted_boot` has a sealed secret and Secure Boot.

use std::{fs, path::PathBuf};

use super::{fields, lose_node2};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{self, shell},
    },
    teams::Member,
};

const PASSWORD: &str = "00000009 40000009 0000 00 0000";

/// Sends a command to the TPM of web1, and returns the response from its code on. Both are in hexadecimal.
fn execute(cluster: &Cluster, command: &str) -> String {
    let command = command.replace(' ', "");
    let message = format!("8002{:08x}{command}", command.len() / 2 + 6);
    let line = format!(
        "echo {message} | xxd -r -p >/c; echo =$( (dd if=/c >&0; dd count=1) 2>/dev/null <>/dev/tpm0 | xxd -p -c 99)"
    );
    shell(cluster, &line).concat().chars().skip(12).collect()
}

#[track_caller]
fn write(cluster: &Cluster, number: u32) {
    execute(cluster, &format!("0000012a 40000001 {PASSWORD} 0000 000e 01000001 000b 02020002 0000 000a"));
    let response = execute(
        cluster,
        &format!("00000137 40000001 01000001 {PASSWORD} 000a 7265636f7264{number:08x} 0000"),
    );
    assert!(response.starts_with("00000000"), "{response}");
}

fn read(cluster: &Cluster) -> Option<u32> {
    let response = execute(cluster, &format!("0000014e 40000001 01000001 {PASSWORD} 0004 0006"));
    u32::from_str_radix(response.get(20..28)?, 16).ok()
}

/// Returns the file of an instance's TPM on a node.
fn volume(cluster: &Cluster, node: &str, instance: &str) -> PathBuf {
    let store = cluster.instance(instance).tpm_store.unwrap();
    guests::disk_file(
        cluster,
        node,
        store.mirrors.iter().find(|it| it.node == node).map_or(&store.uuid, |it| &it.uuid),
    )
}

/// Finds the number that [`write`] has stored in a volume.
fn stored(path: &PathBuf) -> Option<u32> {
    fs::read(path)
        .unwrap()
        .windows(10)
        .find_map(|it| Some(u32::from_be_bytes(*it.strip_prefix(b"record")?.first_chunk()?)))
}

fn with_guest() -> Cluster {
    let cluster = guests::cluster(2);
    for folder in [1, 2].map(|node| cluster.node_dir(node).join("os")) {
        fs::create_dir(folder.join("packed")).unwrap();
        for (from, to) in [("vmlinuz", "kernel"), ("initrd", "initrd"), ("os.toml", "os.toml")] {
            fs::copy(folder.join("tiny").join(from), folder.join("packed").join(to)).unwrap();
        }
    }
    cluster.ok("instance add -t mirror -n node1:node2 -s 8M -m 128M -o packed -H tpm=true --no-nics web1");
    guests::booted(&cluster, 1, "web1", 1);
    cluster
}

#[test]
fn an_acknowledged_write_is_on_the_replica_and_survives_a_migration() {
    let cluster = with_guest();
    write(&cluster, 1);
    assert_eq!(stored(&volume(&cluster, "node2", "web1")), Some(1));
    cluster.ok("instance migrate -f web1");
    assert_eq!(read(&cluster), Some(1));
    write(&cluster, 2);
    assert_eq!(stored(&volume(&cluster, "node1", "web1")), Some(2));

    let folder = guests::folder(&cluster, 2, "web1").join("tpm");
    let is_inside = |it: &PathBuf| fs::read_link(it.join("cwd")).is_ok_and(|cwd| cwd == folder);
    let processes =
        Vec::from_iter(fs::read_dir("/proc").unwrap().flatten().map(|it| it.path()).filter(is_inside));
    let user = |it: &PathBuf| {
        guests::powerless_user(
            rustix::process::Pid::from_raw(it.file_name().unwrap().to_str().unwrap().parse().unwrap())
                .unwrap(),
        )
    };
    assert_eq!(processes.len(), 2);
    if rustix::process::geteuid().is_root() {
        assert!(
            processes.iter().all(|it| user(it) == guests::powerless_user(guests::pid(&cluster, 2, "web1")))
        );
    }
    cluster.ok("instance shutdown --timeout 0 web1");
    wait_for("the TPM ends with its guest", || {
        processes.iter().all(|it| fs::read_link(it.join("cwd")).is_err())
    });

    fs::write(volume(&cluster, "node2", "web1"), vec![7; 1 << 20]).unwrap();
    cluster.gnt("instance start web1").exits(1).says(&["both copies are damaged"]);
    cluster.ok("instance modify -o tiny web1");
    cluster.gnt("instance start web1").exits(1).says(&["would overwrite the ACPI tables"]);
    cluster.ok("instance start -H tpm=false web1");
}

#[test]
fn the_state_follows_restores_and_a_clone_gets_it_only_on_request() {
    let cluster = Cluster::up(2);
    let team = Member::team(&cluster, "blue", "--quota disk=64M");
    team.ok("instance add -t file -s 1M -o none --no-nics --no-start -H windows=true old");
    team.ok("instance rename old web1");
    assert_eq!(fields(&cluster, "web1", "hv/firmware,disk.count"), "uefi 1");
    let file = |name| volume(&cluster, &cluster.instance(name).primary, name);
    let set = |number: u8| {
        fs::write(file("web1"), [&b"record\0\0\0"[..], &[number], &[0; (1 << 20) - 10]].concat()).unwrap()
    };
    set(1);
    team.ok("instance snapshot create web1");
    set(2);
    cluster.ok("backup export -n node2 --incremental web1");
    team.ok("instance clone web1 fresh").says(&["new TPM"]);
    team.ok("instance clone --keep-tpm web1 twin").does_not_say("new TPM");
    cluster.ok("backup import -t mirror --src-node node2 --src-dir web1 restored");
    team.ok("instance snapshot rollback -f web1");
    for change in ["-H tpm=false", "--disk add:size=1M", "-H tpm=true"] {
        team.ok(&format!("instance modify {change} web1"));
    }
    assert_eq!(
        ["web1", "fresh", "twin", "restored"].map(|it| stored(&file(it))),
        [Some(1), None, Some(2), Some(2)]
    );
    cluster.ok("instance info web1").says(&["TPM state"]);
}

#[test]
fn a_tpm_without_a_volume_is_refused() {
    let cluster = Cluster::up(1);
    let refused = |line, why| cluster.gnt(line).exits(1).says(&[why]);
    refused("instance add -t diskless -o none -H tpm=true web1", "without disks");
    cluster.ok("instance add -t file -s 1M -o none --no-start web1");
    refused("instance start -H tpm=true web1", "gnt-instance modify -H tpm=true web1");
    refused("cluster modify -H tpm=true", "web1 could no longer start");
    refused("instance modify -H secure_boot=true,machine_version=pc web1", "a q35 type");
}

mod long {
    use super::*;

    #[test]
    fn writes_are_kept_through_moves_backups_and_the_death_of_the_host() {
        let cluster = with_guest();
        let lines = [
            "backup export -n node1 --noshutdown --incremental",
            "instance modify -t sharedfile",
            "instance migrate -f -n node2",
            "instance modify -t file",
            "instance modify -t mirror -n node1",
            "instance snapshot create",
        ];
        for (line, number) in lines.into_iter().zip(1..) {
            write(&cluster, number);
            cluster.ok(&format!("{line} web1"));
            assert_eq!(read(&cluster), Some(number), "{line}");
        }
        cluster.ok("instance reboot -t reset web1");
        guests::booted(&cluster, 2, "web1", 1);
        write(&cluster, 9);
        lose_node2(&cluster);
        guests::booted(&cluster, 1, "web1", 1);
        assert_eq!(read(&cluster), Some(9));
        cluster.ok("backup import -t file -n node1 --src-node node1 --src-dir web1 --no-start web2");
        assert_eq!(stored(&volume(&cluster, "node1", "web2")), Some(1));
    }

    #[test]
    fn the_manuals_script_brings_a_state_along() {
        let cluster = with_guest();
        write(&cluster, 5);
        let state = cluster.dir().join("state");
        fs::copy(guests::folder(&cluster, 1, "web1").join("tpm/tpm2-00.permall"), &state).unwrap();
        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
        cluster
            .ok("instance add -t mirror -n node1:node2 -s 8M -m 128M -o packed -H tpm=true --no-nics --no-start web1");
        let script = include_str!("../../../docs/guests/tpm.md")
            .split("```python\n")
            .nth(1)
            .unwrap()
            .split("```")
            .next();
        let mut python = std::process::Command::new("python3");
        python.args(["-c", script.unwrap()]).arg(state).arg(volume(&cluster, "node1", "web1"));
        crate::harness::cluster::run(python).exits(0);
        cluster.ok("instance start web1");
        guests::booted(&cluster, 1, "web1", 1);
        assert_eq!((read(&cluster), stored(&volume(&cluster, "node2", "web1"))), (Some(5), Some(5)));
    }
}
