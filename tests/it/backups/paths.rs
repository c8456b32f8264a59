//! Imports from directories, which are not trusted.

use std::fs;

use serde_json::{Value, json};

use super::{disks, list, write};
use crate::{harness::cluster::Cluster, storage_lab::sh};

#[test]
fn another_cluster_gets_the_whole_configuration_and_shows_no_secret() {
    let [old, new] = [(); 2].map(|()| Cluster::up(1));
    for cluster in [&old, &new] {
        cluster.os(1, "debian", "exit 0");
        fs::write(cluster.os_dir(1, "debian").join("parameters.list"), "token\n").unwrap();
        cluster.ok("network add --network 198.51.100.0/24 lan");
        cluster.ok("network connect --nic-parameters mode=bridged,link=br0 lan");
    }
    let data = old.dir().join("user-data");
    fs::write(&data, "#cloud-config\npassword: hunter2\n").unwrap();
    old.ok("cluster modify -H firmware=uefi -B vcpus=2");
    let devices =
        "--disk 0:size=2M,name=root --disk 1:size=1M --net 0:network=lan,ip=pool --net 1:link=br7,name=dmz";
    old.ok(&format!(
        "instance add -t file {devices} -m 200 -H vga=none --tags prod -o debian --user-data {} web1",
        data.display()
    ));
    old.ok("instance modify --os-parameters-private token=hunter2 web1");
    let first = write(&old, 1, 1);
    old.ok("backup export -n node1 --incremental web1");
    write(&old, 1, 2);
    old.ok("backup export -n node1 --incremental web1");
    let path = old.exports().remove(0).path;
    assert_eq!(sh(&format!("find {path} -size +0 -perm /077")), "");

    new.script(1, "instance-add-pre.d", "10-show", "env; cat $GANETI_OPERATION_PATH");
    new.ok(&format!("cluster modify --allow-path {path}"));
    new.ok(&format!("backup import -v -t file --src-node node1 --src-dir {path}/ --generation 1 web1"))
        .does_not_say("hunter2");
    assert!(disks(&new, "web1") == first);
    let shown = [&old, &new].map(|cluster| {
        let (it, fields) = (
            cluster.instance("web1"),
            "nic.macs,nic.ips,nic.links,nic.names,disk.names,be/maxmem,be/vcpus,hv/firmware,hv/vga,tags",
        );
        let disks = Vec::from_iter(
            it.disks.into_iter().chain(it.firmware_store).map(|disk| (disk.slot, disk.params)),
        );
        (list(cluster, "instance list", fields), disks, it.cloud_init, it.os_params_private)
    });
    assert_eq!(shown[0], shown[1]);
    for cluster in [&old, &new] {
        cluster.ok(&format!("job info --json {}", cluster.last_job().id)).does_not_say("hunter2");
        assert!(!(cluster.log("master") + &cluster.log("node1")).contains("hunter2"));
    }
    new.ok("backup export -n node1 --keep 1 web1");
    assert_eq!(sh(&format!("grep -c hunter2 {}/*.json", new.exports()[0].path)), "2");
}

#[test]
fn paths_links_and_manifests_are_checked() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -s 2M -o none web1");
    let content = write(&cluster, 1, 1);
    cluster.ok("backup export -n node1 web1");
    let (root, plain) =
        (cluster.dir().join("allowed").display().to_string(), cluster.exports().remove(0).path);
    cluster.ok("backup export -n node1 --incremental web1");
    let chain = cluster.exports().into_iter().find(|it| it.generation.is_some()).unwrap().path;
    sh(&format!(
        "mkdir {root}; cd {root}; cp -r {chain} chain; cp -r {chain} {root}2; ln -s {root}2 out; ln -s plain in"
    ));
    sh(&format!("cd {root}; cp -r {plain} plain; cp -r {plain} linked; ln -sf {plain}/sda.raw linked/"));
    let import = |path: &str| {
        cluster.gnt(&format!("backup import -t file --src-node node1 --src-dir {root}{path} copy"))
    };
    import("/chain").exits(1).says(&["--allow-path"]);
    cluster.ok(&format!("cluster modify --allow-path {root}"));
    for (path, words) in [
        ("2", "outside the allowed"),
        ("/out", "outside the allowed"),
        ("/linked", "it is a link"),
        ("", "has no manifest"),
        ("/chain --generation 7", "it has 1"),
    ] {
        import(path).exits(1).says(&[words]);
    }
    import("/../allowed2").exits(2);

    let file = sh(&format!("ls {root}/chain/*.json"));
    let manifest: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let hv = |name: &str, value: &str| json!({ "hv": { name: value } });
    for (pointer, value, words) in [
        ("/version", json!(4), "newer release"),
        ("/disks/0/image", json!("../plain/sda.raw"), "the image of disk 0 must be"),
        ("/disks/0/size_mib", json!(0), "size of disk"),
        ("/disks/0/size_mib", json!(1), "instead of 1 MiB"),
        ("/disks/0/slot", json!("port:0"), "taken"),
        ("/disks/0/slot", json!("firmware"), "reserved"),
        ("/nics/0/mac", json!("ff:ff:ff:ff:ff:ff"), "unicast"),
        ("/nics/0/parameters", json!({ "link": "a b" }), "link"),
        ("/nics/0/network", json!("elsewhere"), "no network elsewhere"),
        ("/os", json!("../x"), "OS name"),
        ("/parameters", hv("kernel_path", &format!("{plain}/sda.raw")), "kernel_path"),
        ("/parameters", hv("migration_bandwidth", "5"), "whole cluster"),
        ("/parameters", hv("kvm_extra", "-S"), "kvm_extra"),
        ("/hardware", json!({ "cdrom_image_path": format!("{plain}/sda.raw") }), "cdrom_image_path"),
    ] {
        let mut edited = manifest.clone();
        *edited.pointer_mut(pointer).unwrap() = value;
        fs::write(&file, edited.to_string()).unwrap();
        sh(&format!("sha256sum {file} >{}", file.replace(".json", ".sha256")));
        import("/chain").exits(1).says(&[words]);
    }
    cluster.ok("cluster verify");

    import("/in").exits(0);
    assert!(disks(&cluster, "copy") == content);
    cluster.ok("instance remove -f copy");
    sh(&format!("printf x | dd of={root}/plain/sda.raw conv=notrunc"));
    import("/in").exits(1).says(&["does not match SHA256SUMS"]);
}
