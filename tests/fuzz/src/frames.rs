//! HTTP/2 frames at a real master's port: all that a reader sends after the preface. Node daemons have the same server.

use muster_proto::transport::{MASTER_DNS_NAME, METHODS};
use tokio::{
    io::{AsyncWriteExt, copy, sink},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::{master::MASTER, requests::framed, run};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// Types of frames and their flags, from RFC 9113.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

pub(crate) fn read(data: &[u8]) {
    let master = &*MASTER;
    run(async {
        let stream = TcpStream::connect(master.address).await.expect("the master listens");
        stream.set_nodelay(true).expect("it is a TCP socket");
        let name = MASTER_DNS_NAME.try_into().expect("it is a host name");
        let stream = TlsConnector::from(master.reader.tls.config()).connect(name, stream).await;
        let mut stream = stream.expect("the master shakes hands");
        // The master may hang up at any point.
        stream.write_all(&[PREFACE, data].concat()).await.ok();
        // Meanwhile the calls reach their handlers.
        for _ in 0..2 {
            master.reader.is_still_served().await;
        }
        // It must not keep a connection whose client has left.
        stream.shutdown().await.ok();
        copy(&mut stream, &mut sink()).await.ok();
    });
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("seeds are short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The headers of a call, as literals that go into HPACK's table.
fn headers(method: &str, more: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).expect("seeds are short")], text.as_bytes()].concat();
    let usual = [
        (":method", "POST"),
        (":scheme", "https"),
        (":authority", MASTER_DNS_NAME),
        (":path", method),
        ("content-type", "application/grpc"),
    ];
    usual
        .iter()
        .chain(more)
        .flat_map(|(name, value)| [vec![0x40], text(name), text(value)].concat())
        .collect()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let message = framed(b"\n\x04web1");
    let call = |method, more| {
        [frame(HEADERS, END_HEADERS, 1, &headers(method, more)), frame(DATA, END_STREAM, 1, &message)]
            .concat()
    };
    let list = "/muster.v1.QueryService/ListInstances";
    let head = headers(list, &[]);
    let in_pieces = [
        // No room for answers at first.
        frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]),
        frame(HEADERS, 0, 1, &head[..9]),
        frame(CONTINUATION, END_HEADERS, 1, &head[9..]),
        frame(DATA, 0, 1, &message[..3]),
        frame(PING, 0, 0, &[0; 8]),
        frame(DATA, END_STREAM, 1, &message[3..]),
        frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 9]),
        frame(HEADERS, END_HEADERS, 3, &head),
        frame(PRIORITY, 0, 3, &[0, 0, 0, 1, 16]),
        frame(RST_STREAM, 0, 3, &[0, 0, 0, 8]),
        frame(GOAWAY, 0, 0, &[0; 8]),
    ];
    let others = [
        in_pieces.concat(),
        call(list, &[("grpc-timeout", "100m"), ("grpc-encoding", "identity"), ("te", "trailers")]),
        call(list, &[(muster_proto::transport::FORWARDED, "admin node1 root")]),
    ];
    let calls = METHODS.iter().map(|(method, _)| call(method, &[]));
    calls.chain(others).map(|frames| [frame(SETTINGS, 0, 0, &[]), frames].concat()).collect()
}
