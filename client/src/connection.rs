//! The connection to the master: discovery of its endpoint, and calls with a timeout.

use std::{
    ffi::OsString,
    future::Future,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, RwLock, atomic::AtomicBool},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use muster_host::{UserFile, error_chain, lock, lock_read, lock_write};
use muster_proto::{
    transport::{
        CLIENT_ADDRESS, CONNECT_LIMIT, ClientTls, DialCause, DialError, ELECTION_LIMIT, ExpectedPeer,
        FORWARDED, Forwarded, TlsState, WARNING, connect_tls, connect_unix, is_not_the_master,
        names_another_master,
    },
    v1::{
        GetClusterRequest, access_service_client::AccessServiceClient,
        backup_file_service_client::BackupFileServiceClient, backup_service_client::BackupServiceClient,
        command_service_client::CommandServiceClient, firewall_service_client::FirewallServiceClient,
        health_service_client::HealthServiceClient, hook_runs_service_client::HookRunsServiceClient,
        hook_set_service_client::HookSetServiceClient, image_service_client::ImageServiceClient,
        job_filter_service_client::JobFilterServiceClient, job_service_client::JobServiceClient,
        login_service_client::LoginServiceClient, master_service_client::MasterServiceClient,
        notification_service_client::NotificationServiceClient, offsite_service_client::OffsiteServiceClient,
        operation_service_client::OperationServiceClient, ovf_service_client::OvfServiceClient,
        placement_service_client::PlacementServiceClient,
        present_state_service_client::PresentStateServiceClient, query_service_client::QueryServiceClient,
        schedule_service_client::ScheduleServiceClient, summary_service_client::SummaryServiceClient,
        token_service_client::TokenServiceClient, watcher_service_client::WatcherServiceClient,
    },
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status, transport::Channel};

use crate::{Error, callback::LocalMaster, line::Line, token};

/// Limit of one call; following a job has none, pings watch over it.
const CALL_LIMIT: Duration = Duration::from_secs(60);
const MOVE_PAUSE: Duration = Duration::from_millis(100);
/// Longer than a daemon takes to be reached and to answer, or to be found silent.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How long a daemon on this host is given to begin anew.
const RESTART_LIMIT: Duration = Duration::from_millis(700);
/// Largest answer: a listing of the largest cluster and a full job queue fit in.
const ANSWER_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Connection settings; unset values come from the environment or the node's facts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Connection {
    /// Address of a master on another host, `HOST:PORT`; several, separated by commas, where it may be on any of them.
    pub master: Option<String>,
    /// Client certificate for that master.
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// Certificate of the cluster's CA.
    pub ca: Option<PathBuf>,
}

#[derive(Debug, PartialEq, Eq)]
enum Endpoint {
    Unix(LocalMaster),
    Tls {
        address: String,
        cert: PathBuf,
        key: PathBuf,
        ca: PathBuf,
    },
    /// Without a client certificate.
    Token {
        address: String,
        ca: PathBuf,
    },
}

/// Where the master may be, by flags and environment; flags win, and a remote master wins over a socket. At least one place.
fn endpoints(flags: &Connection, env: impl Fn(&str) -> Option<OsString>) -> Result<Vec<Endpoint>, Error> {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let address = match (&flags.master, env("MUSTER_MASTER")) {
        (Some(address), _) => Some(address.clone()),
        (None, Some(address)) => Some(address.into_string().map_err(|address| {
            Error::Usage(format!("MUSTER_MASTER is not valid UTF-8: {}", address.display()))
        })?),
        (None, None) => None,
    };
    let Some(address) = address else {
        if flags.cert.is_some() || flags.key.is_some() || flags.ca.is_some() {
            return Err(Error::Usage("--cert, --key and --ca require --master HOST:PORT".to_owned()));
        }
        return Ok(LocalMaster::find(env).into_iter().map(Endpoint::Unix).collect());
    };
    let file = |flag: &Option<PathBuf>, name: &str, variable: &str| {
        flag.clone()
            .or_else(|| env(variable).map(PathBuf::from))
            .ok_or_else(|| Error::Usage(format!("a remote master also requires {name} FILE (or {variable})")))
    };
    if flags.cert.is_none() && token::VARIABLES.into_iter().any(|name| env(name).is_some()) {
        let ca = file(&flags.ca, "--ca", "MUSTER_CA")?;
        let at = |address: &str| Endpoint::Token { address: address.trim().to_owned(), ca: ca.clone() };
        return Ok(address.split(',').map(at).collect());
    }
    let cert = file(&flags.cert, "--cert", "MUSTER_CERT")?;
    let key = file(&flags.key, "--key", "MUSTER_KEY")?;
    let ca = file(&flags.ca, "--ca", "MUSTER_CA")?;
    let at = |address: &str| Endpoint::Tls {
        address: address.to_owned(),
        cert: cert.clone(),
        key: key.clone(),
        ca: ca.clone(),
    };
    Ok(address.split(',').map(str::trim).map(at).collect())
}

/// The master's name by the facts of this host's node, where its own socket is what would be asked.
pub fn master_by_facts(connection: impl Into<Connection>) -> Option<String> {
    match &endpoints(&connection.into(), |name| std::env::var_os(name)).ok()?[..] {
        [Endpoint::Unix(local)] => local.master_by_facts(),
        _ => None,
    }
}

/// Why there is no connection to a place.
enum Trouble {
    Silent(DialError),
    /// What was given for it can't be used.
    Wrong(Error),
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        Trouble::Wrong(error)
    }
}

impl Endpoint {
    /// As it was given.
    fn name(&self) -> String {
        match self {
            Endpoint::Unix(local) => local.socket.display().to_string(),
            Endpoint::Tls { address, .. } | Endpoint::Token { address, .. } => address.clone(),
        }
    }

    /// Connects to the only place that was given.
    async fn connect(&self) -> Result<Channel, Error> {
        let hint = match self {
            Endpoint::Unix(local) if !local.has_socket() => return Err(local.no_socket()),
            Endpoint::Unix(_) => " (set MUSTER_SOCKET to its socket, or use --master for a remote master)",
            Endpoint::Tls { .. } | Endpoint::Token { .. } => "",
        };
        self.dial().await.map_err(|trouble| match trouble {
            Trouble::Silent(error) => Error::Unreachable(format!("cannot reach the master: {error}{hint}")),
            Trouble::Wrong(error) => error,
        })
    }

    async fn dial(&self) -> Result<Channel, Trouble> {
        match self {
            Endpoint::Unix(local) => connect_local(&local.socket).await.map_err(Trouble::Silent),
            Endpoint::Token { address, ca } => {
                let wrong =
                    |why: &str| Error::Usage(format!("cannot load the CA from {}: {why}", ca.display()));
                let file = UserFile::read(ca, muster_host::PEM_BYTES_MAX)
                    .map_err(|error| wrong(&error_chain(&error)))?;
                let tls = ClientTls::without_certificate(file.text())
                    .ok_or_else(|| wrong("it has no PEM certificate"))?;
                connect_tls(resolve(address).await?, &tls).await.map_err(Trouble::Silent)
            }
            Endpoint::Tls { address, cert, key, ca } => {
                let own = TlsState::load(ca, cert, key).map_err(|error| {
                    Error::Usage(format!("cannot load the client certificate: {}", error_chain(&error)))
                })?;
                let tls = ClientTls::new(&own, ExpectedPeer::Master { cluster: own.identity().cluster });
                connect_tls(resolve(address).await?, &tls).await.map_err(Trouble::Silent)
            }
        }
    }
}

/// A daemon that is at its end says nothing more, and leaves its socket; the next one is there in a moment, after a change of master
/// as after a crash.
async fn connect_local(socket: &Path) -> Result<Channel, DialError> {
    let since = Instant::now();
    loop {
        match connect_unix(socket).await {
            Err(DialError { cause: DialCause::Closed { .. } | DialCause::Refused, .. })
                if since.elapsed() < RESTART_LIMIT =>
            {
                sleep(MOVE_PAUSE).await;
            }
            connected => return connected,
        }
    }
}

/// What a place is good for.
enum Found {
    Master(Channel),
    /// Something else that answers: no cluster yet, or a caller who may ask nothing.
    Other(Channel),
    /// Another one may be about to become the master.
    Leaving(Error),
    /// Why there is no master.
    None(Error),
}

/// Connects to the one of several places where the master is; while it moves, that is waited for.
async fn find(places: &[Endpoint], headers: &Arc<HeaderMap>) -> Result<Channel, Error> {
    if let [only] = places {
        return only.connect().await;
    }
    let since = Instant::now();
    loop {
        let (is_moving, found) = find_once(places, headers).await;
        if found.is_ok() || !is_moving || since.elapsed() > ELECTION_LIMIT {
            return found;
        }
        sleep(MOVE_PAUSE).await;
    }
}

/// Asks all places at once, so that a host that is down costs no time. Also gives whether the master is moving.
async fn find_once(places: &[Endpoint], headers: &Arc<HeaderMap>) -> (bool, Result<Channel, Error>) {
    let mut asked: FuturesUnordered<_> =
        places.iter().map(|place| async move { (place, look(place, headers).await) }).collect();
    let (mut other, mut is_moving, mut troubles) = (None, false, Vec::new());
    loop {
        // A host that is frozen says nothing for long, and need not be waited for when others say that the master changes.
        let patience = if is_moving { MOVE_PAUSE } else { SILENCE_LIMIT };
        let Ok(Some((place, found))) = timeout(patience, asked.next()).await else { break };
        match found {
            Found::Master(channel) => return (false, Ok(channel)),
            Found::Other(channel) => other = Some(channel),
            Found::None(error @ Error::Usage(_)) => return (false, Err(error)),
            Found::None(error) => troubles.push(format!("{}: {error}", place.name())),
            Found::Leaving(error) => {
                is_moving = true;
                troubles.push(format!("{}: {error}", place.name()));
            }
        }
    }
    troubles.sort();
    let none = || Error::Unreachable(format!("there is no master at present\n  {}", troubles.join("\n  ")));
    (is_moving, other.ok_or_else(none))
}

async fn look(place: &Endpoint, headers: &Arc<HeaderMap>) -> Found {
    let channel = match place.dial().await {
        Ok(channel) => channel,
        Err(Trouble::Silent(error)) => return Found::None(Error::Unreachable(error.cause.to_string())),
        Err(Trouble::Wrong(error)) => return Found::None(error),
    };
    let mut queries = QueryServiceClient::new(Line::new(channel.clone(), headers.clone(), Arc::default()));
    let silent = |_| Status::deadline_exceeded("no reply");
    let asked = timeout(CONNECT_LIMIT, queries.get_cluster(GetClusterRequest {})).await.map_err(silent);
    match asked.and_then(|answer| answer) {
        Ok(_) => Found::Master(channel),
        // It names another one, or one is being elected; or it is asked through a daemon that waits for a master which is gone.
        Err(status)
            if names_another_master(&status)
                || [Code::DeadlineExceeded, Code::Unavailable].contains(&status.code()) =>
        {
            Found::Leaving(status.into())
        }
        Err(status) if is_not_the_master(&status) => Found::None(status.into()),
        Err(_) => Found::Other(channel),
    }
}

/// A connection to the master. If it is lost, the next call reconnects.
#[derive(Debug, Clone)]
pub struct Master {
    places: Arc<[Endpoint]>,
    channel: Arc<RwLock<Channel>>,
    /// The token, or for whom a gateway asks.
    headers: Arc<HeaderMap>,
    /// Whether the cluster is known to have this release's level.
    is_current: Arc<AtomicBool>,
}

impl Master {
    /// Connects, within 3 s.
    ///
    /// # Errors
    /// When what is given makes no sense, or no master is reached.
    pub async fn connect(connection: impl Into<Connection>) -> Result<Self, Error> {
        let headers = Arc::new(token::from_env(|name| std::env::var_os(name))?);
        let places = endpoints(&connection.into(), |name| std::env::var_os(name))?;
        let channel = find(&places, &headers).await?;
        let channel = Arc::new(RwLock::new(channel));
        Ok(Master { places: places.into(), channel, headers, is_current: Arc::default() })
    }

    /// The same connection, on which somebody else is asked for: the master lets gateways do so, and goes by the lower of both roles.
    #[must_use]
    pub fn asking_for(&self, person: Forwarded) -> Self {
        self.with_headers(|headers| {
            headers.remove(AUTHORIZATION);
            headers.insert(FORWARDED, person.to_value());
        })
    }

    /// Returns the same connection with the rights of an API token or a session, in place of its own.
    #[must_use]
    pub fn with_token(&self, secret: &str) -> Self {
        self.with_headers(|headers| headers.extend(token::headers(secret)))
    }

    /// Returns the same connection, on which a gateway reports where its user is.
    #[must_use]
    pub fn with_client_address(&self, address: IpAddr) -> Self {
        let value = HeaderValue::try_from(address.to_string()).expect("an address is ASCII");
        self.with_headers(|headers| drop(headers.insert(CLIENT_ADDRESS, value)))
    }

    fn with_headers(&self, change: impl FnOnce(&mut HeaderMap)) -> Self {
        let mut changed = self.clone();
        change(Arc::make_mut(&mut changed.headers));
        changed
    }

    /// Whether the master may be at another of the places that were given.
    pub(crate) fn may_be_elsewhere(&self) -> bool {
        self.places.len() > 1
    }

    /// Looks for the master at all places that were given; where there is none, the connection stays as it is.
    pub async fn look_again(&self) {
        if self.may_be_elsewhere()
            && let Ok(channel) = find(&self.places, &self.headers).await
        {
            *lock_write(&self.channel) = channel;
        }
    }

    fn line(&self) -> Line {
        Line::new(lock_read(&self.channel).clone(), self.headers.clone(), self.is_current.clone())
    }

    /// Returns the client of projects, users, grants and the audit trail.
    pub fn access(&self) -> AccessServiceClient<Line> {
        AccessServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns the client of problems, silences and events.
    pub fn health(&self) -> HealthServiceClient<Line> {
        HealthServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns the client of notification targets.
    pub fn notifications(&self) -> NotificationServiceClient<Line> {
        NotificationServiceClient::new(self.line())
    }

    /// Returns the client by which a gateway logs its users in.
    pub fn logins(&self) -> LoginServiceClient<Line> {
        LoginServiceClient::new(self.line())
    }

    pub fn operations(&self) -> OperationServiceClient<Line> {
        OperationServiceClient::new(self.line())
    }

    pub fn jobs(&self) -> JobServiceClient<Line> {
        JobServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Asks about the cluster.
    pub fn queries(&self) -> QueryServiceClient<Line> {
        QueryServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns the client of the reduced listings.
    pub fn summaries(&self) -> SummaryServiceClient<Line> {
        SummaryServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Runs commands on nodes and copies files to them.
    pub fn commands(&self) -> CommandServiceClient<Line> {
        CommandServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Asks what hook scripts did, and has one run again.
    pub fn hook_runs(&self) -> HookRunsServiceClient<Line> {
        HookRunsServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Shows the existing instances to hook scripts.
    pub fn present_state(&self) -> PresentStateServiceClient<Line> {
        PresentStateServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Brings the cluster's own hook set to the nodes.
    pub fn hook_sets(&self) -> HookSetServiceClient<Line> {
        HookSetServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns the client that uploads images.
    pub fn images(&self) -> ImageServiceClient<Line> {
        ImageServiceClient::new(self.line())
    }

    pub fn ovf(&self) -> OvfServiceClient<Line> {
        OvfServiceClient::new(self.line())
    }

    pub fn backups(&self) -> BackupServiceClient<Line> {
        BackupServiceClient::new(self.line())
    }

    /// Returns the client that shows and pauses automatic restarts.
    pub fn watcher(&self) -> WatcherServiceClient<Line> {
        WatcherServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns the client of the job filters.
    pub fn job_filters(&self) -> JobFilterServiceClient<Line> {
        JobFilterServiceClient::new(self.line())
    }

    /// Returns the client that lists backup schedules.
    pub fn schedules(&self) -> ScheduleServiceClient<Line> {
        ScheduleServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    pub fn firewall(&self) -> FirewallServiceClient<Line> {
        FirewallServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Single files of backups.
    pub fn backup_files(&self) -> BackupFileServiceClient<Line> {
        BackupFileServiceClient::new(self.line())
    }

    /// Remotes, restore drills and standby instances.
    pub fn offsite(&self) -> OffsiteServiceClient<Line> {
        OffsiteServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Balancing and capacity planning.
    pub fn placement(&self) -> PlacementServiceClient<Line> {
        PlacementServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Asks the daemon on this host as a master candidate, whether it is the master or not.
    pub fn candidate(&self) -> MasterServiceClient<Line> {
        MasterServiceClient::new(self.line())
    }

    /// Makes tokens, asks for pending hosts.
    pub fn tokens(&self) -> TokenServiceClient<Line> {
        TokenServiceClient::new(self.line()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }
}

/// Waits for the answer of one call, within the limit.
///
/// # Errors
/// What the master answered, or that it did not.
pub async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    match timeout(CALL_LIMIT, call).await {
        Ok(answered) => answered.map(|response| {
            if let Some(Ok(warning)) = response.metadata().get(WARNING).map(|warning| warning.to_str()) {
                *lock(&WARNED) = Some(warning.to_owned());
            }
            response.into_inner()
        }),
        Err(_) => Err(Status::deadline_exceeded(format!("the timeout is {} s", CALL_LIMIT.as_secs()))),
    }
}

/// What the master said last that the caller should know.
static WARNED: Mutex<Option<String>> = Mutex::new(None);

/// What the master said beside its answers and people should know; once.
pub fn take_warning() -> Option<String> {
    lock(&WARNED).take()
}

/// An address with a port; a host's name is looked up here, on the client's side, and nowhere else.
async fn resolve(address: &str) -> Result<SocketAddr, Error> {
    if let Ok(address) = address.parse() {
        return Ok(address);
    }
    let host_and_port =
        address.rsplit_once(':').filter(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    if host_and_port.is_none() {
        return Err(Error::Usage(format!("{address:?} is not HOST:PORT, for example 192.0.2.1:1810")));
    }
    match timeout(CONNECT_LIMIT, tokio::net::lookup_host(address)).await {
        Ok(Ok(mut found)) => found
            .next()
            .ok_or_else(|| Error::Unreachable(format!("cannot resolve {address}: no addresses found"))),
        Ok(Err(error)) => Err(Error::Unreachable(format!("cannot resolve {address}: {error}"))),
        Err(_) => Err(Error::Unreachable(format!("cannot resolve {address}: timed out"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(flags: &Connection, env: &[(&str, &str)]) -> Result<Vec<Endpoint>, String> {
        endpoints(flags, |name| env.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into()))
            .map_err(|failure| {
                assert!(matches!(failure, Error::Usage(_)), "{failure}");
                failure.to_string()
            })
    }

    #[test]
    fn empty_variables_count_as_none() {
        let none = Connection::default();
        let found = check(&none, &[("MUSTER_SOCKET", ""), ("MUSTER_MASTER", ""), ("GANETI_DATA_DIR", "")]);
        assert_eq!(found, check(&none, &[]));
        assert!(matches!(&found.unwrap()[..], [Endpoint::Unix(_)]));
    }

    #[test]
    fn there_may_be_several_places() {
        fn places(env: &[(&str, &str)]) -> Vec<Endpoint> {
            check(&Connection::default(), env).unwrap()
        }
        let sockets = places(&[("MUSTER_SOCKET", "/a,/b")]);
        let one = |socket| places(&[("MUSTER_SOCKET", socket)]).remove(0);
        assert_eq!(sockets, [one("/a"), one("/b")]);
        let files = [("MUSTER_CERT", "c"), ("MUSTER_KEY", "k"), ("MUSTER_CA", "a")];
        let hosts = places(&[&files[..], &[("MUSTER_MASTER", "h:1,i:2,j:3")]].concat());
        assert_eq!(hosts.len(), 3);
    }

    #[test]
    fn a_remote_master_needs_its_files_and_wins() {
        let tls = |address: &str, cert: &str| {
            let (address, cert) = (address.to_owned(), cert.into());
            vec![Endpoint::Tls { address, cert, key: "k".into(), ca: "a".into() }]
        };
        let files = [("MUSTER_CERT", "c"), ("MUSTER_KEY", "k"), ("MUSTER_CA", "a"), ("MUSTER_SOCKET", "/s")];
        let mut env = files.to_vec();
        env.push(("MUSTER_MASTER", "h:1"));
        assert_eq!(check(&Connection::default(), &env), Ok(tls("h:1", "c")));
        let flags =
            Connection { master: Some("f:2".to_owned()), cert: Some("mine".into()), ..Connection::default() };
        assert_eq!(check(&flags, &env), Ok(tls("f:2", "mine")));
        assert!(check(&flags, &[("MUSTER_KEY", "k")]).unwrap_err().contains("--ca FILE (or MUSTER_CA)"));
        let flags = Connection { cert: Some("mine".into()), ..Connection::default() };
        assert!(check(&flags, &[]).unwrap_err().contains("--master"));
    }

    #[tokio::test]
    async fn addresses_need_a_port() {
        assert_eq!(resolve("127.0.0.1:1810").await.unwrap(), "127.0.0.1:1810".parse().unwrap());
        for wrong in ["node1", "127.0.0.1", ":1810", "node1:x", "node1:70000", ""] {
            assert!(matches!(resolve(wrong).await, Err(Error::Usage(_))), "{wrong}");
        }
    }

    #[tokio::test]
    async fn no_master_names_the_socket() {
        let folder = std::env::temp_dir().join(format!("gnt-test-{}", uuid::Uuid::new_v4()));
        let failure = connect_unix(&folder.join("none.sock")).await.unwrap_err();
        assert!(failure.to_string().contains("none.sock"), "{failure}");
        let flags = Connection {
            master: Some("127.0.0.1:9".to_owned()),
            cert: Some(folder.join("c")),
            key: Some(folder.join("k")),
            ca: Some(folder.join("a")),
        };
        let Err(failure) = Master::connect(flags).await else { panic!("no such files") };
        assert!(matches!(failure, Error::Usage(_)));
        assert!(failure.to_string().contains(&folder.join("a").display().to_string()), "{failure}");
    }
}
