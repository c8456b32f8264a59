//! The limits on the size of an upload, which apply while it is read.

use std::fs;

use super::files::{Files, MIB, stored};
use crate::harness::{cluster::Cluster, small_disk::SmallDisk, tools::not_run};

#[test]
fn an_archive_that_expands_past_the_limit_is_refused_and_leaves_nothing() {
    let (cluster, files) = (Cluster::with(&["--nodes", "3", "--masters", "3"]), Files::new());
    // Each holds 1 TiB, which no machine unpacks within the time limit of a command.
    let repeated = |program: &str| {
        let member = files.make("member", &format!("head -c 64M /dev/zero | {program}"));
        files.write(program, &fs::read(member).unwrap().repeat(16 * 1024))
    };
    let before = cluster.snapshot();
    for (path, what) in [
        (repeated("zstd"), "the decompressed file"),
        (files.make("sparse", "truncate -s 1T large && tar -cJ --sparse large"), "a file in the tar archive"),
        (files.make("start", "tar c large | head -c 2M | gzip"), "a file in the tar archive"),
    ] {
        let refused = cluster.gnt(&format!("os add bomb {path}")).exits(1);
        refused.says(&[&path, &format!("{what} exceeds the size limit of 32.0G"), "--max-size"]);
        assert_eq!([1, 2, 3].map(|node| stored(&cluster, node).len()), [0; 3]);
        assert_eq!(cluster.snapshot(), before);
    }
}

#[test]
fn the_limit_applies_before_the_end_of_the_data() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    files.write("dense", &vec![1; 20 * MIB]);
    files.shell("qemu-img convert -f raw -O vmdk -o subformat=streamOptimized dense dense.vmdk");
    let add = |path: &str, limit| cluster.gnt(&format!("os add debian {path} --max-size {limit}"));
    for (path, limit, what) in [
        ("/dev/zero".to_owned(), "3M", "the file"),
        // Reading any of these to its end would find that it is damaged.
        (files.make("gzip", "gzip <disk.raw | head -c -1"), "2M", "the decompressed file"),
        (files.make("cut.xz", "xz <disk.raw | head -c -1"), "2M", "the decompressed file"),
        (files.make("start.zst", "zstd -c disk.raw | head -c 100"), "2M", "the decompressed file"),
        (
            files.make("flipped.xz", "xz <disk.raw >xz; head -c 40 xz; printf '????'; tail -c +45 xz"),
            "2M",
            "the decompressed file",
        ),
        (files.path("dense.vmdk"), "3M", "the converted image"),
        (files.path("dense.vmdk"), "18M", "the converted image"),
    ] {
        add(&path, limit).exits(1).says(&[&format!("{what} exceeds the size limit of {limit}")]);
        assert!(stored(&cluster, 1).is_empty(), "{path}");
    }
    add(&files.path("xz"), "4M").exits(0);
}

#[test]
fn unpacking_stops_at_a_full_file_system_and_leaves_nothing() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let directory = cluster.node_dir(1).join("storage/images");
    fs::create_dir(&directory).unwrap();
    let Some(_disk) = SmallDisk::mount(&directory, 24) else {
        return not_run("unpacking to a full file system: this needs the right to mount");
    };
    files.write("disk.raw", &vec![1; 32 * MIB]);
    for path in
        [files.make("zstd", "zstd <disk.raw"), files.convert("vmdk", "-O vmdk -o subformat=streamOptimized")]
    {
        let full = format!("the file system of {} is full", directory.display());
        cluster.gnt(&format!("os add debian {path}")).exits(1).says(&[&full]);
        assert!(stored(&cluster, 1).is_empty());
    }
}
