//! Guests that are paused: by a failing disk, by an operator, or for a migration.

#![expect(clippy::unwrap_used, reason = "helpers outside of test functions are test code too")]

use std::{
    fs,
    os::unix::{fs::MetadataExt, process::CommandExt},
    process::Command,
    time::Duration,
};

use muster_proto::v1::{Guest, GuestIoError, RunState, WatchRequest};
use serde_json::json;

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    program::{context, uuid, wait_for, wait_within},
    qemu::{BOOT_LIMIT, Console, guest, reboot, start, start_paused, stop},
};

/// The text of EFBIG.
const TOO_LARGE: &str = "File too large";

/// Makes QEMU's writes beyond this offset fail with EFBIG. As QEMU's own user, this needs no capability.
async fn limit_file_size(host: &Host, mib: u64) {
    let pid = host.bench.pid().await;
    let owner = fs::metadata(format!("/proc/{pid}")).expect("QEMU runs");
    let mut command = Command::new("prlimit");
    command
        .uid(owner.uid())
        .gid(owner.gid())
        .args([format!("--pid={pid}"), format!("--fsize={}:", mib << 20)]);
    assert!(command.status().expect("prlimit runs").success());
}

async fn io_error(host: &Host) -> Option<GuestIoError> {
    host.bench.program.state().await.guests.pop()?.io_error
}

fn too_large() -> GuestIoError {
    GuestIoError { volume_uuid: uuid(2), no_space: false, reason: TOO_LARGE.to_owned() }
}

/// Makes the guest pause in a write of this word at 12 MiB.
async fn fail_a_write(host: &Host, console: &mut Console, word: &str) {
    limit_file_size(host, 8).await;
    console.enter(&format!("echo {word} | dd of=/dev/vda bs=1M seek=12 conv=fsync; echo {word}=$?"));
    wait_within(BOOT_LIMIT, async || (io_error(host).await? == too_large()).then_some(())).await;
}

fn assert_written(host: &Host, word: &str) {
    assert!(fs::read(host.file(2)).expect("the disk exists")[12 << 20..].starts_with(word.as_bytes()));
}

fn status(host: &Host) -> String {
    host.bench.qmp("query-status", &json!({}))["status"].as_str().expect("a run state").to_owned()
}

/// Asserts that failed retries never show in the reports.
async fn assert_steady_during_retries(host: &Host) {
    let request = WatchRequest { context: context(), ..WatchRequest::default() };
    let mut states = host.bench.program.agent().await.watch(request).await.expect("it serves").into_inner();
    let reports = async {
        loop {
            let guest =
                states.message().await.expect("a state").expect("the stream goes on").guests.remove(0);
            assert_eq!((guest.state(), guest.io_error), (RunState::Paused, Some(too_large())));
        }
    };
    let retries = async {
        for call in [start(guest("small")), reboot(0), reboot(600_000)].iter().cycle().take(12) {
            let error = host.bench.call(call.clone()).await.unwrap_err();
            assert!(error.contains(TOO_LARGE) && error.contains(&uuid(2)), "{error}");
        }
    };
    tokio::select! {
        () = reports => {}
        () = retries => {}
    }
}

#[tokio::test]
async fn a_guest_on_a_failing_disk_is_retried_until_its_write_completes() {
    let mut host = Host::start(&new_ca(), 1).await;
    host.disk(2).await;
    host.bench.call(start_paused(guest("small"))).await.unwrap();
    host.bench.call(start(guest("small"))).await.unwrap();
    host.bench.booted(1).await;
    let mut console = host.bench.console().await.unwrap();
    fail_a_write(&host, &mut console, "first").await;
    assert_steady_during_retries(&host).await;
    limit_file_size(&host, 16).await;
    host.bench.call(start(guest("small"))).await.unwrap();
    assert_written(&host, "first");
    assert_eq!((status(&host).as_str(), io_error(&host).await), ("running", None));
    console.says("first=0").await;

    // A new daemon has missed the event. It learns the reason from its first retry.
    fail_a_write(&host, &mut console, "second").await;
    host.restart().await;
    assert_eq!(io_error(&host).await.unwrap().volume_uuid, uuid(2));
    wait_for(async || (io_error(&host).await? == too_large()).then_some(())).await;
    let mut console = host.bench.console().await.unwrap();
    limit_file_size(&host, 16).await;
    console.says("second=0").await;
    assert_written(&host, "second");

    // Only a call resumes a guest that an operator has paused.
    host.bench.is(RunState::Running).await;
    host.bench.qmp("stop", &json!({}));
    host.bench.is(RunState::Paused).await;
    host.bench.call(start_paused(guest("small"))).await.unwrap();
    assert_eq!((status(&host).as_str(), io_error(&host).await), ("paused", None));
    host.bench.call(start(guest("small"))).await.unwrap();
    assert_eq!(status(&host), "running");

    fail_a_write(&host, &mut console, "third").await;
    limit_file_size(&host, 16).await;
    assert_eq!(host.bench.output(stop(120_000)).await.unwrap().warnings, [""; 0]);
    assert_written(&host, "third");
}

mod labs {
    use super::*;

    #[tokio::test]
    async fn a_guest_is_not_resumed_during_a_migration_and_is_afterwards() {
        let ca = new_ca();
        let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
        one.disk(2).await;
        two.disk(2).await;
        one.bench.call(start(guest("small"))).await.unwrap();
        one.bench.booted(1).await;
        let mut console = one.bench.console().await.unwrap();
        fail_a_write(&one, &mut console, "first").await;
        let port = two.receive(Guest { generation: 1, ..guest("small") }, "node1").await.unwrap();
        let options = muster_proto::v1::MigrateSend { port, sees_disks: true, ..Default::default() };
        one.send_with(&two, options).await.unwrap();
        limit_file_size(&one, 16).await;
        let refused = one.bench.call(start(guest("small"))).await.unwrap_err();
        assert!(refused.contains("paused for a migration"), "{refused}");
        // The first automatic retry is due within this time.
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!((status(&one).as_str(), io_error(&one).await), ("finish-migrate", Some(too_large())));

        one.cancel().await.unwrap();
        console.says("first=0").await;
        assert_written(&one, "first");
    }
}
