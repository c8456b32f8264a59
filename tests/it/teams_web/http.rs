//! A minimal HTTPS client, which can keep an event stream or a WebSocket open.

use std::{
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Instant,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
};

use crate::{harness::cluster::STATE_LIMIT, web::Web};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                       Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

/// A user's credentials, as header lines.
#[derive(Default)]
pub(crate) struct Client(String);

pub(crate) struct Reply {
    pub(super) status: u16,
    /// Head and body, as far as they have been read.
    pub(super) text: String,
    stream: StreamOwned<ClientConnection, TcpStream>,
}

impl Client {
    /// Logs in to the console with the name as the password.
    #[track_caller]
    pub(crate) fn logged_in(web: &Web, name: &str) -> Self {
        let reply =
            Self::default().post(web, "/console/login", &format!("name={name}&password={name}")).is(303);
        Self::default().with("Cookie", reply.between("set-cookie: ", ";"))
    }

    pub(super) fn with(self, header: &str, value: &str) -> Self {
        Self(format!("{}{header}: {value}\r\n", self.0))
    }

    pub(super) fn with_token(self, token: &str) -> Self {
        self.with("Authorization", &format!("Bearer {token}"))
    }

    pub(crate) fn get(&self, web: &Web, path: &str) -> Reply {
        self.send(web, "GET", path, "")
    }

    pub(crate) fn post(&self, web: &Web, path: &str, body: &str) -> Reply {
        self.send(web, "POST", path, body)
    }

    /// Sends a request. Of a stream it reads only the head.
    pub(super) fn send(&self, web: &Web, method: &str, path: &str, body: &str) -> Reply {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(web.directory.join("cert.pem")).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(muster_proto::transport::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(tls, TcpStream::connect(&web.address).unwrap());
        stream.sock.set_read_timeout(Some(STATE_LIMIT)).unwrap();
        stream.sock.set_nodelay(true).unwrap();
        let upgrade = if path.ends_with("/socket") { UPGRADE } else { "" };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nSec-Fetch-Site: same-origin\r\n{}{upgrade}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            web.address,
            self.0,
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut reply = Reply { status: 0, text: String::new(), stream };
        reply.read_until("\r\n\r\n");
        reply.status = reply.between(" ", " ").parse().unwrap();
        if reply.status != 101 && !reply.text.contains("text/event-stream") {
            reply.read_to_end();
        }
        reply
    }
}

impl Reply {
    #[track_caller]
    fn read_more(&mut self, since: Instant) -> bool {
        assert!(since.elapsed() < STATE_LIMIT, "timed out after: {}", self.text);
        let mut buffer = [0; 1 << 14];
        let length = match self.stream.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => 0,
            read => read.expect(&self.text),
        };
        self.text += &String::from_utf8_lossy(&buffer[..length]);
        length > 0
    }

    #[track_caller]
    pub(super) fn read_until(&mut self, text: &str) {
        let since = Instant::now();
        while !self.text.contains(text) {
            assert!(self.read_more(since), "{text:?} is not in {}", self.text);
        }
    }

    #[track_caller]
    pub(super) fn read_to_end(&mut self) {
        let since = Instant::now();
        while self.read_more(since) {}
    }

    #[track_caller]
    pub(crate) fn between(&self, start: &str, end: &str) -> &str {
        self.text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).expect(&self.text).0
    }

    pub(super) fn asks_for_login(&self) -> bool {
        self.status == 401 || self.text.contains("location: /console/login")
    }

    #[track_caller]
    pub(crate) fn is(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.text);
        self
    }

    #[track_caller]
    pub(crate) fn has(self, text: &str) -> Self {
        assert!(self.text.contains(text), "{text:?} is not in {}", self.text);
        self
    }

    #[track_caller]
    pub(crate) fn lacks(self, text: &str) -> Self {
        assert!(!self.text.contains(text), "{text:?} is in {}", self.text);
        self
    }
}
