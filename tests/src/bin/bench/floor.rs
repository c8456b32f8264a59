//! Servers that only answer empty gRPC calls, and their client.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use muster_devcluster::Layout;
use muster_proto::v1::{
    SubmitRequest, SubmitResponse,
    operation_service_client::OperationServiceClient,
    operation_service_server::{OperationService, OperationServiceServer},
};
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint, Server},
};

use crate::Failure;

struct Serving;

impl OperationService for Serving {
    async fn submit(&self, _request: Request<SubmitRequest>) -> Result<Response<SubmitResponse>, Status> {
        Ok(Response::new(SubmitResponse { job_id: 1 }))
    }

    async fn preview(
        &self,
        _request: Request<SubmitRequest>,
    ) -> Result<Response<muster_proto::v1::PreviewResponse>, Status> {
        Err(Status::unimplemented("the benchmark only submits"))
    }
}

/// Serves on a free port, which is written to standard output, until it is killed.
pub(crate) async fn serve() -> Result<(), Failure> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?)?;
    let service = OperationServiceServer::new(Serving);
    let connections = tokio_stream::wrappers::TcpListenerStream::new(listener);
    Ok(Server::builder().add_service(service).serve_with_incoming(connections).await?)
}

/// Servers, each a process of its own, and connections to them.
pub(crate) struct Floor {
    servers: Vec<Child>,
    channels: Vec<Channel>,
}

impl Floor {
    pub(crate) async fn start(layout: &Layout, count: u32) -> Result<Self, Failure> {
        let mut floor = Floor { servers: Vec::new(), channels: Vec::new() };
        for _ in 0..count {
            let mut server = Command::new(std::env::current_exe()?)
                .args(["--floor", "--dir"])
                .arg(layout.dir())
                .stdout(Stdio::piped())
                .spawn()?;
            let mut address = String::new();
            BufReader::new(server.stdout.as_mut().expect("it is piped")).read_line(&mut address)?;
            floor.servers.push(server);
            floor
                .channels
                .push(Endpoint::from_shared(format!("http://{}", address.trim()))?.connect().await?);
        }
        Ok(floor)
    }

    /// Calls all of them at once; until the last one has answered.
    pub(crate) async fn call_all(&self) -> Result<Duration, Failure> {
        let began = Instant::now();
        let calls = self.channels.iter().map(|channel| async move {
            OperationServiceClient::new(channel.clone()).submit(SubmitRequest::default()).await
        });
        for answer in futures::future::join_all(calls).await {
            answer?;
        }
        Ok(began.elapsed())
    }
}

impl Drop for Floor {
    fn drop(&mut self) {
        for server in &mut self.servers {
            server.kill().ok();
            server.wait().ok();
        }
    }
}
