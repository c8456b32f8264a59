//! Images as vendors ship them: compressed, in a tar archive, or in another hypervisor's format.

use std::fs;

use super::{
    files::{Files, MIB, assert_holds_content, first_disk, stored},
    refusals::{assert_refused, patched},
};
use crate::harness::cluster::Cluster;

/// Adds each file, and installs it on another node than the one that unpacked it.
#[track_caller]
fn assert_installed(paths: &[String]) {
    let cluster = Cluster::up(2);
    for (index, path) in paths.iter().enumerate() {
        cluster.ok(&format!("os add os{index} {path}"));
        cluster.ok(&format!("instance add -t file -n node2 -s 4M -o os{index} --no-start web{index}"));
        assert_holds_content(&first_disk(&cluster, 2, &format!("web{index}")), 4);
    }
    let images = stored(&cluster, 1);
    assert_eq!(images.len(), paths.len(), "no stage of unpacking is left");
    for raw in images.iter().filter(|path| !fs::read(path).unwrap().starts_with(b"QFI")) {
        assert_holds_content(raw, 4);
    }
}

#[test]
fn compressed_files_are_recognized_by_their_content() {
    let files = Files::new();
    files.convert("image", "-O qcow2");
    let mut paths = vec![files.make("parallel", "pzstd -qc disk.raw"), files.make("qcow2.gz", "xz <image")];
    for program in ["xz", "gzip", "zstd"] {
        paths.push(files.make(program, &format!("{program} <disk.raw")));
        let joined = format!("head -c 1000 disk.raw | {program}; tail -c +1001 disk.raw | {program}");
        paths.push(files.make(&format!("joined-{program}"), &joined));
    }
    assert_installed(&paths);
}

#[test]
fn other_disk_formats_are_converted() {
    let files = Files::new();
    assert_installed(&[
        files.convert("sparse", "-O vmdk"),
        files.convert("stream", "-O vmdk -o subformat=streamOptimized"),
        files.convert("vhdx", "-O vhdx"),
        files.convert("vdi", "-O vdi"),
        files.make("vhdx.zst", "zstd <vhdx"),
        files.make("vdi.xz", "xz <vdi"),
    ]);
}

#[test]
fn the_disk_of_an_archive_is_found_among_its_metadata() {
    let files = Files::new();
    files.convert("disk.vmdk", "-O vmdk -o subformat=streamOptimized");
    files.convert("box.img", "-O qcow2");
    files.write("vm.nvram", &[1; 8192]);
    files.shell("echo '<?xml?>' >vm.ovf && echo {} >metadata.json && gzip -k disk.vmdk && mkdir dir");
    files.shell("cp --sparse=always disk.raw dir/disk.raw");
    assert_installed(&[
        files.make("plain", "tar c disk.raw"),
        files.make("debian", "tar -cJ --sparse -C dir disk.raw"),
        files.make("pax", "tar -c --zstd --sparse --format=pax dir"),
        files.make("ova", "tar -c --format=ustar vm.ovf disk.vmdk vm.nvram"),
        files.make("box", "tar -cz metadata.json box.img"),
        files.make("layers", "tar -cz vm.ovf disk.vmdk.gz"),
    ]);
}

#[test]
fn an_archive_must_have_exactly_one_disk_and_no_links() {
    let files = Files::new();
    files.convert("second", "-O qcow2");
    files.convert("vhd", "-O vpc");
    files.shell("echo text >README && ln -s disk.raw soft && ln disk.raw hard && mkfifo pipe && mkdir dir");
    let tar = |name, members: &str| files.make(name, &format!("tar c {members}"));
    assert_refused(&[
        (tar("a", "disk.raw README second"), "contains several disks (\"disk.raw\", \"second\")"),
        (tar("b", "README"), "contains no disk, only \"README\""),
        (tar("c", "dir"), "contains no files"),
        (tar("d", "disk.raw soft"), "contains the link \"soft\""),
        (tar("e", "disk.raw hard"), "contains the link \"hard\""),
        (tar("f", "pipe"), "contains \"pipe\", which is not a regular file"),
        (tar("g", "README vhd"), "\"vhd\" in the tar archive: the file is a VHD disk"),
        (files.make("h", "gzip <disk.raw | gzip | gzip | gzip | gzip"), "more than 4 layers"),
    ]);
}

#[test]
fn truncated_and_corrupt_files_are_refused() {
    let files = Files::new();
    let mut cases = Vec::new();
    for program in ["xz", "gzip", "zstd"] {
        let whole = fs::read(files.make(program, &format!("{program} <disk.raw"))).unwrap();
        let (middle, end) = (whole.len() / 2, whole.len() - 1);
        for (name, bytes) in [
            ("half", whole[..middle].to_vec()),
            ("last-byte", whole[..end].to_vec()),
            ("flipped", patched(whole.clone(), &[(middle, &[!whole[middle]])])),
            ("second-member", [&whole[..], b"?", &whole[1..]].concat()),
        ] {
            cases.push((files.write(&format!("{name}.{program}"), &bytes), "data is truncated or corrupt"));
        }
    }
    let tar = fs::read(files.make("tar", "tar c disk.raw")).unwrap();
    let stream = fs::read(files.convert("stream", "-O vmdk -o subformat=streamOptimized")).unwrap();
    cases.extend([
        (files.make("cut.tar.gz", "head -c 3M tar | gzip"), "truncated"),
        (files.write("no-end.tar", &tar[..4 * MIB + 512]), "truncated"),
        (files.write("header.tar", &patched(tar, &[(0, b"?")])), "a damaged header at offset 0"),
        // The first grain starts at 64 KiB.
        (files.write("grain.vmdk", &patched(stream, &[(65536 + 100, &[0xff; 64])])), "corrupt"),
    ]);
    for format in ["vmdk", "vhdx", "vdi"] {
        let whole = fs::read(files.convert(format, &format!("-O {format}"))).unwrap();
        let end = whole.iter().rposition(|byte| *byte != 0).unwrap();
        cases.push((files.write(&format!("cut.{format}"), &whole[..end]), "truncated"));
    }
    assert_refused(&cases);
}

#[test]
fn a_disk_that_refers_to_another_file_is_refused_without_opening_that() {
    let files = Files::new();
    let parent = files.convert("parent", "-O vmdk");
    files.shell(&format!("qemu-img create -f vmdk -b {parent} -F vmdk child"));
    files.shell(&format!("qemu-img create -f qcow2 -b {parent} -F vmdk overlay"));
    // Whatever opens this pipe blocks until the test fails.
    files.shell("rm parent && mkfifo -m 444 parent && chmod 755 .");
    files.convert("flat.vmdk", "-O vmdk -o subformat=monolithicFlat");
    files.convert("split.vmdk", "-O vmdk -o subformat=twoGbMaxExtentSparse");
    let read = |format: &str| fs::read(files.convert(format, &format!("-O {format}"))).unwrap();
    // qemu-img puts the metadata at 3 MiB, and the flags of the file first among its items.
    let differencing = patched(read("vhdx"), &[(3 * MIB + 65536 + 4, &[2])]);
    assert_refused(&[
        (files.path("child"), "refers to a parent disk"),
        (
            files.make("child.tar.gz", "tar cz child"),
            "\"child\" in the tar archive: the image refers to a parent",
        ),
        (files.make("overlay.xz", "xz <overlay"), "refers to a backing file"),
        (files.path("flat.vmdk"), "refers to the extent files"),
        (
            files.make("no-comment", &format!("sed '1d; s,flat-flat.vmdk,{parent},' flat.vmdk")),
            "refers to the extent",
        ),
        (files.make("flat.tar", "tar c flat.vmdk flat-flat.vmdk"), "several disks"),
        (files.path("split-s001.vmdk"), "refers to the other files"),
        (files.write("diff.vhdx", &differencing), "refers to a parent disk"),
        (files.write("diff.vdi", &patched(read("vdi"), &[(76, &[4])])), "refers to a parent disk"),
        (files.write("linked.vdi", &patched(read("vdi"), &[(424, &[1])])), "refers to a parent disk"),
    ]);
}
