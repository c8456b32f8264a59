//! Installation of instances from uploaded images and from those of `os.toml`.

use std::{
    fs,
    os::unix::fs::{FileExt, PermissionsExt},
};

use super::files::{Files, MIB, assert_holds_content, first_disk, stored, volume};
use crate::harness::cluster::Cluster;

#[test]
fn disks_and_replicas_get_the_content_and_stay_sparse() {
    let (cluster, files) = (Cluster::up(3), Files::new());
    cluster.ok(&format!("os add raw {}", files.path("disk.raw")));
    cluster.ok(&format!("os add packed {}", files.convert("packed", "-O qcow2 -c")));
    let counts = || [1, 2, 3].map(|node| stored(&cluster, node).len());
    assert_eq!(counts(), [2, 0, 0]);

    let before = cluster.snapshot();
    let add = "instance add -t mirror -n node2:node3 --no-start";
    cluster.gnt(&format!("{add} -s 3M -o packed web1")).exits(1).says(&["does not fit", "4M", "3M"]);
    cluster.gnt(&format!("{add} -s 8M -o packet web1")).exits(1).says(&["did you mean packed?"]);
    cluster.gnt(&format!("{add} -s 8M -o packed+x web1")).exits(1).says(&["has no variants"]);
    let refused = cluster.gnt(&format!("{add} -s 8M -o packed --os-parameters-secret pass=hunter2 web1"));
    refused.exits(1).says(&["unknown parameter pass"]).does_not_say("hunter2");
    assert_eq!(cluster.snapshot(), before);

    cluster.ok(&format!("{add} -s 8M -o packed web1"));
    assert_eq!(counts(), [2, 1, 0]);
    let replica = volume(&cluster, 3, &cluster.instance("web1").disks[0].mirrors[0].uuid);
    // A purge overwrites the volume in place.
    for image in ["raw", "packed --purge"] {
        let disk = first_disk(&cluster, 2, "web1");
        assert_holds_content(&disk, 8);
        assert_holds_content(&replica, 8);
        for offset in [1 << 20, 7 << 20] {
            fs::File::options().write(true).open(&disk).unwrap().write_all_at(b"old data", offset).unwrap();
        }
        cluster.ok(&format!("instance reinstall -f -o {image} web1"));
    }
    assert_holds_content(&first_disk(&cluster, 2, "web1"), 8);
    assert_eq!(counts(), [2, 2, 0]);
}

#[test]
fn instances_outlive_their_image() {
    let (cluster, files) = (Cluster::up(2), Files::new());
    cluster.ok(&format!("os add debian {}", files.path("disk.raw")));
    cluster.ok("instance add -t file -n node2 -s 4M -o debian --no-start web1");
    cluster.ok("os remove debian");
    assert!(stored(&cluster, 1).is_empty() && stored(&cluster, 2).is_empty());
    cluster.gnt("os remove debian").exits(1).says(&["debian"]);
    cluster.gnt("instance reinstall -f web1").exits(1).says(&["image debian has been removed"]);
    cluster.ok("instance rename web1 web2");
    cluster.ok("instance start web2");
    assert_holds_content(&first_disk(&cluster, 2, "web2"), 4);
    cluster.ok("cluster verify");
}

#[test]
fn a_refused_image_of_a_definition_leaves_the_disk_as_it_was() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let directory = cluster.os_dir(1, "local");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("os.toml"), "image = \"disk\"\n").unwrap();
    let good = fs::read(files.convert("packed", "-O qcow2 -c")).unwrap();
    fs::write(directory.join("disk"), &good).unwrap();
    // The unprivileged qemu-img could not open this file.
    fs::set_permissions(directory.join("disk"), fs::Permissions::from_mode(0o600)).unwrap();
    cluster.ok("instance add -t file -n node1 -s 4M -o local --no-start web1");

    let mut damaged = good.clone();
    damaged[5 * MIB / 16..][..64].fill(0xff);
    files.shell("qemu-img create -f qcow2 large 5M && qemu-img create -f qcow2 -b disk.raw -F raw overlay");
    let read = |name| fs::read(files.path(name)).unwrap();
    for (image, expected) in [
        (damaged, "corrupt"),
        (good[..good.len() - 600].to_vec(), "truncated"),
        (read("large"), "does not fit"),
        (read("overlay"), "backing file"),
    ] {
        fs::write(directory.join("disk"), image).unwrap();
        cluster.gnt("instance reinstall -f web1").exits(1).says(&[expected]);
        assert_holds_content(&first_disk(&cluster, 1, "web1"), 4);
        assert!(stored(&cluster, 1).is_empty());
    }
}
