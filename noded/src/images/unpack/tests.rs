//! Tests of the parsers of archives and disk formats, on files that `tar`, `zstd` and `qemu-img` write.

use std::{fs, os::unix::fs::FileExt, process::Command};

use super::{DiskFormat, Packing, check_head, find_disk};
use crate::{
    disk_data::image::bytes_u64,
    images::{Refusal, content_bytes_min},
};

const DISK_BYTES: u64 = 8 << 20;

/// Runs a shell command beside `disk`, a sparse file with 60 extents, and returns the files `disk` and `out`.
fn made(line: &str) -> (Vec<u8>, Vec<u8>) {
    let folder = tempfile::tempdir().unwrap();
    let disk = fs::File::create(folder.path().join("disk")).unwrap();
    disk.set_len(DISK_BYTES).unwrap();
    for index in 1..=60_u8 {
        disk.write_all_at(&[index; 5000], u64::from(index) << 16).unwrap();
    }
    assert!(Command::new("sh").args(["-c", line]).current_dir(&folder).status().unwrap().success(), "{line}");
    (fs::read(folder.path().join("disk")).unwrap(), fs::read(folder.path().join("out")).unwrap())
}

fn check(format: DiskFormat, file: &[u8]) -> Result<(), Refusal> {
    format.check(&file, bytes_u64(file.len()))
}

fn data_end(file: &[u8]) -> usize {
    file.iter().rposition(|byte| *byte != 0).unwrap() + 1
}

#[test]
fn every_tar_format_is_read_and_every_cut_is_refused() {
    for options in [
        "--format=v7",
        "--format=ustar",
        "--format=gnu --sparse",
        "--format=oldgnu --sparse --label=volume",
        "--format=pax --sparse-version=0.0",
        "--format=pax --sparse-version=0.1",
        "--format=pax --sparse-version=1.0",
    ] {
        let (disk, archive) = made(&format!("tar cf out {options} disk"));
        assert_eq!(Packing::of(&archive), Some(Packing::Tar), "{options}");
        let find = |length: usize, bytes_max| find_disk(&&archive[..length], bytes_u64(length), bytes_max);
        let member = find(archive.len(), DISK_BYTES).unwrap_or_else(|error| panic!("{options}: {error}"));
        assert_eq!(member.name, "disk", "{options}");
        assert!(member.head(&&archive[..], u64::MAX).unwrap() == disk, "{options}");
        assert!(matches!(find(archive.len(), DISK_BYTES - 1), Err(Refusal::OverLimit { .. })), "{options}");
        let last = member.extents.last().unwrap();
        let end = usize::try_from(last.stored_at + last.bytes).unwrap();
        for length in (0..8192).step_by(256).chain([end - 1, end, end + 511]) {
            let found = find(length, DISK_BYTES);
            assert!(matches!(found, Err(Refusal::Truncated { .. })), "{options}, {length} bytes: {found:?}");
        }
    }
}

#[test]
fn long_names_are_read() {
    let name = format!("{}/{}", "d".repeat(60), "f".repeat(50));
    for format in ["ustar", "gnu", "pax"] {
        let (_, archive) = made(&format!("tar cf out --format={format} --transform=s,disk,{name}, disk"));
        assert_eq!(find_disk(&&archive[..], bytes_u64(archive.len()), DISK_BYTES).unwrap().name, name);
    }
}

#[test]
fn the_start_of_an_archive_tells_that_it_is_too_large() {
    // GNU tar writes this size in binary.
    let (_, head) = made("truncate -s 9G large && tar c large | head -c 72K >out");
    check_head(&head, 9 << 30).unwrap();
    assert!(matches!(check_head(&head, 8 << 30), Err(Refusal::OverLimit { .. })));
}

#[test]
fn zstd_headers_give_a_lower_bound_of_the_content() {
    let bound = |line| content_bytes_min(&&made(line).1[..]);
    assert_eq!(bound("zstd -c disk disk >out"), 2 * DISK_BYTES);
    // These state no length, but blocks of zeros do.
    for line in ["cat disk | zstd >out", "cat disk | pzstd -q >out"] {
        assert!((DISK_BYTES / 4..=DISK_BYTES).contains(&bound(line)), "{line}");
    }
}

#[test]
fn every_cut_of_a_disk_that_loses_data_is_refused() {
    for (format, subformat) in [
        (DiskFormat::Vmdk, "subformat=monolithicSparse"),
        (DiskFormat::Vmdk, "subformat=streamOptimized"),
        (DiskFormat::Vhdx, "subformat=dynamic,block_size=1M"),
        (DiskFormat::Vhdx, "subformat=fixed"),
        (DiskFormat::Vdi, "static=off"),
        (DiskFormat::Vdi, "static=on"),
    ] {
        let (_, file) =
            made(&format!("qemu-img convert -f raw -O {} -o {subformat} disk out", format.as_str()));
        assert_eq!(Packing::of(&file), Some(Packing::Disk(format)));
        check(format, &file).unwrap_or_else(|error| panic!("{format:?}, {subformat}: {error}"));
        let end = data_end(&file);
        for length in (4..end).step_by(end / 40).chain([end - 1]) {
            let found = check(format, &file[..length]);
            assert!(
                matches!(found, Err(Refusal::Truncated { .. })),
                "{subformat}, {length} bytes: {found:?}"
            );
        }
    }
}

/// VMware and VirtualBox write such files, but `qemu-img` does not.
#[test]
fn a_vmdk_stream_may_locate_its_directory_in_a_footer() {
    let (_, mut file) = made("qemu-img convert -f raw -O vmdk -o subformat=streamOptimized disk out");
    file.resize(file.len().next_multiple_of(512) + 512, 0);
    file.extend_from_within(..512);
    file.extend([0; 512]);
    file[56..64].fill(0xff);
    check(DiskFormat::Vmdk, &file).unwrap();
    let refusal = check(DiskFormat::Vmdk, &file[..file.len() - 512]).unwrap_err();
    assert!(refusal.to_string().contains("footer is missing"), "{refusal}");
}

#[test]
fn a_vmdk_file_cannot_hide_its_references() {
    let (_, file) = made("qemu-img convert -f raw -O vmdk disk out");
    let text_end = 512 + file[512..].iter().position(|byte| *byte == 0).unwrap();
    let hint: &[u8] = b"# parentFileNameHint=\"other\"\n";
    let cases: [&[(usize, &[u8])]; 4] = [
        &[(12, &[0; 8])],
        &[(text_end, hint)],
        &[(text_end, b"RW 8 FLAT \"other\" 0\n")],
        // The header points to a harmless descriptor, but QEMU reads the one in sector 1.
        &[(28, &[10]), (5120, &file[512..text_end]), (text_end, hint)],
    ];
    for parts in cases {
        let mut file = file.clone();
        parts.iter().for_each(|(offset, part)| file[*offset..][..part.len()].copy_from_slice(part));
        assert!(matches!(check(DiskFormat::Vmdk, &file), Err(Refusal::RefersTo(_))), "{parts:?}");
    }
}
