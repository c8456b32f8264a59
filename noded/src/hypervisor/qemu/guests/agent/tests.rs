//! Tests of the client against scripted agents, and of the parsers.

use tempfile::TempDir;
use tokio::net::UnixListener;

use super::*;

/// The limit of an exchange that is expected to finish.
const LONG: Duration = Duration::from_secs(60);
/// The limit of an exchange that is expected to time out.
const SHORT: Duration = Duration::from_millis(100);
const ONE_INTERFACE: &[u8] = b"{\"return\": [{\"name\": \"eth0\"}]}\n";

/// The agent's end of a connection.
struct Port(BufReader<UnixStream>);

impl Port {
    async fn command(&mut self) -> Value {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await.unwrap();
        serde_json::from_slice(line.strip_prefix(&[DELIMITER]).unwrap_or(&line)).unwrap()
    }

    /// Returns whether the client is still there.
    async fn write(&mut self, bytes: &[u8]) -> bool {
        self.0.write_all(bytes).await.is_ok()
    }

    /// Answers the synchronization request, and returns the next command.
    async fn sync(&mut self) -> Value {
        let request = self.command().await;
        assert_eq!(request["execute"], "guest-sync-delimited");
        self.write(&[DELIMITER]).await;
        self.write(format!("{{\"return\": {}}}\n", request["arguments"]["id"]).as_bytes()).await;
        self.command().await
    }
}

struct Bench {
    client: AgentClient,
    listener: UnixListener,
    _folder: TempDir,
}

impl Bench {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("agent");
        Bench {
            listener: UnixListener::bind(&socket).unwrap(),
            client: AgentClient::new(socket),
            _folder: folder,
        }
    }

    async fn accept(&self) -> Port {
        Port(BufReader::new(self.listener.accept().await.unwrap().0))
    }

    /// Asks a scripted agent, which then closes the connection, for its interfaces.
    async fn interfaces(
        &self,
        script: impl AsyncFnOnce(&mut Port),
    ) -> Result<Vec<GuestInterface>, AgentError> {
        tokio::join!(self.client.interfaces(LONG), async { script(&mut self.accept().await).await }).0
    }
}

#[tokio::test]
async fn stale_bytes_are_skipped() {
    let bench = Bench::new();
    let answer = bench.interfaces(async |port| {
        port.write(b"\xff{\"return\": 7}\n{\"return\": [{\"name\": \"stale\"}]}\n\x00\xfe\n{\"retu").await;
        assert_eq!(port.sync().await["execute"], "guest-network-get-interfaces");
        port.write(ONE_INTERFACE).await;
    });
    assert_eq!(answer.await.unwrap()[0].name, "eth0");
}

#[tokio::test]
async fn a_silent_agent_times_out_and_frees_the_socket() {
    let bench = Bench::new();
    assert!(matches!(bench.client.interfaces(SHORT).await, Err(AgentError::Timeout)));
    assert!(matches!(bench.client.shut_down(SHORT).await, Err(AgentError::Timeout)));
}

#[tokio::test]
async fn a_second_user_waits_for_a_limited_time() {
    let bench = Bench::new();
    let first = bench.interfaces(async |port| {
        port.sync().await;
        assert!(matches!(bench.client.interfaces(SHORT).await, Err(AgentError::Busy)));
        port.write(ONE_INTERFACE).await;
    });
    assert_eq!(first.await.unwrap().len(), 1);
}

#[tokio::test]
async fn floods_end_at_the_byte_limit() {
    for flood in [b"x".repeat(4096), b"\xff{\"return\": 7}\n".repeat(256)] {
        for is_synchronized in [false, true] {
            let bench = Bench::new();
            let answer = bench.interfaces(async |port| {
                if is_synchronized {
                    port.sync().await;
                }
                while port.write(&flood).await {}
            });
            let error = answer.await.unwrap_err();
            match is_synchronized && flood.ends_with(b"\n") {
                true => assert!(matches!(error, AgentError::Invalid), "{error}"),
                false => assert_eq!(error.to_string(), "the agent sent more than 512 KiB"),
            }
        }
    }
}

#[tokio::test]
async fn a_lost_connection_is_an_error() {
    let bench = Bench::new();
    let answer = bench.interfaces(async |port| {
        port.sync().await;
        port.write(b"{\"return\": []}").await;
    });
    assert!(matches!(answer.await, Err(AgentError::Closed)));
    drop(bench.listener);
    assert!(matches!(bench.client.interfaces(LONG).await, Err(AgentError::Socket(_))));
}

#[tokio::test]
async fn a_shutdown_succeeds_unless_it_is_refused() {
    for (reply, is_accepted) in [("", true), ("{\"return\": {}}\n", true), ("{\"error\": {}}\n", false)] {
        let bench = Bench::new();
        let agent = async {
            let mut port = bench.accept().await;
            assert_eq!(port.sync().await["execute"], "guest-shutdown");
            port.write(reply.as_bytes()).await;
        };
        assert_eq!(tokio::join!(bench.client.shut_down(LONG), agent).0.is_ok(), is_accepted, "{reply}");
    }
}

fn parsed(interfaces: &Value) -> Vec<GuestInterface> {
    parse_agent_interfaces(json!({ "return": interfaces }).to_string().as_bytes()).unwrap()
}

fn address(address: &str, prefix: i64) -> Value {
    json!({ "ip-address": address, "ip-address-type": "ipv4", "prefix": prefix })
}

#[test]
fn loopback_interfaces_and_invalid_values_are_dropped() {
    let addresses = [
        address("192.0.2.5", 24),
        address("fe80::1%12", 64),
        address("192.0.2.6", 33),
        address("::2", -1),
        address("\u{1b}[2J", 8),
    ];
    let interfaces = parsed(&json!([
        { "name": "lo", "hardware-address": "00:00:00:00:00:00" },
        { "name": "Loopback Pseudo-Interface 1", "ip-addresses": [address("::1", 128)] },
        { "name": "eth0", "hardware-address": "AA:00:00:00:00:01", "ip-addresses": addresses, "statistics": {} },
        { "name": "Réseau 2\u{1b}[0m\n\u{9b}\u{202e}", "hardware-address": "$(reboot)" },
    ]));
    let [eth0, other] = &interfaces[..] else { panic!("{interfaces:?}") };
    assert_eq!(eth0.mac.unwrap().to_string(), "aa:00:00:00:00:01");
    assert_eq!(
        eth0.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["192.0.2.5/24", "fe80::1/64"]
    );
    assert_eq!((other.name.as_str(), other.mac), ("Réseau 2?[0m???", None));
}

#[test]
fn lists_and_names_are_cut() {
    let interface = json!({ "name": "é".repeat(500), "ip-addresses": vec![address("192.0.2.5", 24); 50] });
    let interfaces = parsed(&json!(vec![interface; 100]));
    assert_eq!((interfaces.len(), interfaces[31].addresses.len()), (32, 16));
    assert_eq!(interfaces[0].name, "é".repeat(64));
}

#[test]
fn errors_never_quote_the_guest() {
    let error = |line: &[u8]| muster_host::error_chain(&parse_agent_interfaces(line).unwrap_err());
    for line in [&b""[..], b"\xff", b"{}", b"{\"return\": \"EVIL\"}", b"{\"return\": [{\"name\": 1}]}"] {
        assert_eq!(error(line), "the agent's answer is not valid");
    }
    let refusal = error(b"{\"error\": {\"class\": \"EVIL\", \"desc\": \"EVIL\"}}");
    assert!(refusal.contains("refused") && !refusal.contains("EVIL"), "{refusal}");
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let nested = "[".repeat(200_000) + &"]".repeat(200_000);
    assert!(parse_agent_interfaces(format!("{{\"return\": {nested}}}").as_bytes()).is_err());
    let ignored = format!("{{\"return\": [{{\"name\": \"eth0\", \"statistics\": {nested}}}]}}");
    assert_eq!(parse_agent_interfaces(ignored.as_bytes()).unwrap().len(), 1);
}
