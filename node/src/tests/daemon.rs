//! A daemon to test, and the master's side of its calls.

use std::{
    fs,
    net::SocketAddr,
    os::unix::net::UnixStream,
    sync::{Arc, LazyLock},
    time::Duration,
};

use muster_host::{Config, prepare_process};
use muster_proto::{
    transport::{
        Ca, ClientTls, ExpectedPeer, Identity, IdentityKind, LEAF_LIFETIME, Pins, PrivateKeyPem, TlsState,
        connect_tls, connect_unix, csr_of, key_fingerprint, new_key_and_csr,
    },
    v1::{self, agent_service_client::AgentServiceClient},
};
use time::OffsetDateTime;
use tokio::{task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use uuid::Uuid;

use crate::{Agent, NodeLock, serve};

/// Whatever a test waits for comes within this.
pub(super) const LIMIT: Duration = Duration::from_secs(30);
pub(super) const CLUSTER: Uuid = Uuid::from_u128(0xc1);
pub(super) const NODE: Uuid = Uuid::from_u128(0xa1);

/// A daemon in a directory of its own; it can be stopped and started again.
pub(super) struct Daemon {
    _folder: tempfile::TempDir,
    pub(super) config: Config,
    pub(super) agent: Option<Arc<Agent>>,
    stop: CancellationToken,
    task: Option<JoinHandle<()>>,
}

impl Daemon {
    pub(super) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        // Free now; the daemon tries on for a while should another test take it.
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let dir = |name: &str| folder.path().join(name).display().to_string();
        let text = format!(
            "name = \"node1\"\nlisten = \"127.0.0.1:{port}\"\nstate_dir = {:?}\nrun_dir = {:?}\nhooks_dir = {:?}\n",
            dir("state"),
            dir("run"),
            dir("hooks")
        );
        let file = folder.path().join("noded.toml");
        fs::write(&file, text).unwrap();
        let config = Config::load(muster_host::Daemon::Node, Some(&file)).unwrap();
        let stop = CancellationToken::new();
        let mut daemon = Daemon { _folder: folder, config, agent: None, stop, task: None };
        daemon.begin().await;
        daemon
    }

    async fn begin(&mut self) {
        let lock = NodeLock::acquire(&self.config).unwrap();
        self.stop = CancellationToken::new();
        let (config, stop) = (self.config.clone(), self.stop.clone());
        let agent = Arc::new(Agent::open(prepare_process(), lock, config, &[], stop).await.unwrap());
        self.agent = Some(Arc::clone(&agent));
        self.task = Some(tokio::spawn(async move { serve(agent).await.unwrap() }));
        wait_for(async || connect_unix(&self.config.node_socket()).await.ok()).await;
    }

    pub(super) async fn restart(&mut self) {
        self.stop.cancel();
        self.agent = None;
        timeout(LIMIT, self.task.take().unwrap()).await.unwrap().unwrap();
        // The last holders of the lock are tasks that end with their connections.
        wait_for(async || NodeLock::acquire(&self.config).ok()).await;
        wait_for(async || UnixStream::connect(self.config.node_socket()).err()).await;
        self.begin().await;
    }

    pub(super) async fn unix(&self) -> Channel {
        connect_unix(&self.config.node_socket()).await.unwrap()
    }

    pub(super) async fn agent_client(&self) -> AgentServiceClient<Channel> {
        AgentServiceClient::new(self.unix().await)
    }

    pub(super) fn node_files(&self) -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(self.config.node_dir())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    /// Makes the node a member by its own socket, as a cluster's init does.
    pub(super) async fn make_member(&self, ca: &Ca) -> String {
        let mut client = self.agent_client().await;
        let context = context(1, 1);
        let request = v1::MakeSigningRequestRequest { context: context.clone() };
        let csr = client.make_signing_request(request).await.unwrap().into_inner().csr_der;
        let identity = Identity::node(CLUSTER, NODE);
        let signed = ca.sign(&csr, &identity, OffsetDateTime::now_utc(), LEAF_LIFETIME).unwrap();
        let request = v1::InstallCertificateRequest {
            context,
            certificate_pem: signed.pem,
            trust: trust(ca),
            node_name: "node1".to_owned(),
            data_certificate_pem: None,
        };
        client.install_certificate(request).await.unwrap().into_inner().fingerprint
    }

    /// Dials the node's port with a certificate.
    pub(super) async fn dial(&self, ca: &Ca, identity: Identity) -> Channel {
        self.dial_as(&certificate(ca, &identity)).await
    }

    /// The same with any certificate.
    pub(super) async fn dial_as(&self, own: &TlsState) -> Channel {
        let pin = self.agent.as_ref().unwrap().credentials().tls().unwrap().fingerprint();
        let tls = ClientTls::new(own, ExpectedPeer::Node { node: NODE, accepted: Pins::new([pin]) });
        let address: SocketAddr = self.config.listen;
        wait_for(async || connect_tls(address, &tls).await.ok()).await
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

pub(super) fn new_ca() -> Ca {
    Ca::create(CLUSTER, OffsetDateTime::now_utc()).unwrap()
}

/// The key of the masters in these tests.
pub(super) static MASTER_KEY: LazyLock<PrivateKeyPem> =
    LazyLock::new(|| new_key_and_csr("master").unwrap().0);

/// What the cluster's master tells a node.
pub(super) fn trust(ca: &Ca) -> Option<v1::Trust> {
    let master_key = key_fingerprint(&MASTER_KEY).unwrap().to_string();
    Some(v1::Trust { master_key, ca_pem: ca.certificate_pem() })
}

/// A certificate for a new key; a master's is for the master key.
pub(super) fn certificate(ca: &Ca, identity: &Identity) -> TlsState {
    let key = match identity.kind {
        IdentityKind::Master { .. } => MASTER_KEY.clone(),
        IdentityKind::Node { .. } | IdentityKind::Client { .. } => new_key_and_csr("test").unwrap().0,
    };
    certificate_for(ca, identity, &key)
}

pub(super) fn certificate_for(ca: &Ca, identity: &Identity, key: &PrivateKeyPem) -> TlsState {
    let csr = csr_of(key).unwrap();
    let signed = ca.sign(&csr, identity, OffsetDateTime::now_utc(), LEAF_LIFETIME).unwrap();
    TlsState::new(&ca.certificate_pem(), &signed.pem, key).unwrap()
}

pub(super) fn context(epoch: u64, serial: u64) -> Option<v1::CallContext> {
    Some(v1::CallContext { cluster_uuid: CLUSTER.to_string(), epoch, serial, master: String::new() })
}

pub(super) fn hello(epoch: u64, serial: u64, alive_jobs: &[u64]) -> v1::HelloRequest {
    v1::HelloRequest {
        protocols: Some(muster_proto::transport::PROTOCOLS),
        context: context(epoch, serial),
        version: "0".to_owned(),
        alive_jobs: alive_jobs.to_vec(),
        now_ms: 0,
        node_name: "node1".to_owned(),
        guests: Vec::new(),
        ending_jobs: Vec::new(),
        trust: None,
    }
}

/// Asks again until there is an answer.
pub(super) async fn wait_for<T>(ask: impl AsyncFn() -> Option<T>) -> T {
    let asking = async {
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(LIMIT, asking).await.expect("what the test waits for comes")
}
