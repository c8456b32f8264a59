//! A job beside many clients of `muster-web`.

use std::{
    fs,
    net::SocketAddr,
    path::PathBuf,
    process::{Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{try_join, try_join_all};
use muster_devcluster::Layout;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::Barrier,
    time::sleep,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    Failure,
    beside::{Beside, Process, begun as tell_begun, compare},
    client::{Client, modify},
    figures::{Figures, Times},
};

/// A connection is open for so long before it asks: `muster-web` closes one that is silent for 10 s.
const SILENCE: Duration = Duration::from_secs(8);
/// `muster-web` gives each address 64 connections.
const PER_ADDRESS: u32 = 50;
/// Who looks at the console, and his password.
const USER: &str = "bench";
/// What browsers show, one after the other.
const PAGES: [&str; 4] = ["/console", "/console/jobs", "/console/instances", "/console/nodes"];

/// Measures jobs, and leaves nothing behind.
pub(crate) async fn measure(
    layout: &Layout,
    client: &Client,
    load: (Beside, u32),
    jobs: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let (what, count) = load;
    let start = async |count| {
        let web = serve(layout).await?;
        // The first one ends first.
        Ok(vec![Process::beside(layout, what, count)?, web])
    };
    // What one browser asks of the master is there in any case.
    let always = async || if what == Beside::Browsers { start(1).await } else { Ok(Vec::new()) };
    let jobs = async |times: &mut Times| {
        for round in 0..jobs {
            times.add(client.job(modify(0, round)).await?);
        }
        Ok(())
    };
    let name = format!("{count} {}", format!("{what:?}").to_lowercase());
    let measured = compare(layout, &name, async || start(count).await, always, jobs, figures).await;
    fs::remove_dir_all(directory(layout))?;
    measured
}

fn directory(layout: &Layout) -> PathBuf {
    layout.dir().join("bench-web")
}

pub(crate) async fn serve(layout: &Layout) -> Result<Process, Failure> {
    let directory = directory(layout);
    fs::create_dir_all(&directory)?;
    let address = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    fs::write(directory.join("address"), address.to_string())?;
    fs::write(directory.join("users"), format!("{USER} {USER} write\n"))?;
    let config = format!(
        "listen = \"{address}\"\nusers = {:?}\nstate_dir = {directory:?}\nopen_reads = true\n",
        directory.join("users")
    );
    fs::write(directory.join("web.toml"), config)?;
    let mut command = Command::new(std::env::current_exe()?.with_file_name("muster-web"));
    command.arg("--config").arg(directory.join("web.toml")).env("MUSTER_SOCKET", layout.master_socket(1));
    let web = Process::start(command.stderr(Stdio::null()).stdout(Stdio::null()))?;
    let since = Instant::now();
    while std::net::TcpStream::connect(address).is_err() {
        if since.elapsed() > SILENCE {
            return Err("muster-web does not serve".into());
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(web)
}

/// Where `muster-web` is, and how it is spoken to.
fn server(layout: &Layout) -> Result<(SocketAddr, TlsConnector), Failure> {
    let directory = directory(layout);
    let address = fs::read_to_string(directory.join("address"))?.parse()?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(directory.join("cert.pem"))?)?;
    let config = ClientConfig::builder_with_provider(muster_proto::transport::crypto_provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok((address, TlsConnector::from(Arc::new(config))))
}

/// A login to the console.
pub(crate) struct Session {
    address: SocketAddr,
    connector: TlsConnector,
    cookie: String,
}

impl Session {
    pub(crate) async fn log_in(layout: &Layout) -> Result<Self, Failure> {
        let (address, connector) = server(layout)?;
        let form = format!("name={USER}&password={USER}");
        let login = format!(
            "POST /console/login HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Site: same-origin\r\nContent-Length: {}\r\n\r\n{form}",
            form.len()
        );
        let mut answer = String::new();
        send(&connector, address, 0, &login).await?.read_to_string(&mut answer).await?;
        let cookie = answer.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        let cookie = cookie.ok_or_else(|| format!("no session: {answer}"))?;
        Ok(Self { address, connector, cookie: cookie.to_owned() })
    }

    /// Fetches a page on a new connection.
    pub(crate) async fn get(&self, path: &str) -> Result<String, Failure> {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {}\r\n\r\n", self.cookie);
        let mut answer = String::new();
        send(&self.connector, self.address, 0, &request).await?.read_to_string(&mut answer).await?;
        if answer.starts_with("HTTP/1.1 200 ") { Ok(answer) } else { Err(format!("{path}: {answer}").into()) }
    }
}

/// Each has its page's changes sent for as long as the program runs.
pub(crate) async fn browsers(layout: &Layout, count: u32) -> Result<(), Failure> {
    let Session { address, connector, cookie } = Session::log_in(layout).await?;
    let begun = Barrier::new(usize::try_from(count)? + 1);
    let windows = (0..count).zip(PAGES.iter().cycle()).map(|(number, page)| {
        let request =
            format!("GET /console/live?page={page} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookie}\r\n\r\n");
        let (connector, begun) = (&connector, &begun);
        async move {
            let mut is_first = true;
            loop {
                let mut changes = send(connector, address, number / PER_ADDRESS, &request).await?;
                let mut part = vec![0; 1 << 16];
                while changes.read(&mut part).await? > 0 {
                    if std::mem::take(&mut is_first) {
                        begun.wait().await;
                    }
                }
            }
        }
    });
    let all_begun = async {
        begun.wait().await;
        tell_begun()
    };
    try_join(all_begun, try_join_all::<_>(windows)).await.map(|((), _): ((), Vec<()>)| ())
}

pub(crate) async fn connections(layout: &Layout, count: u32) -> Result<(), Failure> {
    let (address, connector) = server(layout)?;
    let pause = SILENCE / count;
    // All connections are there before the first one asks.
    let clients = (0..count).map(|number| keep_asking(&connector, address, number, pause * number));
    let begun = async {
        sleep(SILENCE).await;
        tell_begun()
    };
    try_join(begun, try_join_all(clients)).await.map(drop)
}

async fn keep_asking(
    connector: &TlsConnector,
    address: SocketAddr,
    number: u32,
    pause: Duration,
) -> Result<(), Failure> {
    sleep(pause).await;
    loop {
        ask(connector, address, number / PER_ADDRESS).await?;
    }
}

type Connection = TlsStream<TcpStream>;

/// Connects from one of several addresses, each of which has a limit.
async fn connect(connector: &TlsConnector, address: SocketAddr, source: u32) -> Result<Connection, Failure> {
    let socket = TcpSocket::new_v4()?;
    // The connections of the turn before may still count.
    let own = u8::try_from(std::process::id() % 200 + 1)?;
    socket.bind(SocketAddr::from(([127, 0, own, u8::try_from(source + 1)?], 0)))?;
    let name = ServerName::try_from("localhost")?;
    Ok(connector.connect(name, socket.connect(address).await?).await?)
}

async fn send(
    connector: &TlsConnector,
    address: SocketAddr,
    source: u32,
    request: &str,
) -> Result<Connection, Failure> {
    let mut stream = connect(connector, address, source).await?;
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    Ok(stream)
}

async fn ask(connector: &TlsConnector, address: SocketAddr, source: u32) -> Result<(), Failure> {
    let mut stream = connect(connector, address, source).await?;
    sleep(SILENCE).await;
    stream.write_all(b"GET /2/instances HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await?;
    match answer.starts_with(b"HTTP/1.1 200 ") {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&answer).into()),
    }
}
