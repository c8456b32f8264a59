//! `gnt-cluster command` and `copyfile`: for admins only, and limited to the allow lists in the cluster's parameters.
//! These lists are authoritative: nodes never receive a command line that is not listed.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use muster_core::{
    model::{Cluster, Node},
    node_access::{FilePath, NodeAccessError},
};
use muster_proto::v1::{self, command_service_server::CommandService, copy_file_part::Part};
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::{access::ClientRequest, query::nodes_named};
use crate::{
    leader::cluster_handle::ClusterHandle,
    nodes::{NodeClient, SentFile},
};

/// How long a command may run where nothing is said.
const COMMAND_LIMIT_DEFAULT: Duration = Duration::from_secs(60);
/// How long a command may run at most.
const COMMAND_LIMIT_MAX: Duration = Duration::from_secs(3600);
/// Commands and copies that are under way at once: a copy holds its file in memory.
const AT_ONCE_MAX: usize = 16;
/// Places for them, and for hook scripts that are run again.
pub(super) static PLACES: Semaphore = Semaphore::const_new(AT_ONCE_MAX);
/// The largest file.
const COPY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A client that sends a file says something at least this often.
const PART_LIMIT: Duration = Duration::from_secs(30);
/// A client that sends a file has sent all of it by then: it holds a place of those that there are.
const RECEIVE_LIMIT: Duration = Duration::from_secs(120);
/// What is told of a node whose answer is not waited for any more.
const STOPPING: &str = "the master is stopping, and did not wait for the response";

pub(crate) struct Commands(pub(crate) ClusterHandle);

type Results = ReceiverStream<Result<v1::NodeCommandResult, Status>>;

fn place() -> Result<SemaphorePermit<'static>, Status> {
    PLACES.try_acquire().map_err(|_| {
        Status::resource_exhausted(format!(
            "{AT_ONCE_MAX} commands and file copies are already in progress; try again later"
        ))
    })
}

impl Commands {}

/// The nodes that are meant: those named, or all that are not offline.
fn wanted(cluster: &Cluster, names: &[String]) -> Result<Vec<Node>, Status> {
    let nodes = nodes_named(cluster, names)?.into_iter().filter(|node| !names.is_empty() || !node.offline);
    let mut seen = BTreeSet::new();
    Ok(nodes.filter(|node| seen.insert(node.name.clone())).cloned().collect())
}

fn command_limit(timeout_ms: Option<u64>) -> Result<Duration, Status> {
    let limit = timeout_ms.map_or(COMMAND_LIMIT_DEFAULT, Duration::from_millis);
    if limit.is_zero() || limit > COMMAND_LIMIT_MAX {
        return Err(Status::invalid_argument("a command's timeout must be between 1 ms and 1 hour"));
    }
    Ok(limit)
}

/// A command line for people.
fn line(argv: &[String]) -> String {
    argv.join(" ")
}

impl CommandService for Commands {
    type RunCommandStream = Results;

    async fn run_command(
        &self,
        request: Request<v1::RunCommandRequest>,
    ) -> Result<Response<Results>, Status> {
        let call = ClientRequest::of(&request)?;
        let user = call.user();
        let v1::RunCommandRequest { nodes, argv, timeout_ms } = request.into_inner();
        // Not the arguments, which may be secrets.
        call.audit(|it| {
            (it.target, it.detail) = (nodes.join(","), argv.first().cloned().unwrap_or_default())
        });
        let cluster = self.0.cluster()?;
        self.0.confirm().await?;
        let limit = command_limit(timeout_ms)?;
        if argv.is_empty() {
            return Err(Status::invalid_argument("no program was given"));
        }
        if !cluster.allowed.command(&argv) {
            tracing::warn!(user, ?argv, "refused a command that is not on the allow list");
            return Err(Status::failed_precondition(format!(
                "the command \"{}\" is not allowed on nodes; to allow it, an admin can run: gnt-cluster modify \
                 --allow-command 'PROGRAM ARGUMENT...'",
                line(&argv)
            )));
        }
        let nodes = wanted(&cluster, &nodes)?;
        let permit = place()?;
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        tracing::info!(user, ?argv, ?names, "running a command on nodes");
        // With room for all: a client that does not read holds no place for longer than its command takes.
        let (results, stream) = mpsc::channel(nodes.len().max(1));
        let handle = self.0.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let asked = nodes.iter().map(|node| {
                let asked = run_on(&handle, node, &argv, limit, &user);
                unless_stopped(&handle.stop, node, asked)
            });
            let mut asked: FuturesUnordered<_> = asked.collect();
            let telling = async {
                while let Some(result) = asked.next().await {
                    // Who asked may be gone.
                    drop(results.try_send(Ok(result)));
                }
            };
            tokio::select! {
                () = telling => {}
                // Drops the calls to the nodes, which end their commands then.
                () = results.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn copy_file(
        &self,
        request: Request<Streaming<v1::CopyFilePart>>,
    ) -> Result<Response<v1::CopyFileResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let user = call.user();
        let mut parts = request.into_inner();
        let no_start = || Status::invalid_argument("the first message must describe the file");
        let Some(Part::Start(start)) = next_part(&mut parts).await? else { return Err(no_start()) };
        let file = start.file.ok_or_else(no_start)?;
        call.audit(|it| it.target.clone_from(&file.path));
        let cluster = self.0.cluster()?;
        self.0.confirm().await?;
        let path = file.path.parse::<FilePath>();
        let path = path.map_err(|error: NodeAccessError| Status::invalid_argument(error.to_string()))?;
        if !cluster.allowed.file(&path) {
            tracing::warn!(user, %path, "refused to copy a file that is not on the allow list");
            return Err(Status::failed_precondition(format!(
                "the file {path} may not be copied to nodes; to allow it, an admin can run: gnt-cluster modify --allow-file"
            )));
        }
        let nodes = wanted(&cluster, &start.nodes)?;
        let _permit = place()?;
        let content = timeout(RECEIVE_LIMIT, receive(&mut parts, file.size)).await;
        let content = content.map_err(|_| Status::deadline_exceeded("timed out waiting for the file"))??;
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        tracing::info!(user, %path, size = file.size, ?names, "copying a file to nodes");
        let sent = Arc::new(SentFile { start: file, content, user });
        let copied = join_all(nodes.iter().map(|node| copy_to(&self.0, node, &sent))).await;
        Ok(Response::new(v1::CopyFileResponse { nodes: copied }))
    }
}

async fn run_on(
    handle: &ClusterHandle,
    node: &Node,
    argv: &[String],
    limit: Duration,
    user: &str,
) -> v1::NodeCommandResult {
    use v1::node_command_result::Result as End;
    let run = async |client: NodeClient| client.run_command(argv, limit, user).await;
    let result = handle.nodes.ask(node, run).await;
    if let Err(why) = &result {
        tracing::warn!(user, node = %node.name, why, "a node did not respond to a command");
    }
    let result = result.map_or_else(End::Failure, End::Done);
    v1::NodeCommandResult { node: node.name.to_string(), result: Some(result) }
}

/// A node's answer; when the daemon is told to stop, that it did not come: no node is missing in the list.
async fn unless_stopped(
    stop: &CancellationToken,
    node: &Node,
    asked: impl Future<Output = v1::NodeCommandResult>,
) -> v1::NodeCommandResult {
    tokio::select! {
        biased;
        result = asked => result,
        () = stop.cancelled() => {
            let failure = v1::node_command_result::Result::Failure(STOPPING.to_owned());
            v1::NodeCommandResult { node: node.name.to_string(), result: Some(failure) }
        }
    }
}

async fn copy_to(handle: &ClusterHandle, node: &Node, file: &Arc<SentFile>) -> v1::CopyFileResult {
    let copied = handle.nodes.ask(node, async |client: NodeClient| client.put_file(file).await).await;
    if let Err(why) = &copied {
        tracing::warn!(user = file.user, node = %node.name, why, "could not copy the file to a node");
    }
    v1::CopyFileResult { node: node.name.to_string(), failure: copied.err() }
}

/// The next part of a file.
async fn next_part(parts: &mut Streaming<v1::CopyFilePart>) -> Result<Option<Part>, Status> {
    let next = timeout(PART_LIMIT, parts.message()).await;
    let next =
        next.map_err(|_| Status::invalid_argument("timed out waiting for the next part of the file"))??;
    match next {
        None => Ok(None),
        Some(v1::CopyFilePart { part: Some(part) }) => Ok(Some(part)),
        Some(v1::CopyFilePart { part: None }) => Err(Status::invalid_argument("a part of the file is empty")),
    }
}

/// All of a file, as much as was announced.
async fn receive(parts: &mut Streaming<v1::CopyFilePart>, size: u64) -> Result<Vec<u8>, Status> {
    let size = usize::try_from(size).ok().filter(|size| *size <= COPY_BYTES_MAX);
    let size = size.ok_or_else(|| Status::invalid_argument("the file is larger than 16 MiB"))?;
    let mut content = Vec::with_capacity(size);
    while let Some(part) = next_part(parts).await? {
        let Part::Data(data) = part else {
            return Err(Status::invalid_argument("the file's description was sent twice"));
        };
        if content.len() + data.len() > size {
            return Err(Status::invalid_argument("the file is larger than its declared size"));
        }
        content.extend(data);
    }
    if content.len() != size {
        return Err(Status::invalid_argument("the file is smaller than its declared size"));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn without_names_all_nodes_are_meant_that_are_not_offline() {
        let cluster = examples::offline("node3");
        let names = |wanted: &[&str]| {
            let wanted: Vec<String> = wanted.iter().map(|name| (*name).to_owned()).collect();
            let nodes = super::wanted(&cluster, &wanted);
            nodes.map(|nodes| nodes.iter().map(|node| node.name.to_string()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(names(&[]).unwrap(), "node1 node2");
        assert_eq!(names(&["node3", "node2", "node3"]).unwrap(), "node3 node2");
        assert!(names(&["nodee2"]).unwrap_err().message().contains("node2"));
    }

    #[tokio::test]
    async fn a_master_that_stops_says_of_each_node_that_it_did_not_wait() {
        let cluster = examples::offline("node3");
        let node = cluster.nodes.values().next().unwrap();
        let stop = CancellationToken::new();
        let done = v1::NodeCommandResult { node: node.name.to_string(), result: None };
        assert_eq!(unless_stopped(&stop, node, async { done.clone() }).await, done);
        stop.cancel();
        let told = unless_stopped(&stop, node, std::future::pending()).await;
        let failure = v1::node_command_result::Result::Failure(STOPPING.to_owned());
        assert_eq!(told, v1::NodeCommandResult { result: Some(failure), ..done });
    }

    #[test]
    fn a_commands_limit_has_a_bound() {
        assert_eq!(command_limit(None).unwrap(), COMMAND_LIMIT_DEFAULT);
        assert_eq!(command_limit(Some(3_600_000)).unwrap(), COMMAND_LIMIT_MAX);
        for wrong in [0, 3_600_001, u64::MAX] {
            assert!(command_limit(Some(wrong)).is_err(), "{wrong}");
        }
    }
}
