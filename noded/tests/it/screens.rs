//! The screens of real guests, through a minimal RFB client.

use futures::{channel::mpsc, future::join_all};
use muster_proto::v1::{ConsoleInput, ConsoleOutput, ConsoleStart, Guest, console_input::Input};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use crate::{
    program::{LIMIT, context, uuid, wait_for},
    qemu::{Bench, guest, start, stop, with_hv},
};

const VERSION: &[u8] = b"RFB 003.008\n";

struct Viewer {
    input: mpsc::Sender<ConsoleInput>,
    output: Streaming<ConsoleOutput>,
    unread: Vec<u8>,
}

impl Viewer {
    async fn open(bench: &Bench) -> Result<Self, Status> {
        let (mut input, receiver) = mpsc::channel(16);
        let start = ConsoleStart { context: context(), instance_uuid: uuid(1) };
        input.try_send(ConsoleInput { input: Some(Input::Start(start)) }).expect("the channel is empty");
        let output = bench.program.node().await.screen(receiver).await?.into_inner();
        Ok(Viewer { input, output, unread: Vec::new() })
    }

    fn send(&mut self, data: &[u8]) {
        let input = Some(Input::Data(data.to_vec()));
        self.input.try_send(ConsoleInput { input }).expect("the channel has room");
    }

    async fn next(&mut self) -> Option<ConsoleOutput> {
        timeout(LIMIT, self.output.message()).await.expect("QEMU answers").expect("the stream has no error")
    }

    async fn read(&mut self, length: usize) -> Vec<u8> {
        while self.unread.len() < length {
            let data = self.next().await.expect("the stream continues").data;
            self.unread.extend(data);
        }
        self.unread.drain(..length).collect()
    }

    /// Completes the handshake, asking for shared access.
    async fn handshake(&mut self) {
        assert_eq!(self.read(12).await, VERSION);
        self.send(VERSION);
        assert_eq!(self.read(2).await, [1, 1], "the only security type is None");
        self.send(&[1]);
        assert_eq!(self.read(4).await, [0; 4]);
        self.send(&[1]);
        let init = self.read(24).await;
        assert_eq!(self.read(init[23].into()).await, b"QEMU (web1)");
    }

    /// Requests the whole screen, and reads the first rectangle of raw pixels.
    async fn receives_pixels(&mut self) {
        self.send(&[3, 0, 0, 0, 0, 0, 0x10, 0, 0x10, 0]);
        let header = self.read(16).await;
        assert_eq!((header[0], &header[12..]), (0, &[0; 4][..]), "a raw update");
        let size = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
        assert!(!self.read(size(8) * size(10) * 4).await.is_empty());
    }
}

fn idle(parameters: &str) -> Guest {
    with_hv(Guest { disks: Vec::new(), ..guest("none") }, parameters)
}

async fn is_refused(bench: &Bench, reason: &str) {
    let refused = Viewer::open(bench).await.map(drop).expect_err("a refusal");
    assert!(refused.code() == Code::FailedPrecondition && refused.message().contains(reason), "{refused}");
}

#[tokio::test]
async fn several_viewers_share_a_screen_until_the_guest_stops() {
    let mut bench = Bench::start().await;
    bench.call(start(idle(""))).await.unwrap();
    bench.program.kill();
    bench.program.begin().await;
    let opened = join_all((0..8).map(|_| Viewer::open(&bench))).await;
    let mut viewers: Vec<_> = opened.into_iter().map(Result::unwrap).collect();
    for viewer in &mut viewers {
        viewer.handshake().await;
    }
    is_refused(&bench, "already has 8 viewers").await;
    let _independent = bench.console().await.unwrap();
    for viewer in &mut viewers {
        viewer.receives_pixels().await;
    }
    viewers.pop();
    let mut another = wait_for(async || Viewer::open(&bench).await.ok()).await;
    another.handshake().await;
    bench.call(stop(0)).await.unwrap();
    for viewer in &mut viewers {
        while viewer.next().await.is_some() {}
    }
    bench.nothing_is_left().await;
}

#[tokio::test]
async fn a_vnc_port_is_reported_and_its_password_does_not_apply_to_tunnels() {
    let mut bench = Bench::start().await;
    let password = bench.program.path("os_dir/password");
    std::fs::write(&password, "secret\n").unwrap();
    let guest = idle(&format!("vnc_bind_address=127.0.0.1 vnc_password_file={}", password.display()));
    let path_roots = vec![bench.program.path("os_dir").display().to_string()];
    bench.call(start(Guest { path_roots, ..guest })).await.unwrap();
    let server = bench.qmp("query-vnc", &serde_json::json!({}));
    assert_eq!(server["auth"], "vnc");
    bench.program.kill();
    bench.program.begin().await;
    let address = format!("127.0.0.1:{}", server["service"].as_str().unwrap());
    assert_eq!(bench.program.state().await.guests[0].vnc_address, address);
    Viewer::open(&bench).await.unwrap().handshake().await;
}

#[tokio::test]
async fn a_guest_without_a_screen_is_refused_with_the_reason() {
    let bench = Bench::start().await;
    is_refused(&bench, "is not running").await;
    bench.call(start(idle("vga=none"))).await.unwrap();
    is_refused(&bench, "started with vga=none").await;
    bench.call(stop(0)).await.unwrap();
    bench.call(start(Guest { hypervisor: "fake".to_owned(), ..idle("") })).await.unwrap();
    is_refused(&bench, "fake hypervisor has no screen").await;
}
