//! Files that `gnt-os add` refuses. Each refusal leaves nothing behind.

use std::fs;

use super::files::{Files, MIB, content};
use crate::cluster::Cluster;

#[track_caller]
fn assert_refused(cases: &[(String, &str)]) {
    let cluster = Cluster::up(1);
    let (before, jobs) = (cluster.snapshot(), cluster.jobs().len());
    for (path, expected) in cases {
        cluster.gnt(&format!("os add debian {path}")).exits(1).says(&[path, expected]);
        assert_eq!(cluster.snapshot(), before, "{path}");
    }
    assert_eq!(cluster.jobs().len(), jobs);
}

fn patched(mut bytes: Vec<u8>, parts: &[(usize, &[u8])]) -> Vec<u8> {
    parts.iter().for_each(|(offset, part)| bytes[*offset..][..part.len()].copy_from_slice(part));
    bytes
}

#[test]
fn other_kinds_of_files_do_not_pass_as_raw() {
    let files = Files::new();
    files.shell("gzip -k disk.raw && tar cf disk.tar disk.raw");
    let with = |name, parts: &[(usize, &[u8])]| files.write(name, &patched(content(), parts));
    assert_refused(&[
        (files.path("absent"), "No such file"),
        (files.path(""), "Is a directory"),
        (files.write("empty", b""), "the file is empty"),
        (
            files.path("disk.raw.gz"),
            "compressed with gzip, not a raw or qcow2 image: decompress it with gunzip",
        ),
        (files.path("disk.tar"), "a tar archive"),
        (with("xz", &[(0, b"\xfd7zXZ\0")]), "compressed with xz"),
        (with("zst", &[(0, b"\x28\xb5\x2f\xfd")]), "compressed with zstd"),
        (with("bz2", &[(0, b"BZh91AY&SY")]), "compressed with bzip2"),
        (with("zip", &[(0, b"PK\x03\x04")]), "a zip archive"),
        (with("iso", &[(0x8001, b"CD001")]), "cdrom_image_path"),
        (
            with("mbr", &[(446, &[0; 64]), (450, b"\x83\0\0\0\0\x08\0\0\0\x20"), (510, b"\x55\xaa")]),
            "truncated",
        ),
        (files.convert("vmdk", "-O vmdk"), "a VMDK disk, not a raw or qcow2 image: convert it with qemu-img"),
        (files.convert("vhd", "-O vpc"), "a VHD disk"),
        (files.convert("fixed.vhd", "-O vpc -o subformat=fixed"), "a VHD disk"),
        (files.convert("vhdx", "-O vhdx"), "a VHDX disk"),
        (files.convert("vdi", "-O vdi"), "a VDI disk"),
        (files.convert("qed", "-O qed"), "a QED disk"),
        (files.convert("qcow", "-O qcow"), "version 1 of qcow"),
    ]);
}

#[test]
fn qcow2_must_be_self_contained_complete_and_consistent() {
    let files = Files::new();
    files.shell("qemu-img create -f qcow2 -b disk.raw -F raw overlay && qemu-img create -f qcow2 -o data_file=data split 4M");
    let plain = fs::read(files.convert("plain", "-O qcow2")).unwrap();
    let packed = fs::read(files.convert("packed", "-O qcow2 -c")).unwrap();
    // qemu-img puts the refcount block into cluster 2, and the first data into cluster 5.
    let cluster = MIB / 16;
    assert_refused(&[
        (files.path("overlay"), "refers to a backing file"),
        (files.path("split"), "refers to an external data file"),
        (
            files.convert(
                "aes",
                "-O qcow2 --object secret,id=s,data=x -o encrypt.format=aes,encrypt.key-secret=s",
            ),
            "encrypted",
        ),
        (files.write("header", &plain[..50]), "truncated"),
        (files.write("half", &plain[..plain.len() / 2]), "truncated"),
        (files.write("last-byte", &plain[..plain.len() - 1]), "truncated"),
        (files.write("packed-end", &packed[..5 * cluster + 100]), "truncated"),
        (files.write("marked", &patched(plain.clone(), &[(79, b"\x02")])), "marked it as corrupt"),
        (
            files.write("refcounts", &patched(plain.clone(), &[(2 * cluster, &[0; 64])])),
            "corrupt: qemu-img check",
        ),
        (files.write("deflate", &patched(packed.clone(), &[(5 * cluster, &[0xff; 64])])), "corrupt"),
    ]);
}
