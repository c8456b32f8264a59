//! OS definitions: what their scripts are told, what becomes of an instance when they fail, and how they are listed.

use std::{fs, process::Command};

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, run};

/// The body of a script that writes down what it was told.
fn tell(cluster: &Cluster) -> String {
    let said = cluster.dir().join("said");
    format!(
        "echo \"$0: $INSTANCE_NAME $OLD_INSTANCE_NAME $OS_NAME $DISK_COUNT $INSTANCE_REINSTALL\" >>{}",
        said.display()
    )
}

/// What scripts were told since the last time, their names without directory.
fn told(cluster: &Cluster) -> Vec<String> {
    let said = cluster.dir().join("said");
    let text = fs::read_to_string(&said).unwrap_or_default();
    fs::write(&said, "").unwrap();
    text.lines().map(|line| line.rsplit('/').next().unwrap().to_owned()).collect()
}

#[test]
fn scripts_install_reinstall_and_rename() {
    let cluster = Cluster::up(2);
    for name in ["debian", "alpine"] {
        cluster.os(2, name, &tell(&cluster));
        cluster.os_script(2, name, "rename", &tell(&cluster));
    }
    cluster.ok("instance add -t file -n node2 -s 1M --swap-size 1M -o debian web1");
    assert_eq!(told(&cluster), ["create: web1  debian 2 "]);
    cluster.gnt("instance reinstall web1").exits(2).says(&["use -f to confirm"]);
    cluster.gnt("instance reinstall -f web1").exits(1).says(&["instance web1 is up"]);
    cluster.ok("instance shutdown web1");
    cluster.ok("instance reinstall -f web1");
    assert_eq!(told(&cluster), ["create: web1  debian 2 1"]);
    cluster.ok("instance reinstall -f -o alpine web1");
    assert_eq!(told(&cluster), ["create: web1  alpine 2 1"]);
    assert_eq!(cluster.instance("web1").os, "alpine");
    cluster.ok("instance rename web1 web9");
    assert_eq!(told(&cluster), ["rename: web9 web1 alpine 2 "]);
    // Without disks there is nothing to install on; with `none` nothing to install.
    cluster.ok("instance add -t diskless -n node2 -o debian --no-start web2");
    cluster.gnt("instance reinstall -f web2").exits(1).says(&["no disks"]);
    cluster.ok("instance add -t file -n node2 -s 1M -o none --no-start web3");
    cluster.gnt("instance reinstall -f web3").exits(1).says(&["no OS definition"]);
    assert_eq!(told(&cluster), Vec::<String>::new());
}

#[test]
fn an_unknown_definition_is_named_and_nothing_is_left() {
    let cluster = Cluster::up(2);
    cluster.os(2, "debian", "exit 0");
    let (before, jobs) = (cluster.snapshot(), cluster.jobs().len());
    let refused = cluster.gnt("instance add -t file -n node2 -s 1M -o debain web1").exits(1);
    refused.says(&["node2", "OS definition debain", "debian"]);
    cluster
        .gnt("instance add -t mirror -n node1:node2 -s 1M -o debian web1")
        .exits(1)
        .says(&["node1", "debian"]);
    assert_eq!(cluster.snapshot(), before);
    assert_eq!(cluster.jobs().len(), jobs, "it never became a job: no script was asked, and no disk made");
    cluster.ok("cluster verify");
}

#[test]
fn a_create_script_that_fails_is_shown_and_its_disks_are_removed() {
    let cluster = Cluster::up(3);
    cluster.os(2, "debian", "echo formatting; echo no mirror answers >&2; exit 9");
    let before = cluster.snapshot();
    let failed = cluster.gnt("instance add -t mirror -n node2:node3 -s 1M -o debian web1").exits(1);
    failed.says(&[
        "create of OS definition debian failed with exit status 9",
        "formatting",
        "no mirror answers",
    ]);
    assert_eq!(cluster.snapshot(), before);
    cluster.ok("cluster verify");
    cluster.os(2, "debian", "exit 0");
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o debian web1");
    // A system that could not be installed again is no reason to forget the instance.
    cluster.ok("instance shutdown web1");
    cluster.os(2, "debian", "echo still no mirror; exit 1");
    cluster.gnt("instance reinstall -f web1").exits(1).says(&["still no mirror"]);
    assert_eq!(cluster.instance("web1").os, "debian");
}

#[test]
fn definitions_are_listed_for_each_node() {
    let cluster = Cluster::up(3);
    for node in 1..=3 {
        cluster.os(node, "debian", "exit 0");
    }
    cluster.os(1, "half", "exit 0");
    cluster.os(1, "bad", "exit 0");
    fs::remove_file(cluster.os_dir(1, "bad").join("rename")).unwrap();
    fs::create_dir_all(cluster.os_dir(2, "disk")).unwrap();
    fs::write(cluster.os_dir(2, "disk").join("os.toml"), "image = \"disk.raw\"\n").unwrap();
    fs::write(cluster.os_dir(2, "disk").join("disk.raw"), "system").unwrap();

    let list = cluster.ok("os list --no-headers --separator | -o name,status,kind,nodes").stdout;
    let expected = "bad|broken|scripts|\ndebian|valid|scripts|node1,node2,node3\ndisk|partial|image|node2\nhalf|partial|scripts|node1\n";
    assert_eq!(list, expected);
    let rows: Vec<Value> = serde_json::from_str(&cluster.ok("os diagnose --json bad").stdout).unwrap();
    let states: Vec<&Value> = rows.iter().map(|row| &row["state"]).collect();
    assert_eq!(states, [&json!("broken"), &json!("missing"), &json!("missing")]);
    assert!(rows[0]["detail"].as_str().unwrap().contains("rename"), "{rows:?}");
    let info: Value = serde_json::from_str(&cluster.ok("os info --json debian").stdout).unwrap();
    assert_eq!((&info["name"], &info["valid"]), (&json!("debian"), &json!(true)));
    assert_eq!(info["places"][2]["path"], json!(cluster.os_dir(3, "debian")));
    cluster.gnt("os info ubuntu").exits(1).says(&["no node has an OS definition ubuntu"]);

    // One node is silent: it is named, and costs one wait.
    cluster.devcluster(&["kill", "node3"]).exits(0);
    cluster.ok("os list").says(&["debian", "valid", "warning: node3"]);
    cluster.ok("os diagnose debian").says(&["not reached"]);
    cluster.ok("node modify --offline yes node3");
    cluster.ok("os diagnose debian").says(&["marked offline"]);
}

#[test]
fn the_search_path_is_configurable() {
    let cluster = Cluster::up(1);
    let (site, config) = (cluster.dir().join("site"), cluster.node_dir(1).join("noded.toml"));
    for name in ["debian", "alpine"] {
        cluster.os(1, name, &tell(&cluster));
    }
    fs::rename(cluster.node_dir(1).join("os"), &site).unwrap();
    cluster.os(1, "alpine", "echo the first one; exit 1");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("os_search_path = []", &format!("os_search_path = [{site:?}]"))).unwrap();
    cluster.devcluster(&["kill", "node1"]).exits(0);
    cluster.devcluster(&["start", "node1"]).exits(0);
    cluster.ok("instance add -t file -n node1 -s 1M -o debian web1");
    assert_eq!(told(&cluster), ["create: web1  debian 1 "]);
    cluster.ok("os info debian").says(&["site/debian"]);
    cluster.gnt("instance add -t file -n node1 -s 1M -o alpine web2").exits(1).says(&["the first one"]);
}

#[test]
fn version_5_gets_arguments() {
    let cluster = Cluster::up(1);
    let said = cluster.dir().join("said");
    let body = format!("echo \"$@\" | sed -e \"s|$DISK_0_PATH|A|; s|$DISK_1_PATH|B|\" >>{}", said.display());
    cluster.os(1, "old", &body);
    cluster.os_script(1, "old", "rename", &body);
    fs::write(cluster.os_dir(1, "old").join("ganeti_api_version"), "5\n").unwrap();
    cluster.ok("instance add -t file -n node1 -s 1M --swap-size 1M -o old --no-start web1");
    cluster.ok("instance rename web1 web2");
    assert_eq!(told(&cluster), ["-i web1 -b A -s B", "-o web1 -n web2 -b A -s B"]);
}

#[test]
fn a_qcow2_image_is_converted_and_checked() {
    let cluster = Cluster::up(1);
    let folder = cluster.os_dir(1, "cloud");
    let qemu_img = |arguments: &str| {
        let mut command = Command::new("qemu-img");
        command.args(arguments.split(' ')).current_dir(&folder);
        run(command).exits(0);
    };
    cluster.os(1, "cloud", "exit 1");
    fs::write(folder.join("os.toml"), "image = 'disk.qcow2'").unwrap();
    fs::write(folder.join("disk.raw"), vec![b'x'; 65_536]).unwrap();
    qemu_img("convert -f raw -O qcow2 disk.raw disk.qcow2");
    let added = cluster.ok("instance add -t file -n node1 -s 1M -o cloud --no-start web1");
    added.says(&["its scripts are not run, because os.toml names an image"]);
    let mut files =
        fs::read_dir(cluster.node_dir(1).join("storage")).unwrap().map(|entry| entry.unwrap().path());
    let disk = fs::read(files.find(|path| path.extension() == Some("raw".as_ref())).unwrap()).unwrap();
    assert_eq!((disk.iter().position(|byte| *byte != b'x'), disk.len()), (Some(65_536), 1024 * 1024));

    qemu_img("create -f qcow2 -F raw -b disk.raw disk.qcow2");
    cluster.ok("os diagnose cloud").says(&["broken", "backing file"]);
    cluster.gnt("instance reinstall -f web1").exits(1).says(&["backing file"]);
}

#[test]
fn scripts_without_a_boot_loader_boot_the_kernel_of_os_toml() {
    let cluster = crate::harness::guests::cluster(1);
    cluster.os(1, "rootfs", &tell(&cluster));
    let added = cluster.ok("instance add -t file -n node1 -s 16M -o rootfs --no-start web1");
    added.says(&["web1 will not boot", "kernel_path"]);
    for name in ["os.toml", "kernel", "initrd"] {
        fs::copy(cluster.os_dir(1, "tiny").join(name), cluster.os_dir(1, "rootfs").join(name)).unwrap();
    }
    cluster.ok("instance reinstall -f web1").does_not_say("will not boot");
    assert_eq!(told(&cluster), ["create: web1  rootfs 1 ", "create: web1  rootfs 1 1"]);
    fs::remove_file(cluster.os_dir(1, "rootfs").join("create")).unwrap();
    cluster.ok("os diagnose rootfs").says(&["broken"]);
    cluster.ok("instance start web1");
    crate::harness::guests::booted(&cluster, 1, "web1", 1);
}
