//! The I/O modes of disks and replicas, and the space that they take. The guests stay paused: requests enter at their
//! devices' block backends, through the monitor.

#![expect(clippy::unwrap_used, reason = "helpers outside of test functions are test code too")]

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
    process::Command,
};

use muster_proto::v1::{MirrorStatus, MirrorSync};
use rustix::{
    fs::{Mode, OFlags},
    process::Signal,
};
use serde_json::json;

use crate::{
    data_certificates::new_ca,
    hosts::{Host, signal},
    program::{uuid, wait_for},
    qemu::{Bench, guest, start_paused, stop, with_hv},
};

const MIB: u64 = 1024 * 1024;

/// Runs a command of `qemu-io` on the device of disk 2.
fn qemu_io(bench: &Bench, command: &str) {
    let line = format!("qemu-io -d vd-disk{:020}/virtio-backend \"{command}\"", 2);
    assert_eq!(bench.qmp("human-monitor-command", &json!({ "command-line": line })), "", "{command}");
}

/// Returns the space of a file in whole MiB, which leaves out the file system's own blocks.
fn used_mib(path: &Path) -> u64 {
    fs::metadata(path).unwrap().blocks() * 512 / MIB
}

/// Fills so many MiB of a file through the page cache.
fn fill(path: &Path, offset_mib: u64, mib: usize) {
    File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&vec![7; mib << 20], offset_mib * MIB)
        .unwrap();
}

fn command_line(pid: i32) -> Vec<String> {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    line.split_terminator('\0').map(str::to_owned).collect()
}

/// Tells whether a process has opened a file with `O_DIRECT`.
fn has_open_direct(pid: i32, file: &Path) -> bool {
    let mut links = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().map(Result::unwrap);
    let fd =
        links.find(|link| fs::read_link(link.path()).is_ok_and(|path| path == file)).expect("it is open");
    let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{}", fd.file_name().display())).unwrap();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
    u32::from_str_radix(flags.trim(), 8).unwrap() & OFlags::DIRECT.bits() != 0
}

/// Tells whether nothing on this machine restricts io_uring.
fn io_uring_is_allowed() -> bool {
    let disabled = fs::read_to_string("/proc/sys/kernel/io_uring_disabled").is_ok_and(|it| it.trim() != "0");
    !disabled && fs::read_to_string("/proc/self/status").unwrap().contains("Seccomp:\t0")
}

/// Starts the guest with some parameters and its disk at a slot, and returns the reported mode.
async fn mode(host: &Host, parameters: &str, slot: &str) -> String {
    let mut guest = with_hv(guest("small"), parameters);
    guest.disks[0].slot = Some(slot.to_owned());
    host.bench.call(start_paused(guest)).await.unwrap();
    let mode = host.bench.program.state().await.guests[0].disk_io.clone();
    assert_eq!(has_open_direct(host.bench.pid().await, &host.file(2)), mode.starts_with("direct"), "{mode}");
    // Less than a sector of 4Kn storage.
    qemu_io(&host.bench, "write -q -P 9 512 512");
    host.bench.call(stop(0)).await.unwrap();
    assert_eq!(fs::read(host.file(2)).unwrap()[511..1025], [&[7][..], &[9; 512], &[7]].concat());
    mode
}

#[tokio::test]
async fn auto_is_direct_io_for_new_disks_and_replicas_and_explicit_values_are_obeyed() {
    let host = Host::start(&new_ca(), 1).await;
    host.disk(2).await;
    if rustix::fs::open(host.file(2), OFlags::DIRECT, Mode::empty()).is_err() {
        fill(&host.file(2), 0, 1);
        return assert_eq!(mode(&host, "", "port:0").await, "writeback, threads");
    }
    for (parameters, slot, expected) in [
        ("", "port:0", if io_uring_is_allowed() { "direct, io_uring" } else { "direct, " }),
        ("", "bus:8", "writeback, threads"),
        ("disk_cache=none disk_aio=native", "bus:8", "direct, native"),
        ("disk_aio=threads", "port:0", "direct, threads"),
        ("disk_cache=writethrough", "port:0", "writethrough, threads"),
    ] {
        fill(&host.file(2), 0, 1);
        let mode = mode(&host, parameters, slot).await;
        assert!(mode.starts_with(expected), "{parameters} at {slot}: {mode}");
    }
    host.serve(2, "node2").await.unwrap();
    let server = host.server(2).await;
    let line = command_line(server).join(" ");
    assert!(has_open_direct(server, &host.file(2)) && line.contains(r#""writethrough":true"#), "{line}");
    assert!(line.contains(r#""aio":"io_uring""#) || !io_uring_is_allowed(), "{line}");
}

/// Returns two hosts: one with a paused guest on disk 2, of which 4 MiB are data, and one with a full replica 12.
async fn guest_and_old_replica(parameters: &str) -> (Host, Host) {
    let ca = new_ca();
    let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    one.disk(2).await;
    two.disk(12).await;
    fill(&one.file(2), 4, 4);
    fill(&two.file(12), 0, 16);
    one.bench.call(start_paused(with_hv(guest("small"), parameters))).await.unwrap();
    (one, two)
}

async fn resync(one: &Host, two: &Host) -> Result<(), String> {
    let port = two.serve(12, "node1").await.unwrap();
    one.mirror(2, two, (12, port), MirrorSync::Full).await.map(drop)
}

/// Asserts that the disk and its replica read the same, and returns the MiB that they take.
#[track_caller]
fn space(one: &Host, two: &Host) -> (u64, u64) {
    one.is_same(2, two, 12);
    (used_mib(&one.file(2)), used_mib(&two.file(12)))
}

#[tokio::test]
async fn a_replica_is_as_sparse_as_its_disk_and_zeros_free_both() {
    let (one, two) = guest_and_old_replica("").await;
    qemu_io(&one.bench, "discard -q 4M 1M");
    assert_eq!(used_mib(&one.file(2)), 3, "TRIM frees space without a mirror");
    // Single blocks, which a coarse mirror would round up to more than 4 MiB.
    let disk = File::options().write(true).open(one.file(2)).unwrap();
    (0..128).for_each(|chunk| disk.write_all_at(&[1; 4096], 8 * MIB + chunk * 65_536).unwrap());
    resync(&one, &two).await.unwrap();
    assert_eq!(space(&one, &two), (3, 3));

    qemu_io(&one.bench, "discard -q 5M 1M");
    assert_eq!(space(&one, &two), (3, 3), "if QEMU's mirror passes TRIM now, update docs/storage/mirrors.md");
    qemu_io(&one.bench, "write -q -P 0 6M 2M");
    assert_eq!(space(&one, &two), (1, 1));
    qemu_io(&one.bench, "write -q -z -u 5M 1M");
    space(&one, &two);
    assert_eq!(one.check(12).await, MirrorStatus::Ready);

    one.end_mirror(12).await.unwrap();
    qemu_io(&one.bench, "discard -q 0 16M");
    resync(&one, &two).await.unwrap();
    assert_eq!(space(&one, &two), (0, 0));
}

#[tokio::test]
async fn a_disk_that_ignores_trim_keeps_its_space_and_its_replica_is_sparse() {
    let (one, two) = guest_and_old_replica("disk_discard=ignore").await;
    resync(&one, &two).await.unwrap();
    assert_eq!(space(&one, &two), (4, 4));
    qemu_io(&one.bench, "discard -q 4M 1M");
    qemu_io(&one.bench, "write -q -P 0 6M 2M");
    assert_eq!(space(&one, &two), (4, 2));
}

#[tokio::test]
async fn a_storage_daemon_of_the_previous_release_is_kept_and_punches_holes() {
    let (one, two) = guest_and_old_replica("").await;
    let port = two.serve(12, "node1").await.unwrap();
    let server = two.server(12).await;
    let control = two.bench.program.path("run_dir").join(format!("{}.s", uuid(12)));
    let as_released = |argument: &String| match argument {
        raw if raw.contains(r#""driver":"raw""#) => {
            r#"{"driver":"raw","file":"file","node-name":"disk"}"#.to_owned()
        }
        socket if socket.starts_with("socket,") => {
            format!("socket,id=control,path={},server=on,wait=off", control.display())
        }
        nbd if nbd.contains("max-connections") => {
            let mut nbd: serde_json::Value = serde_json::from_str(nbd).unwrap();
            nbd["addr"] = json!({ "type": "inet", "host": two.address, "port": port.to_string() });
            nbd.to_string()
        }
        other => other.clone(),
    };
    let arguments: Vec<String> = command_line(server)[1..].iter().map(as_released).collect();
    signal(server, Signal::KILL);
    wait_for(async || (!Path::new(&format!("/proc/{server}")).exists()).then_some(())).await;
    fs::remove_file(&control).unwrap();
    let trace = two.bench.program.path("run_dir").join("reopen.trace");
    let mut released = Command::new("qemu-storage-daemon")
        .args(["--trace", "qmp_*_blockdev_reopen"])
        .args(arguments)
        .stderr(File::create(&trace).unwrap())
        .spawn()
        .unwrap();
    // The node finds it by its pid file, which it writes only after it has opened its sockets.
    wait_for(async || (two.server(12).await.unsigned_abs() == released.id()).then_some(())).await;

    assert_eq!(two.serve(12, "node1").await.unwrap(), port);
    resync(&one, &two).await.unwrap();
    assert_eq!(space(&one, &two), (4, 4));
    released.kill().unwrap();
    released.wait().unwrap();
    // QEMU 7.2 punches these holes even without `discard`, which QEMU 10 requires. The 1 means success.
    let trace = fs::read_to_string(trace).unwrap();
    assert!(trace.contains(r#""discard": "unmap""#), "discard was not requested: {trace}");
    assert!(trace.contains("qmp_exit_blockdev_reopen {} 1"), "{trace}");
}

#[tokio::test]
async fn a_mirror_completes_the_growth_of_a_disk_and_refuses_other_sizes() {
    let ca = new_ca();
    let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    one.disk(2).await;
    two.disk(12).await;
    let resize = |mib| File::options().write(true).open(one.file(2)).unwrap().set_len(mib * MIB).unwrap();
    resize(8);
    let mut small = guest("small");
    small.disks[0].size_mib = 8;
    one.bench.call(start_paused(small)).await.unwrap();
    let error = resync(&one, &two).await.unwrap_err();
    assert!(
        error.contains("has 8M in the running guest, but its replica has 16M and its file 8M"),
        "{error}"
    );

    resize(16);
    resync(&one, &two).await.unwrap();
    qemu_io(&one.bench, "write -q -P 1 15M 1M");
    assert_eq!(space(&one, &two), (1, 1));
    assert_eq!(one.bench.spec().await.disks[0].size_mib, 16);
}
