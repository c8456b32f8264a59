//! A running `gnt-instance console --vnc`, and two viewers for it: vncsnapshot, and one that stays connected.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::harness::cluster::{Cluster, Output, STATE_LIMIT, start, wait_for};

/// The command, after it has printed its port and password.
pub(super) struct Offer {
    child: Child,
    pub(super) port: u16,
    pub(super) password: String,
}

impl Offer {
    /// Starts the command on the host of a master candidate.
    pub(super) fn start(cluster: &Cluster, node: u32, instance: &str) -> Self {
        let mut command = cluster.gnt_command(&["instance", "console", "--vnc", "--json", instance]);
        command.env("MUSTER_SOCKET", cluster.node_dir(node).join("run/master.sock"));
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut offer = Offer { child, port: 0, password: String::new() };
        let stdout = offer.child.stdout.as_mut().unwrap();
        let Some(Ok(printed)) = serde_json::Deserializer::from_reader(stdout).into_iter::<Value>().next()
        else {
            panic!("no password is printed: {:?}", offer.end());
        };
        assert_eq!(printed["host"], "127.0.0.1");
        offer.port = printed["port"].as_u64().unwrap().try_into().unwrap();
        offer.password = printed["password"].as_str().unwrap().to_owned();
        offer
    }

    /// Waits for the command's end, and returns its exit code and its stderr.
    pub(super) fn end(&mut self) -> (Option<i32>, String) {
        wait_for("the command ends", || self.child.try_wait().unwrap().is_some());
        let mut stderr = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        (self.child.wait().unwrap().code(), stderr)
    }

    /// Runs vncsnapshot, which reads the password from stdin if it has no terminal.
    pub(super) fn snapshot(&self, password: &str, file: &Path) -> Output {
        let mut command = Command::new("setsid");
        command.args("-w vncsnapshot -allowblank -nojpeg -encodings raw".split(' '));
        command.arg(format!("127.0.0.1::{}", self.port)).arg(file);
        start(command, &format!("{password}\n")).finish()
    }

    /// Logs in with RFB 3.8.
    pub(super) fn connect(&self) -> Viewer {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(STATE_LIMIT)).unwrap();
        let mut viewer = Viewer(stream);
        assert_eq!(&viewer.exchange(b""), b"RFB 003.008\n");
        assert_eq!(viewer.exchange(b"RFB 003.008\n"), [1, 2]);
        let challenge = viewer.exchange(&[2]);
        assert_eq!(viewer.exchange(&response(&self.password, challenge)), [0; 4]);
        // A shared session. ServerInit has the size, the pixel format and the length of a name.
        let init: [u8; 24] = viewer.exchange(&[1]);
        assert_eq!(init[4], 32, "bits per pixel");
        viewer.skip(u32::from_be_bytes(*init.last_chunk().unwrap()).into());
        viewer
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

/// Answers a challenge with OpenSSL. Its default provider has only triple DES, which is DES if the three keys are equal.
fn response(password: &str, challenge: [u8; 16]) -> Vec<u8> {
    let key: String = password.bytes().map(|byte| format!("{:02x}", byte.reverse_bits())).collect();
    let mut command = Command::new("openssl");
    command.args(["enc", "-des-ede3", "-nopad", "-K", &key.repeat(3)]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(&challenge).unwrap();
    child.wait_with_output().unwrap().stdout
}

/// An RFB session with raw encoding.
pub(super) struct Viewer(TcpStream);

impl Viewer {
    fn exchange<const N: usize>(&mut self, sent: &[u8]) -> [u8; N] {
        self.0.write_all(sent).unwrap();
        let mut received = [0; N];
        self.0.read_exact(&mut received).unwrap();
        received
    }

    fn skip(&mut self, bytes: u64) {
        assert_eq!(std::io::copy(&mut (&self.0).take(bytes), &mut std::io::sink()).unwrap(), bytes);
    }

    /// Requests the top left 640 x 400 pixels, and returns the number of bytes that arrive for them.
    pub(super) fn frame(&mut self) -> u64 {
        let [kind, _, high, low] = self.exchange(&[3, 0, 0, 0, 0, 0, 0x02, 0x80, 0x01, 0x90]);
        assert_eq!(kind, 0, "FramebufferUpdate");
        let rectangle = |_| {
            let header: [u8; 12] = self.exchange(b"");
            assert_eq!(header[8..], [0; 4], "raw encoding");
            let number = |at: usize| u64::from(u16::from_be_bytes([header[at], header[at + 1]]));
            let bytes = number(4) * number(6) * 4;
            self.skip(bytes);
            bytes
        };
        (0..u16::from_be_bytes([high, low])).map(rectangle).sum()
    }
}
