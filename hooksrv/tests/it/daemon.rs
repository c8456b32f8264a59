//! The program `muster-hooksrv` in a directory of its own, and the master's side of its calls.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use muster_host::Config;
use muster_proto::{
    transport::{Ca, Identity, LEAF_LIFETIME, connect_unix},
    v1::{self, agent_service_client::AgentServiceClient, hook_service_client::HookServiceClient},
};
use time::OffsetDateTime;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use uuid::Uuid;

use crate::support::{WAIT_MAX, executable};

const CLUSTER: Uuid = Uuid::from_u128(0xc1);

/// A daemon that is killed when the test ends.
pub(crate) struct Daemon {
    folder: tempfile::TempDir,
    pub(crate) config: Config,
    process: Child,
}

fn spawn(file: &std::path::Path) -> Child {
    let mut command = Command::new("env");
    command.args(["--ignore-signal=XFSZ", env!("CARGO_BIN_EXE_muster-hooksrv")]);
    // A file, so that `fail_writes` leaves the daemon no place to complain.
    let errors = fs::File::create(file.with_file_name("stderr")).unwrap();
    command.arg("--config").arg(file).stdin(Stdio::null()).stderr(errors).spawn().unwrap()
}

impl Daemon {
    pub(crate) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let lines = ["state", "run", "hooks"]
            .map(|name| format!("{name}_dir = {:?}\n", folder.path().join(name).display().to_string()));
        let log = folder.path().join("log").display().to_string();
        let file = folder.path().join("noded.toml");
        // Free now; the daemon tries on for a while should another test take it.
        let listen = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let text = format!("name = \"node1\"\nlisten = {listen:?}\nlog = {log:?}\n{}", lines.concat());
        fs::write(&file, text).unwrap();
        let config = Config::load(muster_host::Daemon::Node, Some(&file)).unwrap();
        let daemon = Daemon { process: spawn(&file), folder, config };
        daemon.serves().await;
        daemon
    }

    async fn serves(&self) {
        wait_for(async || connect_unix(&self.config.node_socket()).await.ok()).await;
    }

    /// Makes all its writes to files fail from now on.
    pub(crate) fn fail_writes(&self) {
        let (pid, limit) = (self.process.id().to_string(), "--fsize=0");
        assert!(Command::new("prlimit").args(["--pid", &pid, limit]).status().unwrap().success());
    }

    /// Kills it and starts it again.
    pub(crate) async fn restart(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        self.process = spawn(&self.path("noded.toml"));
        self.serves().await;
    }

    async fn socket(&self) -> Channel {
        connect_unix(&self.config.node_socket()).await.unwrap()
    }

    pub(crate) async fn agent_client(&self) -> AgentServiceClient<Channel> {
        AgentServiceClient::new(self.socket().await)
    }

    pub(crate) async fn hooks_client(&self) -> HookServiceClient<Channel> {
        HookServiceClient::new(self.socket().await)
    }

    pub(crate) fn script(&self, directory: &str, name: &str, text: &str) {
        let folder = self.config.hooks_dir.join(directory);
        fs::create_dir_all(&folder).unwrap();
        executable(folder.join(name), &format!("#!/bin/sh\n{text}\n"));
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Whether only the output of runs is left, which is a moment after their answers.
    pub(crate) fn has_no_supervisors(&self) -> bool {
        let runs = fs::read_dir(self.config.node_dir().join("runs")).unwrap();
        runs.into_iter().all(|run| !run.unwrap().path().join("report").exists())
    }

    /// Makes the node a member by its own socket, as a cluster's init does; the next master greets it.
    pub(crate) async fn make_member(&self) {
        let now = OffsetDateTime::now_utc();
        let (ca, identity) =
            (Ca::create(CLUSTER, now).unwrap(), Identity::node(CLUSTER, Uuid::from_u128(0xa1)));
        let mut client = self.agent_client().await;
        let request = v1::MakeSigningRequestRequest { context: context(1, 1) };
        let csr = client.make_signing_request(request).await.unwrap().into_inner().csr_der;
        let request = v1::InstallCertificateRequest {
            context: context(1, 1),
            certificate_pem: ca.sign(&csr, &identity, now, LEAF_LIFETIME).unwrap().pem,
            trust: Some(v1::Trust { master_key: "ab".repeat(32), ca_pem: ca.certificate_pem() }),
            node_name: "node1".to_owned(),
            data_certificate_pem: None,
        };
        client.install_certificate(request).await.unwrap();
        client.hello(hello(2, 1, &[])).await.unwrap();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // One that has ended already is no trouble.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

pub(crate) fn context(epoch: u64, serial: u64) -> Option<v1::CallContext> {
    Some(v1::CallContext { cluster_uuid: CLUSTER.to_string(), epoch, serial, master: String::new() })
}

pub(crate) fn hello(epoch: u64, serial: u64, alive_jobs: &[u64]) -> v1::HelloRequest {
    let (context, alive_jobs) = (context(epoch, serial), alive_jobs.to_vec());
    let protocols = Some(muster_proto::transport::PROTOCOLS);
    v1::HelloRequest {
        context,
        alive_jobs,
        protocols,
        node_name: "node1".to_owned(),
        ..v1::HelloRequest::default()
    }
}

/// Asks again until there is an answer.
pub(crate) async fn wait_for<T>(ask: impl AsyncFn() -> Option<T>) -> T {
    let asking = async {
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(WAIT_MAX, asking).await.expect("what the test waits for comes")
}
