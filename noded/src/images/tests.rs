//! Tests of the image parsers, on files that `qemu-img` writes, and of the sandbox.

use std::{fs, process::Command, time::Duration};

use muster_host::{Config, Daemon, OpenFiles};
use uuid::Uuid;

use super::{
    ImageFileError, Origin, Refusal, Sandbox, check_tables, identify,
    sandbox::{Invocation, Runner, Tool},
};
use crate::{cancel::Cancel, disk_data::image::bytes_u64, guest_users::GuestUsers};

/// Returns a qcow2 image with some data, converted with these options.
fn qcow2(options: &str) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    let mut raw = vec![0; 600 * 1024 + 512];
    for (index, byte) in raw.iter_mut().enumerate().filter(|(index, _)| index / 70_000 % 2 == 0) {
        *byte = u8::try_from(index * index / 1000 % 251).unwrap();
    }
    fs::write(folder.path().join("raw"), raw).unwrap();
    let line = format!("convert -f raw -O qcow2 {options} raw image");
    assert!(Command::new("qemu-img").args(line.split(' ')).current_dir(&folder).status().unwrap().success());
    fs::read(folder.path().join("image")).unwrap()
}

fn tables(file: &[u8]) -> Result<(), Refusal> {
    check_tables(&file, bytes_u64(file.len()))
}

#[test]
fn every_cut_that_loses_data_is_refused() {
    for options in [
        "-o compat=0.10,cluster_size=4096",
        "-o cluster_size=512",
        "-o cluster_size=16384,extended_l2=on",
        "-o cluster_size=4096,preallocation=metadata",
        "-c -o cluster_size=4096",
        "-c -o cluster_size=4096,compression_type=zstd",
    ] {
        let image = qcow2(options);
        tables(&image).unwrap_or_else(|error| panic!("{options}: {error}"));
        let end = image.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        for length in (4..end).step_by(1999).chain([71, 72, 104, end - 512, end - 1]) {
            let found = tables(&image[..length]);
            assert!(matches!(found, Err(Refusal::Truncated { .. })), "{options}, {length} bytes: {found:?}");
        }
    }
}

/// QEMU would read zeros in the place of the missing bytes, which can decompress to wrong data without an error.
#[test]
fn the_last_compressed_sector_may_be_partial_but_its_data_may_not() {
    for compression in ["zlib", "zstd"] {
        let folder = tempfile::tempdir().unwrap();
        let line = format!(
            "seq 20000 >data && qemu-img create -q -f qcow2 -o compression_type={compression} image 1M \
             && qemu-io -c 'write -q -c -P 7 0 64k' -c 'write -q -c -s data 64k 64k' image"
        );
        assert!(Command::new("sh").args(["-c", &line]).current_dir(&folder).status().unwrap().success());
        let image = fs::read(folder.path().join("image")).unwrap();
        tables(&image).unwrap_or_else(|error| panic!("{compression}: {error}"));
        for cut in (1..40).chain([511, 512, 513]) {
            let found = tables(&image[..image.len() - cut]);
            assert!(
                matches!(found, Err(Refusal::Truncated { .. })),
                "{compression}, {cut} bytes less: {found:?}"
            );
        }
    }
}

#[test]
fn raw_content_is_checked_strictly_only_for_uploads() {
    let with = |parts: &[(usize, &[u8])]| {
        let mut file = vec![0; 64 * 1024];
        parts.iter().for_each(|(offset, bytes)| file[*offset..][..bytes.len()].copy_from_slice(bytes));
        file
    };
    let boot: (usize, &[u8]) = (510, b"\x55\xaa");
    for (file, expected) in [
        (with(&[boot, (450, b"\x83\0\0\0\x01\0\0\0\x7f")]), ""),
        (with(&[boot, (450, b"\x83\0\0\0\x01\0\0\0\x80")]), "its partition table needs 66048"),
        (with(&[boot, (446, b"Remove disks or other media")]), ""),
        (
            with(&[boot, (450, b"\xee\0\0\0\x01\0\0\0\xff\xff\xff\xff"), (512, b"EFI PART"), (544, b"\x7f")]),
            "",
        ),
        (
            with(&[boot, (450, b"\xee"), (512, b"EFI PART"), (544, b"\x80")]),
            "its partition table needs 66048",
        ),
        (with(&[boot, (0x8000, b"\x01CD001"), (0x8050, b"\x20"), (0x8081, b"\x08")]), ""),
        (with(&[(0x8000, b"\x01CD001"), (0x8050, b"\x21"), (0x8081, b"\x08")]), "volume needs 67584"),
        (with(&[boot, (65024, b"conectix")]), "a VHD disk"),
        (with(&[boot, (257, b"ustar")]), "a tar archive"),
        (vec![b'x'; 4096], ""),
        (vec![0xff; 4096], ""),
        (b"a line of text.\n".repeat(256), "the file is text"),
        (vec![0; 511], "less than a sector"),
    ] {
        let refusal =
            |origin| identify(&&file[..], bytes_u64(file.len()), origin).err().map(|it| it.to_string());
        let text = refusal(Origin::Upload).unwrap_or_default();
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{expected}: {text}");
        assert_eq!(refusal(Origin::Definition), None);
    }
}

#[test]
fn a_filter_runs_unprivileged_and_ends_at_its_deadline() {
    const SHELL: Tool = Tool { name: "sh", package: "dash", needed_by: "tests" };
    let (folder, runtime) = (tempfile::tempdir().unwrap(), tokio::runtime::Runtime::new().unwrap());
    let (file, directory) = (folder.path().join("noded.toml"), folder.path().join("storage"));
    fs::write(&file, format!("name = 'node1'\nstorage_dir = '{}'", directory.display())).unwrap();
    let users = GuestUsers::open(&Config::load(Daemon::Node, Some(&file)).unwrap()).unwrap();
    let (sandbox, cancel, _entered) = (Sandbox { users, directory }, Cancel::default(), runtime.enter());
    let filter = |line: &str, time| {
        let (arguments, mut output) = (vec!["-c".to_owned(), line.to_owned()], Vec::new());
        let invocation =
            Invocation { tool: &SHELL, arguments, files: OpenFiles::default(), file_bytes_max: 0 };
        let runner = Runner::new(&sandbox, Uuid::nil(), time, &cancel);
        let ran = runner.filter(invocation, &fs::File::open(&file).unwrap(), |piece| {
            output = piece.to_vec();
            Ok(())
        });
        ran.map(|_| String::from_utf8(output).unwrap())
    };
    let uid: u32 = filter("id -u", Duration::from_secs(600)).unwrap().trim().parse().unwrap();
    assert_eq!(uid != rustix::process::geteuid().as_raw(), sandbox.users.are_others());
    for line in ["exec sleep 3600", "exec sleep 3600 >&-", "exec cat /dev/zero"] {
        let ended = filter(line, Duration::from_secs(1));
        assert!(matches!(ended, Err(ImageFileError::TimedOut(1))), "{line}: {ended:?}");
    }
}
