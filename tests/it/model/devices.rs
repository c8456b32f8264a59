//! Disks and NICs with the fake hypervisor: their limits, changes to them, exports, and the offline state.

use std::{collections::BTreeSet, fs};

use crate::harness::{cluster::Cluster, guests::disk_file};

/// Counts the volumes on a node.
fn volumes(cluster: &Cluster, node: u32) -> usize {
    let entries = fs::read_dir(cluster.node_dir(node).join("storage")).unwrap();
    entries.filter(|entry| entry.as_ref().unwrap().path().extension().is_some_and(|it| it == "raw")).count()
}

/// Describes each disk as `NAME@SLOT=SIZE`.
fn disks(cluster: &Cluster, name: &str) -> Vec<String> {
    let disks = cluster.instance(name).disks;
    disks.iter().map(|disk| format!("{}@{}={}", disk.given_name(), disk.slot, disk.size_mib)).collect()
}

/// Describes each NIC as `NAME=IP`.
fn nics(cluster: &Cluster, name: &str) -> Vec<String> {
    cluster.instance(name).nics.iter().map(|nic| format!("{}={}", nic.name(), nic.ip())).collect()
}

/// Writes each disk's index to the start of its volume on the primary node.
fn label_disks(cluster: &Cluster, name: &str) {
    let instance = cluster.instance(name);
    for (index, disk) in instance.disks.iter().enumerate() {
        let path = disk_file(cluster, &instance.primary, &disk.uuid);
        let mut file = fs::OpenOptions::new().write(true).open(path).unwrap();
        std::io::Write::write_all(&mut file, format!("disk {index};").as_bytes()).unwrap();
    }
}

#[track_caller]
fn assert_labelled(cluster: &Cluster, name: &str) {
    let instance = cluster.instance(name);
    for (index, disk) in instance.disks.iter().enumerate() {
        let data = fs::read(disk_file(cluster, &instance.primary, &disk.uuid)).unwrap();
        assert!(data.starts_with(format!("disk {index};").as_bytes()), "disk {index} of {name}");
    }
}

fn add_network(cluster: &Cluster) {
    cluster.ok("network add --network 198.51.100.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br1 lan default");
}

#[test]
fn sixteen_mirrored_disks_and_eight_nics_fail_over_and_are_the_limit() {
    let cluster = Cluster::up(3);
    add_network(&cluster);
    let disk_flags: Vec<String> =
        (0..16).map(|index| format!("--disk {index}:size={}M", index + 1)).collect();
    let nic_flags: Vec<String> = (0..8).map(|index| format!("--net {index}:network=lan,ip=pool")).collect();
    let flags = [disk_flags, nic_flags].concat().join(" ");
    cluster.ok(&format!("instance add -t mirror -n node1:node2 {flags} -o none big"));
    let before = cluster.instance("big");
    assert_eq!(nics(&cluster, "big"), (1..=8).map(|last| format!("=198.51.100.{last}")).collect::<Vec<_>>());
    assert_eq!(before.nics.iter().map(|nic| &nic.mac).collect::<BTreeSet<_>>().len(), 8);
    assert_eq!((volumes(&cluster, 1), volumes(&cluster, 2)), (16, 16));
    cluster.gnt("instance modify --disk add:size=1M big").exits(1).says(&["at most 16 disks"]);
    cluster.gnt("instance modify --net add big").exits(1).says(&["at most 8 NICs"]);

    label_disks(&cluster, "big");
    cluster.ok("instance replace-disks -n node3 big");
    cluster.ok("instance failover -f big");
    assert_labelled(&cluster, "big");
    let after = cluster.instance("big");
    assert_eq!((after.primary.as_str(), &after.nics), ("node3", &before.nics));
    for (new, old) in after.disks.iter().zip(&before.disks) {
        assert_eq!((&new.id, &new.slot, &new.serial), (&old.id, &old.slot, &old.serial));
    }
    cluster.ok("instance remove --purge -f big");
    assert_eq!([1, 2, 3].map(|node| volumes(&cluster, node)), [0; 3]);
}

#[test]
fn changes_apply_in_order_and_without_hotplug_a_running_guest_keeps_its_disks() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t mirror -n node1:node2 -s 8M -i 10.0.0.1 -o none web1");
    cluster
        .ok("instance modify --no-hotplug --disk add:size=2M,name=logs --disk 1:add,size=3M --disk 1:name=data \
             --net 0:add,name=front,ip=10.0.0.2 --net -1:name=back web1")
        .says(&["next start", "disk/1", "disk/2", "nic/0"]);
    assert_eq!(disks(&cluster, "web1"), ["sda@port:1=8", "data@port:4=3", "logs@port:3=2"]);
    assert_eq!(nics(&cluster, "web1"), ["front=10.0.0.2", "back=10.0.0.1"]);

    // The guest has no device for `logs` yet, but it has one for `sda`.
    cluster.gnt("instance modify --no-hotplug --disk logs:remove --disk sda:remove web1").exits(1);
    assert_eq!((cluster.instance("web1").disks.len(), volumes(&cluster, 1)), (3, 3));
    cluster.ok("instance modify --purge --disk logs:remove --disk add:size=1M --disk remove web1");
    assert_eq!((volumes(&cluster, 1), volumes(&cluster, 2)), (2, 2));
    cluster.ok("instance reboot -t full web1");
    cluster.gnt("instance modify --no-hotplug --disk data:remove web1").exits(1);

    cluster.ok("instance shutdown web1");
    let data = cluster.instance("web1").disks[1].id.clone();
    cluster.ok(&format!("instance grow-disk --absolute web1 {data} 5M"));
    cluster.ok("instance modify --purge --disk sda:remove --net front:remove web1");
    assert_eq!(
        (disks(&cluster, "web1"), nics(&cluster, "web1")),
        (vec!["data@port:4=5".into()], vec!["back=10.0.0.1".into()])
    );
    cluster.gnt("instance modify --disk remove web1").exits(1).says(&["last disk"]);
    cluster.ok("instance start web1");
    assert_eq!((volumes(&cluster, 1), volumes(&cluster, 2)), (1, 1));
}

#[test]
fn an_import_restores_the_devices_and_parameters_of_an_export() {
    let cluster = Cluster::up(2);
    add_network(&cluster);
    cluster.ok(
        "instance add -t file -n node1 --disk 0:size=2M,name=root --disk 1:size=3M --disk 2:size=4M \
         --net 0:network=lan,ip=pool --net 1:name=back,ip=10.0.0.1,link=br7 -H cpu_type=host -B vcpus=2 -o none web1",
    );
    label_disks(&cluster, "web1");
    let (before, layout) = (cluster.instance("web1"), (disks(&cluster, "web1"), nics(&cluster, "web1")));
    cluster.ok("backup export -n node2 web1");
    cluster.ok("instance remove -f web1");

    cluster.ok("backup import -t mirror -n node2:node1 --src-node node2 --src-dir web1 web1");
    assert_labelled(&cluster, "web1");
    assert_eq!((disks(&cluster, "web1"), nics(&cluster, "web1")), layout);
    let after = cluster.instance("web1");
    assert_eq!((&after.hv_params, after.vcpus), (&before.hv_params, 2));
    for (new, old) in after.nics.iter().zip(&before.nics) {
        assert_eq!((&new.mac, &new.network, &new.params), (&old.mac, &old.network, &old.params));
    }

    cluster
        .ok("backup import -t file -n node1 --src-node node2 --src-dir web1 --disk 2:size=9M --net 0:ip=pool web2")
        .says(&["web2 gets a new MAC address", "web2 gets no IP address"]);
    assert_labelled(&cluster, "web2");
    assert_eq!(nics(&cluster, "web2"), ["=198.51.100.2", "back="]);
    assert_eq!(cluster.instance("web2").disks[2].size_mib, 9);
}

#[test]
fn bad_input_is_refused_before_any_hook_runs() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 1M --net 0:mac=02:00:00:00:00:01 --no-start -o none web1");
    let mark = cluster.dir().join("hook-ran");
    for operation in ["add", "modify", "start"] {
        cluster.script(
            1,
            &format!("instance-{operation}-pre.d"),
            "10-mark",
            &format!("touch {}", mark.display()),
        );
    }
    let add = "instance add -t file -n node1 -o none web2";
    for (command, words) in [
        (format!("{add} --disk 0:size=1M,name=a --disk 1:size=1M,name=a"), "already has the name a"),
        (format!("{add} -s 1M --net 0:mac=02:00:00:00:00:01"), "web1 already has the MAC address"),
        (format!("{add} -s 1M -B minmem=1G"), "minmem=1024: expected at most maxmem=128"),
        ("instance modify --net 0:mode=routed web1".to_owned(), "mode=routed: expected ip=ADDRESS"),
        ("instance modify --disk 0:size=2M web1".to_owned(), "grow-disk"),
        ("instance modify -t rbd web1".to_owned(), "no storage pool for the disk template rbd"),
        ("instance start -H kernel_path=/boot/vmlinuz web1".to_owned(), "below an allowed directory"),
    ] {
        cluster.gnt(&command).exits(1).says(&[words]);
    }
    assert!(!mark.exists());
    cluster.ok("instance start web1");
    assert!(mark.exists());
}

#[test]
fn a_conversion_mirrors_all_disks_and_back() {
    let cluster = Cluster::up(2);
    cluster
        .ok("instance add -t file -n node1 --disk 0:size=1M --disk 1:size=2M --disk 2:size=3M -o none web1");
    label_disks(&cluster, "web1");
    cluster.ok("instance modify -t drbd -n node2 web1");
    cluster.ok("instance failover -f web1");
    cluster.ok("instance modify -t file web1");
    assert_labelled(&cluster, "web1");
    let web = cluster.instance("web1");
    assert_eq!(
        (web.disk_template.as_str(), web.primary.as_str(), web.secondaries.len()),
        ("file", "node2", 0)
    );
    assert_eq!((volumes(&cluster, 1), volumes(&cluster, 2)), (0, 3));
}

#[test]
fn an_offline_instance_cannot_be_started() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 --no-nics -o none web1");
    cluster.gnt("instance modify --offline web1").exits(1).says(&["is up"]);
    cluster.ok("instance shutdown web1");
    cluster.ok("instance modify --offline web1");
    cluster.gnt("instance start web1").exits(1).says(&["marked offline"]);
    cluster.gnt("instance shutdown web1").exits(1).says(&["--force"]);
    cluster.ok("instance shutdown --force web1");
    assert!(cluster.instance("web1").admin_offline);
    cluster.ok("instance modify --online web1");
    cluster.ok("instance start web1");
    // Created, shut down, offline, online and started: jobs that change nothing do not count.
    assert_eq!(cluster.instance("web1").serial, 5);
}
