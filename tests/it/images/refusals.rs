//! Files that `gnt-os add` refuses. Each refusal leaves nothing behind.

use std::fs;

use super::files::{Files, MIB, content, first_disk};
use crate::harness::cluster::Cluster;

#[track_caller]
pub(super) fn assert_refused(cases: &[(String, &str)]) {
    let cluster = Cluster::up(1);
    let (before, jobs) = (cluster.snapshot(), cluster.jobs().len());
    for (path, expected) in cases {
        cluster.gnt(&format!("os add debian {path}")).exits(1).says(&[path, expected]);
        assert_eq!(cluster.snapshot(), before, "{path}");
    }
    assert_eq!(cluster.jobs().len(), jobs);
}

pub(super) fn patched(mut bytes: Vec<u8>, parts: &[(usize, &[u8])]) -> Vec<u8> {
    parts.iter().for_each(|(offset, part)| bytes[*offset..][..part.len()].copy_from_slice(part));
    bytes
}

#[test]
fn other_kinds_of_files_do_not_pass_as_raw() {
    let files = Files::new();
    let with = |name, parts: &[(usize, &[u8])]| files.write(name, &patched(content(), parts));
    assert_refused(&[
        (files.path("absent"), "No such file"),
        (files.path(""), "Is a directory"),
        (files.write("empty", b""), "the file is empty"),
        (with("bz2", &[(0, b"BZh91AY&SY")]), "compressed with bzip2"),
        (with("zip", &[(0, b"PK\x03\x04")]), "a zip archive"),
        (
            with("iso", &[(0x8000, b"\x01CD001"), (0x8052, b"\x01"), (0x8081, b"\x08")]),
            "ISO 9660 volume needs",
        ),
        (
            with("mbr", &[(446, &[0; 64]), (450, b"\x83\0\0\0\0\x08\0\0\0\x20"), (510, b"\x55\xaa")]),
            "truncated",
        ),
        (files.convert("vhd", "-O vpc"), "a VHD disk"),
        (files.convert("fixed.vhd", "-O vpc -o subformat=fixed"), "a VHD disk"),
        (files.convert("qed", "-O qed"), "a QED disk"),
        (files.convert("qcow", "-O qcow"), "version 1 of qcow"),
    ]);
}

#[test]
fn content_that_cannot_be_a_disk_is_refused_even_when_packed() {
    let files = Files::new();
    files.write(
        "pointer.qcow2",
        b"version https://git-lfs.github.com/spec/v1\noid sha256:abab\nsize 1048576\n",
    );
    files.write("page", b"<html><body>Not found</body></html>");
    assert_refused(&[
        (files.make("SHA512SUMS", "sha512sum disk.raw"), "the file is text, not a disk"),
        (files.path("pointer.qcow2"), "it starts with \"version https://git-lfs.github.com/spec/v1\""),
        (files.make("sectors", "seq 1000000 | head -c 1M"), "the file is text, not a disk"),
        (files.write("short", &[1; 511]), "it has 511 bytes, which is less than a sector"),
        (files.make("sums.gz", "gzip <SHA512SUMS"), "the file is text, not a disk"),
        (files.make("page.xz", "xz <page"), "a web page"),
        (files.make("empty.zst", "zstd </dev/null"), "the file is empty"),
    ]);
}

#[test]
fn unrecognized_raw_content_gets_a_warning() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let add = |name: &str| cluster.ok(&format!("os add {name} {}", files.path(name)));
    files.shell("truncate -s 4M blank ext2 && mkfs.ext2 -qF ext2 && zstd -q blank -o packed");
    let boot = patched(vec![0; MIB], &[(510, b"\x55\xaa")]);
    files.write("boot", &boot);
    files.write("odd", &boot[..1000]);
    for name in ["blank", "packed"] {
        add(name).says(&[
            &format!("warning: image {name}: "),
            "neither a partition table nor a known file system",
        ]);
    }
    add("odd").says(&["warning: image odd: its 1000 bytes are not a whole number of sectors"]);
    add("ext2").does_not_say("warning");
    add("boot").does_not_say("warning");
}

#[test]
fn qcow2_may_end_within_its_last_compressed_sector() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    files.shell("qemu-img create -f qcow2 image 1M && qemu-io -c 'write -c -P 7 0 64k' image");
    assert_ne!(fs::metadata(files.path("image")).unwrap().len() % 512, 0, "QEMU does not pad the file");
    cluster
        .gnt(&format!("os add cut {}", files.make("cut", "head -c -1 image")))
        .exits(1)
        .says(&["truncated"]);
    cluster.ok(&format!("os add whole {}", files.path("image")));
    cluster.ok("instance add -t file -n node1 -s 1M -o whole --no-start web1");
    assert!(fs::read(first_disk(&cluster, 1, "web1")).unwrap() == patched(vec![0; MIB], &[(0, &[7; 65536])]));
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
