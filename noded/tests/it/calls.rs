//! Calls of the backends: answers, repeats, faults, and what a crash leaves.

use muster_proto::v1::{
    DiskClose, DiskCreate, DiskOpen, DiskRemove, EndJobRequest, ExportPublish, ExportRemove, ExportStage,
    Guest, GuestDisk, GuestReboot, GuestResume, GuestStart, GuestStop, HelloRequest, MigrateSend,
    MigrationCall, RunState, execute_event::Event, migration_call, node_call::Call,
};
use prost::Message;

use crate::program::{Program, answer, names, uuid, wait_for};

fn disk_create(size_mib: u64) -> Call {
    Call::DiskCreate(DiskCreate {
        disk_uuid: uuid(2),
        size_mib,
        disk_template: "file".to_owned(),
        details: None,
    })
}

fn guest_start() -> Call {
    let guest = Guest {
        instance_uuid: uuid(1),
        name: "web1".to_owned(),
        be_params: [("maxmem".to_owned(), "512".to_owned()), ("vcpus".to_owned(), "2".to_owned())].into(),
        disks: vec![GuestDisk { size_mib: 64, ..crate::qemu::disk(2, 0) }],
        ports: 4,
        os: "none".to_owned(),
        hypervisor: "fake".to_owned(),
        ..Guest::default()
    };
    Call::GuestStart(GuestStart { guest: Some(guest), force: false, paused: false, lock_wait_ms: 0 })
}

fn guest_stop() -> Call {
    guest_stop_within(1000)
}

fn guest_stop_within(timeout_ms: u64) -> Call {
    Call::GuestStop(GuestStop {
        instance_uuid: uuid(1),
        timeout_ms,
        name: "web1".to_owned(),
        never_forces: false,
    })
}

/// Ends job 1; how many runs there were.
async fn end_job(program: &Program) -> u32 {
    let request = EndJobRequest { context: crate::program::context(), job_id: 1, call_ids: Vec::new() };
    program.agent().await.end_job(request).await.expect("nothing is left of it").into_inner().ended
}

#[tokio::test]
async fn an_instances_life() {
    let program = Program::start().await;
    let before = program.state().await;
    assert!(!before.hooks_only && before.disk_total_mib > 0 && before.memory_total_mib > 0);
    program.call("1/1/1", disk_create(64)).await.unwrap();
    program.call("1/2/1", guest_start()).await.unwrap();
    let state = program.state().await;
    assert_eq!((state.disks[0].uuid.as_str(), state.disks[0].size_mib), (uuid(2).as_str(), 64));
    assert_eq!((state.guests[0].state(), state.guests[0].memory_mib), (RunState::Running, 512));
    program.call("2/1/1", guest_stop()).await.unwrap();
    program.call("2/2/1", Call::DiskRemove(DiskRemove { disk_uuid: uuid(2), volume: None })).await.unwrap();
    let after = program.state().await;
    assert!(after.disks.is_empty() && after.guests.is_empty());

    let export = || uuid(9);
    program.call("3/1/1", Call::ExportStage(ExportStage { export_uuid: export() })).await.unwrap();
    assert_eq!(program.state().await.exports, [export()]);
    let publish = Call::ExportPublish(ExportPublish { export_uuid: export(), manifest: "{}".to_owned() });
    let path = program.call("3/2/1", publish).await.unwrap();
    assert_eq!(path, program.path("export_dir").join(export()).display().to_string());
    program.call("4/clean-0/1", Call::ExportRemove(ExportRemove { export_uuid: export() })).await.unwrap();
    assert_eq!(names(&program.path("export_dir")), Vec::<String>::new());
}

#[tokio::test]
async fn a_disk_opened_in_a_running_guest_is_reported_without_a_device() {
    let program = Program::start().await;
    program.call("1/1/1", disk_create(64)).await.unwrap();
    program.call("1/2/1", guest_start()).await.unwrap();
    let create =
        DiskCreate { disk_uuid: uuid(3), size_mib: 1, disk_template: "file".to_owned(), details: None };
    program.call("2/1/1", Call::DiskCreate(create)).await.unwrap();
    let (instance_uuid, name) = (uuid(1), "web1".to_owned());
    let disk = GuestDisk {
        id: uuid(13),
        disk_uuid: uuid(3),
        pool: "file".to_owned(),
        size_mib: 1,
        ..GuestDisk::default()
    };
    let open = DiskOpen { instance_uuid: instance_uuid.clone(), name: name.clone(), disk: Some(disk) };
    program.call("2/2/1", Call::DiskOpen(open)).await.unwrap();
    let disks = async || {
        let spec = Guest::decode(&*program.state().await.guests[0].spec).unwrap();
        spec.disks.into_iter().map(|disk| (disk.disk_uuid, disk.slot.is_some())).collect::<Vec<_>>()
    };
    assert_eq!(disks().await, [(uuid(2), true), (uuid(3), false)]);
    let close = |disk_uuid| {
        Call::DiskClose(DiskClose { instance_uuid: instance_uuid.clone(), name: name.clone(), disk_uuid })
    };
    let refused = program.call("3/1/1", close(uuid(2))).await.unwrap_err();
    assert!(refused.contains("the guest uses it"), "{refused}");
    program.call("4/1/1", close(uuid(3))).await.unwrap();
    assert_eq!(disks().await, [(uuid(2), true)]);
}

#[tokio::test]
async fn an_absent_guest_can_be_stopped_but_not_sent_rebooted_or_resumed() {
    let program = Program::start().await;
    let (instance_uuid, name) = (uuid(1), "web1".to_owned());
    let send = MigrateSend {
        instance_uuid: instance_uuid.clone(),
        name: name.clone(),
        peer: "node2".to_owned(),
        ip: "127.0.0.1".to_owned(),
        port: 1,
        ..MigrateSend::default()
    };
    let calls = [
        Call::Migration(MigrationCall { call: Some(migration_call::Call::Send(send)) }),
        Call::GuestReboot(GuestReboot {
            instance_uuid: instance_uuid.clone(),
            timeout_ms: 0,
            name: name.clone(),
        }),
        Call::GuestResume(GuestResume { instance_uuid, name }),
    ];
    for (step, call) in (1..).zip(calls) {
        let refused = program.call(&format!("1/{step}/1"), call).await.unwrap_err();
        assert!(refused.contains("is not running on this node"), "step {step}: {refused}");
    }
    program.call("2/1/1", guest_stop()).await.unwrap();
}

#[tokio::test]
async fn a_repeat_gets_the_first_answer_and_other_content_is_refused() {
    let program = Program::start().await;
    program.call("1/1/1", disk_create(64)).await.unwrap();
    std::fs::remove_file(program.path("storage_dir").join(format!("{}.raw", uuid(2)))).unwrap();
    program.call("1/1/1", disk_create(64)).await.unwrap();
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new(), "it was not done again");
    let refused = program.execute("1/1/1", disk_create(65)).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::AlreadyExists);
    // A failure is an answer too.
    let failed = program.call("1/2/1", guest_start()).await.unwrap_err();
    assert!(failed.contains(&uuid(2)), "{failed}");
    program.call("1/1/2", disk_create(64)).await.unwrap();
    assert_eq!(program.call("1/2/1", guest_start()).await.unwrap_err(), failed);
    program.call("1/2/2", guest_start()).await.unwrap();
}

#[tokio::test]
async fn faults_fail_the_calls_they_name() {
    let program = Program::start().await;
    program.faults("[disk_create]\nfail = \"no space left\"\n");
    assert_eq!(program.call("1/1/1", disk_create(64)).await.unwrap_err(), "no space left");
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new());
    program.call("1/2/1", guest_stop()).await.unwrap();
    std::fs::remove_file(program.path("state_dir/node/faults.toml")).unwrap();
    program.call("1/1/2", disk_create(64)).await.unwrap();
}

#[tokio::test]
async fn guests_and_answers_outlive_a_crash() {
    let mut program = Program::start().await;
    program.call("1/1/1", disk_create(64)).await.unwrap();
    program.call("1/2/1", guest_start()).await.unwrap();
    program.kill();
    program.begin().await;
    assert_eq!(program.state().await.guests.len(), 1);
    std::fs::remove_file(program.path("storage_dir").join(format!("{}.raw", uuid(2)))).unwrap();
    program.call("1/1/1", disk_create(64)).await.unwrap();
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new(), "the journal has the answer");
}

#[tokio::test]
async fn a_call_that_a_crash_broke_off_is_carried_out_when_it_is_repeated() {
    let mut program = Program::start().await;
    program.faults("[disk_create]\ndelay_ms = 600000\n");
    let mut stream = program.execute("1/1/1", disk_create(64)).await.unwrap();
    let event = stream.message().await.unwrap().unwrap();
    assert!(matches!(event.event, Some(Event::Going(_))));
    program.kill();
    std::fs::remove_file(program.path("state_dir/node/faults.toml")).unwrap();
    program.begin().await;
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new());
    let refused = program.execute("1/1/1", disk_create(65)).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::AlreadyExists);
    program.call("1/1/1", disk_create(64)).await.unwrap();
    assert_eq!(program.state().await.disks.len(), 1);
}

#[tokio::test]
async fn a_call_of_a_job_that_ended_is_not_begun() {
    let program = Program::start().await;
    program.faults("[disk_create]\ndelay_ms = 600000\n");
    let stream = program.execute("1/1/1", disk_create(64)).await.unwrap();
    assert_eq!(end_job(&program).await, 1);
    assert_eq!(answer(stream).await.unwrap_err(), "canceled at the request of the master");
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new());
}

#[tokio::test]
async fn a_lost_connection_does_not_end_a_call() {
    let program = Program::start().await;
    program.faults("[disk_create]\ndelay_ms = 300\n");
    let mut stream = program.execute("1/1/1", disk_create(64)).await.unwrap();
    stream.message().await.unwrap().unwrap();
    drop(stream);
    wait_for(async || program.state().await.disks.pop()).await;
}

#[tokio::test]
async fn what_is_nobodys_is_reported() {
    let program = Program::start().await;
    std::fs::write(program.path("storage_dir/notes.txt"), "").unwrap();
    std::fs::create_dir(program.path("export_dir/old")).unwrap();
    let state = program.state().await;
    assert_eq!(state.unknown_files, ["notes.txt", "old"]);
    assert_eq!(state.problems, Vec::<String>::new());
    std::fs::write(program.path("state_dir/node/guests").join(format!("{}.json", uuid(1))), "{").unwrap();
    assert!(program.state().await.problems[0].contains("damaged"));
}

#[tokio::test]
async fn an_undo_waits_for_the_step_that_it_undoes() {
    let program = Program::start().await;
    program.call("1/1/1", disk_create(64)).await.unwrap();
    program.faults("[guest_start]\ndelay_ms = 300\n");
    // The master gave this connection up and undoes, while the step is still going here.
    let step = program.execute("1/2/1", guest_start()).await.unwrap();
    program.call("1/undo-2/1", guest_stop()).await.unwrap();
    answer(step).await.unwrap();
    assert!(program.state().await.guests.is_empty(), "the undo came after the step");
}

#[tokio::test]
async fn a_shutdown_ends_with_its_job_and_leaves_the_guest_as_it_is() {
    let mut program = Program::start().await;
    program.call("1/1/1", disk_create(64)).await.unwrap();
    program.call("1/2/1", guest_start()).await.unwrap();
    let path = program.path("state_dir/node/guests").join(format!("{}.json", uuid(1)));
    let slow =
        std::fs::read_to_string(&path).unwrap().replace("\"shutdown_ms\": 0", "\"shutdown_ms\": 3600000");
    std::fs::write(&path, slow).unwrap();
    let stop = || guest_stop_within(3_600_000);
    let mut stream = program.execute("1/3/1", stop()).await.unwrap();
    stream.message().await.unwrap().unwrap();
    assert_eq!(end_job(&program).await, 1);
    let failed = answer(stream).await.unwrap_err();
    assert!(failed.starts_with("canceled at the request of the master"), "{failed}");
    assert_eq!(program.state().await.guests[0].state(), RunState::Running);
    assert_eq!(end_job(&program).await, 0, "nothing of it goes on");

    // The answer is journaled: a repeat stops nothing, whenever it comes.
    program.kill();
    program.begin().await;
    assert_eq!(program.call("1/3/1", stop()).await.unwrap_err(), failed);
    // An undo is a call of the same job, and is carried out.
    program.call("1/undo-2/1", guest_stop_within(1)).await.unwrap();
    assert!(program.state().await.guests.is_empty());
}

#[tokio::test]
async fn calls_that_wait_for_their_turn_end_without_having_begun() {
    let program = Program::start().await;
    program.faults("[guest_stop]\ndelay_ms = 600000\n");
    let first = program.execute("1/1/1", guest_stop()).await.unwrap();
    let mut waiting = Vec::new();
    for step in 2..=5 {
        waiting.push(program.execute(&format!("1/{step}/1"), disk_create(64)).await.unwrap());
    }
    let other = program.execute("2/1/1", guest_stop()).await.unwrap();
    assert_eq!(end_job(&program).await, 5);
    for stream in waiting.into_iter().chain([first]) {
        assert_eq!(answer(stream).await.unwrap_err(), "canceled at the request of the master");
    }
    assert_eq!(names(&program.path("storage_dir")), Vec::<String>::new());
    // The other job's call goes on until it, too, is not alive.
    let hello = |alive_jobs| HelloRequest {
        protocols: Some(muster_proto::transport::PROTOCOLS),
        context: crate::program::context(),
        version: "0".to_owned(),
        alive_jobs,
        now_ms: 0,
        node_name: "node1".to_owned(),
        guests: Vec::new(),
        ending_jobs: Vec::new(),
        trust: None,
    };
    program.agent().await.hello(hello(vec![2])).await.unwrap();
    let repeated = program.execute("2/1/1", guest_stop()).await.unwrap();
    program.agent().await.hello(hello(vec![])).await.unwrap();
    for stream in [other, repeated] {
        assert_eq!(answer(stream).await.unwrap_err(), "canceled at the request of the master");
    }
}
