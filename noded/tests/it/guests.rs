//! Real guests: how they start, end, start anew, and outlive the daemon.

use muster_proto::v1::{DiskCreate, EndJobRequest, Guest, GuestStop, RunState, node_call::Call};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    program::{answer, context, uuid, wait_for},
    qemu::{Bench, guest, reboot, start, stop, without_bridge},
};

/// Longer than any test.
const LONG_MS: u64 = 3_600_000;

fn disk_create() -> Call {
    Call::DiskCreate(DiskCreate {
        disk_uuid: uuid(2),
        size_mib: 16,
        disk_template: "file".to_owned(),
        details: None,
    })
}

/// A guest that boots nothing: it runs at once, and follows no power button.
fn idle() -> Call {
    start(guest("none"))
}

fn clean_stop(timeout_ms: u64) -> Call {
    Call::GuestStop(GuestStop {
        instance_uuid: uuid(1),
        timeout_ms,
        name: "web1".to_owned(),
        never_forces: true,
    })
}

fn kill(pid: i32) {
    kill_process(Pid::from_raw(pid).expect("a process has a number"), Signal::KILL)
        .expect("a signal can be sent");
}

#[tokio::test]
async fn a_guest_that_does_not_follow_is_left_or_forced() {
    let bench = Bench::start().await;
    bench.call(disk_create()).await.unwrap();
    bench.call(idle()).await.unwrap();
    let pid = bench.pid().await;
    for (job_id, call) in [(101, stop(LONG_MS)), (102, reboot(LONG_MS))] {
        let mut stream = bench.program.execute(&format!("{job_id}/1/1"), call.clone()).await.unwrap();
        stream.message().await.unwrap().unwrap();
        let end = EndJobRequest { context: context(), job_id, call_ids: Vec::new() };
        let ended = bench.program.agent().await.end_job(end).await.unwrap().into_inner().ended;
        assert_eq!(ended, 1, "{call:?}");
        let failed = answer(stream).await.unwrap_err();
        assert!(failed.starts_with("canceled at the request of the master"), "{failed}");
        bench.is(RunState::Running).await;
    }
    let refused = bench.call(clean_stop(200)).await.unwrap_err();
    assert!(refused.contains("was not forced off"), "{refused}");
    for (limit_ms, warnings) in [(0, ""), (200, "web1 did not shut down, and was reset")] {
        assert_eq!(bench.output(reboot(limit_ms)).await.unwrap().warnings.concat(), warnings);
        bench.is(RunState::Running).await;
        assert_eq!(bench.processes(), [pid]);
    }
    assert!(!bench.folder().join("rebooting").exists(), "its next shutdown is one");
    let stopped = bench.output(stop(200)).await.unwrap();
    assert_eq!(stopped.warnings, ["web1 did not shut down, and was forced off"]);
    assert_eq!(stopped.is_clean_stop, Some(false));
    bench.nothing_is_left().await;
    let refused = bench.call(reboot(0)).await.unwrap_err();
    assert!(refused.contains("is not running"), "{refused}");
}

#[tokio::test]
async fn a_guest_that_can_not_start_is_told_in_qemus_words() {
    let bench = Bench::start().await;
    let refused = bench.call(start(guest("small"))).await.unwrap_err();
    assert!(refused.contains("is not on this node"), "{refused}");
    bench.call(disk_create()).await.unwrap();
    let os = bench.program.path("os_dir/bad");
    std::fs::create_dir(&os).unwrap();
    std::fs::write(os.join("os.toml"), "kernel = \"vmlinuz\"\n").unwrap();
    std::fs::write(os.join("vmlinuz"), "no kernel").unwrap();
    let refused = bench.call(start(guest("bad"))).await.unwrap_err();
    assert!(
        refused.contains("cannot start guest ") && refused.contains("invalid kernel header"),
        "{refused}"
    );
    let refused = bench.call(start(guest("smal"))).await.unwrap_err();
    assert!(refused.contains("did you mean small?"), "{refused}");
    let refused = bench.call(start(without_bridge(guest("none")))).await.unwrap_err();
    assert!(refused.contains("nonesuch0"), "{refused}");
    let disk = bench.program.path("storage_dir").join(format!("{}.raw", uuid(2)));
    std::fs::remove_file(&disk).unwrap();
    std::fs::create_dir(&disk).unwrap();
    let refused = bench.call(idle()).await.unwrap_err();
    assert!(refused.contains("cannot start guest") && refused.contains(&uuid(2)), "{refused}");
    bench.nothing_is_left().await;
}

mod labs {
    use super::*;

    #[tokio::test]
    async fn a_guest_that_hangs_is_ended_and_one_without_a_record_is_found() {
        let mut bench = Bench::start().await;
        bench.call(disk_create()).await.unwrap();
        bench.call(start(Guest { generation: 3, ..guest("none") })).await.unwrap();
        let pid = bench.pid().await;
        // A parameter of a newer release must not make the guest look stale.
        bench.program.kill();
        let record = std::fs::read_to_string(bench.folder().join("guest.json")).unwrap();
        std::fs::write(bench.folder().join("guest.json"), record.replace("maxmem", "unknown")).unwrap();
        bench.program.begin().await;
        let state = bench.program.state().await.guests.remove(0);
        assert_eq!((state.state(), state.generation, state.spec.len()), (RunState::Running, 3, 0));
        // Whatever the daemon has recorded: the process tells that the guest runs.
        bench.program.kill();
        std::fs::write(bench.folder().join("guest.json"), "{").unwrap();
        bench.program.begin().await;
        bench.is(RunState::Running).await;
        bench.call(idle()).await.unwrap();
        assert_eq!(bench.processes(), [pid]);
        kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
        bench.call(stop(0)).await.unwrap();
        bench.nothing_is_left().await;

        // A daemon that died before it had started QEMU leaves a record, and nothing that runs.
        bench.call(idle()).await.unwrap();
        let pid = bench.pid().await;
        bench.program.kill();
        kill(pid);
        wait_for(async || bench.processes().is_empty().then_some(())).await;
        bench.program.begin().await;
        bench.is(RunState::Crashed).await;
        bench.call(idle()).await.unwrap();
        bench.is(RunState::Running).await;
        bench.call(stop(0)).await.unwrap();
        bench.nothing_is_left().await;
    }
}

mod long {
    use super::*;

    #[tokio::test]
    async fn a_guest_that_shuts_down_after_its_stop_has_failed_boots_again() {
        let bench = Bench::start().await;
        bench.call(disk_create()).await.unwrap();
        bench.call(start(guest("small"))).await.unwrap();
        bench.booted(1).await;
        // That process waits for the power button.
        let mut console = bench.console().await.unwrap();
        console.enter("killall -STOP dd; echo $((6*7))");
        console.says("42").await;
        let refused = bench.call(clean_stop(1000)).await.unwrap_err();
        assert!(refused.contains("was not forced off"), "{refused}");
        // The undo of the stop.
        bench.call(start(guest("small"))).await.unwrap();
        console.enter("killall -CONT dd");
        bench.booted(2).await;

        let stopped = bench.output(clean_stop(120_000)).await.unwrap();
        assert_eq!((stopped.is_clean_stop, stopped.warnings), (Some(true), Vec::new()));
        bench.nothing_is_left().await;
    }

    #[tokio::test]
    async fn a_guest_boots_outlives_the_daemon_starts_anew_and_shuts_down() {
        let mut bench = Bench::start().await;
        bench.call(disk_create()).await.unwrap();
        bench.call(start(guest("small"))).await.unwrap();
        let pid = bench.pid().await;
        bench.is(RunState::Running).await;
        bench.call(start(guest("small"))).await.unwrap();
        assert_eq!(bench.processes(), [pid], "started twice it is one guest");
        bench.booted(1).await;

        let mut console = bench.console().await.unwrap();
        console.enter("record write 2; echo $((6*7))");
        console.says("ACK 2").await;
        console.says("42").await;
        let second = bench.console().await.map(drop).unwrap_err();
        assert_eq!(second.code(), tonic::Code::FailedPrecondition, "{second}");
        assert!(second.message().contains("is already in use"), "{second}");

        bench.program.kill();
        bench.program.begin().await;
        let state = bench.program.state().await;
        assert_eq!((state.guests[0].state(), state.guests[0].memory_mib), (RunState::Running, 96));
        drop(console);

        bench.call(reboot(120_000)).await.unwrap();
        bench.booted(2).await;
        assert_eq!((bench.processes(), bench.pid().await), (vec![pid], pid), "it is the same machine");
        let mut console = bench.console().await.unwrap();
        console.enter("record count");
        console.says("RECORDS 2").await;

        bench.call(stop(120_000)).await.unwrap();
        let rest = console.rest().await.unwrap();
        assert!(rest.contains("GUEST DOWN"), "it heard the power button: {rest}");
        bench.nothing_is_left().await;
        let closed = bench.console().await.map(drop).unwrap_err();
        assert_eq!(closed.code(), tonic::Code::FailedPrecondition, "{closed}");
        assert!(closed.message().contains("is not running"), "{closed}");
    }

    #[tokio::test]
    async fn a_guest_that_shuts_itself_down_is_told_from_one_that_crashed() {
        let mut bench = Bench::start().await;
        bench.call(disk_create()).await.unwrap();
        bench.call(start(guest("small"))).await.unwrap();
        bench.booted(1).await;
        let mut console = bench.console().await.unwrap();
        console.enter("poweroff -f");
        bench.is(RunState::ShutDown).await;
        console.rest().await.unwrap();
        assert_eq!(bench.processes(), Vec::<i32>::new());

        // The same while no daemon is there.
        bench.call(start(guest("small"))).await.unwrap();
        bench.booted(1).await;
        let mut console = bench.console().await.unwrap();
        console.enter("(sleep 1; poweroff -f) & echo so$((0))on");
        console.says("so0on").await;
        bench.program.kill();
        bench.program.begin().await;
        bench.is(RunState::ShutDown).await;
        bench.program.kill();
        bench.program.begin().await;
        bench.is(RunState::ShutDown).await;

        bench.call(start(guest("small"))).await.unwrap();
        bench.is(RunState::Running).await;
        kill(bench.pid().await);
        bench.is(RunState::Crashed).await;
        bench.call(stop(0)).await.unwrap();
        bench.nothing_is_left().await;
    }
}
