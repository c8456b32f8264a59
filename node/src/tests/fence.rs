//! M8: the fence command runs here as long as its master renews the call, and no other one has greeted this node.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, time::Duration};

use muster_proto::{transport::LEASE_LIMIT, v1};
use tokio::{sync::mpsc, task::JoinHandle, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Response, Status};

use super::daemon::{Daemon, context, hello, new_ca, wait_for};

/// A call that runs a command, which goes on for long.
struct Fencing {
    /// Where the command writes its number.
    pid: PathBuf,
    requests: mpsc::Sender<v1::FenceRequest>,
    answer: JoinHandle<Result<Response<v1::FenceResponse>, Status>>,
}

impl Fencing {
    async fn begin(daemon: &Daemon, epoch: u64) -> Self {
        let folder = daemon.config.state_dir.clone();
        let (command, pid) = (folder.join("fence"), folder.join("pid"));
        fs::write(&command, format!("#!/bin/sh\necho $$ > {}\nexec sleep 600\n", pid.display())).unwrap();
        fs::set_permissions(&command, fs::Permissions::from_mode(0o700)).unwrap();
        let start = v1::FenceStart {
            context: context(epoch, 1),
            job_id: 17,
            command: command.display().to_string(),
            node_name: "node2".to_owned(),
            address: "192.0.2.2".to_owned(),
            cluster_name: "dev".to_owned(),
        };
        let (requests, receiver) = mpsc::channel(8);
        requests.send(v1::FenceRequest { start: Some(start) }).await.unwrap();
        let mut client = daemon.agent_client().await;
        let answer = tokio::spawn(async move { client.fence(ReceiverStream::new(receiver)).await });
        Fencing { pid, requests, answer }
    }

    async fn runs(&self) -> PathBuf {
        let read = async || fs::read_to_string(&self.pid).ok()?.strip_suffix('\n').map(str::to_owned);
        PathBuf::from("/proc").join(wait_for(read).await)
    }

    async fn failure(self) -> String {
        self.answer.await.unwrap().unwrap().into_inner().failure.unwrap()
    }
}

async fn member() -> Daemon {
    let daemon = Daemon::start().await;
    daemon.make_member(&new_ca()).await;
    daemon
}

#[tokio::test(flavor = "multi_thread")]
async fn m8_a_fence_command_ends_when_its_master_falls_silent() {
    let daemon = member().await;
    let fencing = Fencing::begin(&daemon, 1).await;
    let process = fencing.runs().await;
    let begun = Instant::now();
    while begun.elapsed() < LEASE_LIMIT + Duration::from_secs(1) {
        fencing.requests.send(v1::FenceRequest::default()).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(process.exists(), "it goes on while it is renewed");
    let failure = fencing.failure().await;
    assert!(failure.ends_with("was killed because the master has been unresponsive for 3 s"), "{failure}");
    assert!(!process.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn m8_a_fence_command_ends_with_its_call() {
    let daemon = member().await;
    let fencing = Fencing::begin(&daemon, 1).await;
    let process = fencing.runs().await;
    fencing.answer.abort();
    drop(fencing);
    wait_for(async || (!process.exists()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn m8_a_fence_command_has_ended_when_another_masters_greeting_is_answered() {
    let daemon = member().await;
    let fencing = Fencing::begin(&daemon, 1).await;
    let process = fencing.runs().await;
    let mut client = daemon.agent_client().await;
    client.hello(hello(1, 1, &[17])).await.unwrap();
    assert!(process.exists(), "its own master may greet again");
    client.hello(hello(2, 1, &[17])).await.unwrap();
    assert!(!process.exists());
    let failure = fencing.failure().await;
    assert!(failure.contains("because another host has become the master"), "{failure}");
    // The old master can't begin it again, nor one that has not greeted.
    for (epoch, code) in [(1, Code::FailedPrecondition), (3, Code::Unavailable)] {
        let refused = Fencing::begin(&daemon, epoch).await.answer.await.unwrap().unwrap_err();
        assert_eq!(refused.code(), code, "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_command_ends_with_its_job_and_with_the_daemon() {
    let mut daemon = member().await;
    let fencing = Fencing::begin(&daemon, 1).await;
    let process = fencing.runs().await;
    let end = v1::EndJobRequest { context: context(1, 1), job_id: 17, call_ids: Vec::new() };
    assert_eq!(daemon.agent_client().await.end_job(end).await.unwrap().into_inner().ended, 1);
    assert!(!process.exists());
    fs::remove_file(&fencing.pid).unwrap();
    let fencing = Fencing::begin(&daemon, 1).await;
    let process = fencing.runs().await;
    daemon.restart().await;
    assert!(!process.exists());
    let failure = fencing.failure().await;
    assert!(failure.ends_with("because the node daemon is stopping"), "{failure}");
}
