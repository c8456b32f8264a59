//! The logs of real guests, which outlive their runs.

use std::{fs, io::Write};

use muster_proto::v1::{Guest, RunState};
use rustix::process::Signal;

use crate::{
    hosts::signal,
    program::wait_for,
    qemu::{Bench, guest, start, stop},
};

const MARKER: &str = "--- muster: guest started at 2";

fn start_os(os: &str) -> muster_proto::v1::node_call::Call {
    start(Guest { disks: Vec::new(), ..guest(os) })
}

#[tokio::test]
async fn logs_survive_a_crash_a_failed_start_a_stop_and_a_restart() {
    let mut bench = Bench::start().await;
    assert_eq!(bench.logs().await, (String::new(), String::new()));
    bench.call(start_os("small")).await.unwrap();
    bench.booted(1).await;
    assert!(bench.logs().await.0.contains("GUEST READY"));
    signal(bench.pid().await, Signal::KILL);
    bench.is(RunState::Crashed).await;
    let (crashed, _) = bench.logs().await;
    assert!(crashed.starts_with(MARKER) && crashed.contains("GUEST READY"), "{crashed}");

    let os = bench.program.path("os_dir/bad");
    fs::create_dir(&os).unwrap();
    fs::write(os.join("os.toml"), "kernel = \"vmlinuz\"\n").unwrap();
    fs::write(os.join("vmlinuz"), "no kernel").unwrap();
    bench.call(start_os("bad")).await.unwrap_err();
    bench.call(start_os("none")).await.unwrap();
    let (console, qemu) = bench.logs().await;
    assert!(console.starts_with(&crashed) && console.matches(MARKER).count() == 3, "{console}");
    assert!(qemu.starts_with(MARKER) && qemu.contains("invalid kernel header"), "{qemu}");

    bench.call(stop(0)).await.unwrap();
    bench.nothing_is_left().await;
    let stopped = bench.logs().await;
    assert!(stopped.0.starts_with(&console) && stopped.1.starts_with(&qemu), "{stopped:?}");
    bench.program.kill();
    bench.program.begin().await;
    assert_eq!(bench.logs().await, stopped);
    assert_eq!(bench.program.state().await.unknown_files, Vec::<String>::new());
}

#[tokio::test]
async fn the_logs_of_a_running_guest_are_rotated() {
    let bench = Bench::start().await;
    bench.call(start_os("none")).await.unwrap();
    let paths = ["console.log", "qemu.log"].map(|name| bench.folder().join(name));
    let flood = "x".repeat(5 << 20);
    for path in &paths {
        fs::File::options().append(true).open(path).unwrap().write_all(flood.as_bytes()).unwrap();
    }
    let is_small = |path| fs::metadata(path).unwrap().len() <= 1 << 20;
    wait_for(async || paths.iter().all(is_small).then_some(())).await;
    let (console, qemu) = bench.logs().await;
    for log in [console, qemu] {
        assert!(log.len() <= 512 << 10 && log.contains("earlier output was dropped") && log.contains("xxxx"));
    }
}

#[tokio::test]
async fn a_guest_stops_even_if_its_logs_cannot_be_archived() {
    let bench = Bench::start().await;
    fs::write(bench.program.path("state_dir/node/logs"), "not a directory").unwrap();
    bench.call(start_os("none")).await.unwrap();
    bench.call(stop(0)).await.unwrap();
    bench.nothing_is_left().await;
    assert!(bench.program.log().contains("cannot archive a guest's logs"));
}
