//! Calls of any gRPC method over TLS, with a token in place of a certificate.

use std::time::Duration;

use muster_proto::transport::{ClientTls, connect_tls};
use prost::bytes::{Buf, BufMut};
use tokio::{runtime::Runtime, time::timeout};
use tonic::{
    Code, Request, Status, Streaming,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

use crate::harness::cluster::Cluster;

const PATIENCE: Duration = Duration::from_secs(60);

struct Verbatim;

impl Codec for Verbatim {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;
    fn encoder(&mut self) -> Self {
        Verbatim
    }
    fn decoder(&mut self) -> Self {
        Verbatim
    }
}

impl Encoder for Verbatim {
    type Item = Vec<u8>;
    type Error = Status;
    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Vec<u8>;
    type Error = Status;
    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining()).to_vec()))
    }
}

pub(super) struct Port {
    channel: Channel,
    runtime: Runtime,
}

impl Port {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let (runtime, tls) =
            (Runtime::new().unwrap(), ClientTls::without_certificate(&cluster.info().ca_pem).unwrap());
        let address = format!("{}:1810", cluster.address(1)).parse().unwrap();
        Port { channel: runtime.block_on(connect_tls(address, &tls)).unwrap(), runtime }
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(async { timeout(PATIENCE, work).await }).expect("an answer in time")
    }

    pub(super) fn open(
        &self,
        token: &str,
        path: &str,
        message: Vec<u8>,
    ) -> Result<Streaming<Vec<u8>>, Status> {
        let (mut client, mut request) =
            (tonic::client::Grpc::new(self.channel.clone()), Request::new(message));
        if !token.is_empty() {
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        }
        self.wait(client.ready()).unwrap();
        Ok(self.wait(client.server_streaming(request, path.parse().unwrap(), Verbatim))?.into_inner())
    }

    pub(super) fn next(&self, answers: &mut Streaming<Vec<u8>>) -> Result<Option<Vec<u8>>, Status> {
        self.wait(answers.message())
    }

    /// Returns the status, with its message or else the first answer as text.
    pub(super) fn call(&self, token: &str, path: &str, message: Vec<u8>) -> (Code, String) {
        match self.open(token, path, message).and_then(|mut answers| self.next(&mut answers)) {
            Ok(answer) => (Code::Ok, String::from_utf8_lossy(&answer.unwrap_or_default()).into_owned()),
            Err(status) => (status.code(), status.message().to_owned()),
        }
    }
}
