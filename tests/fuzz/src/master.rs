//! A real master in this process, where the fuzzer sees its branches and its panics. `muster-devcluster` makes the cluster around it,
//! which ends with this process.

use std::{
    env, fs,
    net::SocketAddr,
    path::Path,
    process::{self, Command},
    sync::LazyLock,
    thread,
};

use muster_devcluster::{Daemon, Layout, rpc, wait_until};
use muster_host::Config;
use muster_master::{daemon::serve, driver::failpoint::Failpoints};
use muster_proto::transport::{ClientTls, ExpectedPeer, TlsState, channel_tls};
use tokio::runtime::Runtime;
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{ANSWER_LIMIT, run};

pub(crate) static MASTER: LazyLock<Master> = LazyLock::new(Master::start);

pub(crate) struct Master {
    pub(crate) address: SocketAddr,
    pub(crate) reader: Client,
    pub(crate) admin: Client,
}

pub(crate) struct Client {
    pub(crate) tls: ClientTls,
    /// Stays open, so whatever the master forgets to release of this certificate's share adds up.
    pub(crate) channel: Channel,
}

impl Client {
    pub(crate) async fn is_still_served(&self) {
        let answer = HealthClient::new(self.channel.clone()).check(HealthCheckRequest::default()).await;
        answer.expect("the master still serves");
    }
}

impl Master {
    fn start() -> Self {
        let dir =
            tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").expect("/tmp has room").keep();
        let layout = Layout::open(&dir).expect("it was just made");
        command(&layout, "muster-devcluster", &format!("up --nodes 2 --owner {}", process::id()));
        command(&layout, "gnt", "instance add -t diskless -n node2 -m 64M -o none --no-start web1");
        let config = Config::load(muster_host::Daemon::Master, Some(&layout.config(Daemon::Master(1))));
        let config = config.expect("a master runs with it");
        let address = config.listen;
        let [reader, admin] = ["reader", "admin"].map(|role| client(&layout, address, role));
        command(&layout, "muster-devcluster", "kill master");
        thread::spawn(|| {
            let runtime = Runtime::new().expect("threads can be made");
            let ended = serve::run(
                &runtime,
                config,
                tokio::sync::watch::Sender::default().subscribe(),
                None,
                Failpoints::default(),
            );
            panic!("the master has ended: {:?}", ended.err());
        });
        let serves = || rpc::serves(&layout.master_socket(1), ANSWER_LIMIT);
        assert!(wait_until(ANSWER_LIMIT, serves), "the master does not start");
        Self { address, reader, admin }
    }
}

fn client(layout: &Layout, address: SocketAddr, role: &str) -> Client {
    let dir = layout.dir().join(role);
    fs::create_dir(&dir).expect("the cluster's directory can be written");
    command(layout, "gnt", &format!("cluster client-cert sign --role {role} --out {} {role}", dir.display()));
    let file = |extension| dir.join(role).with_extension(extension);
    let own = TlsState::load(&dir.join("ca.pem"), &file("pem"), &file("key")).expect("it was just signed");
    let tls = ClientTls::new(&own, ExpectedPeer::Master { cluster: own.identity().cluster });
    Client { channel: run(async { channel_tls(address, &tls) }), tls }
}

/// Runs a program of the build that this test belongs to; the fuzzer finds it on its `PATH`.
fn command(layout: &Layout, program: &str, arguments: &str) {
    let own = env::current_exe().expect("Linux tells");
    let built = own.ancestors().skip(1).map(|dir| dir.join(program)).find(|path| path.is_file());
    let output = Command::new(built.as_deref().unwrap_or(Path::new(program)))
        .args(arguments.split(' '))
        .env("MUSTER_DIR", layout.dir())
        .env("MUSTER_SOCKET", layout.master_socket(1))
        .output()
        .unwrap_or_else(|error| panic!("could not start {program} (run `cargo build`): {error}"));
    assert!(output.status.success(), "{program} {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}
