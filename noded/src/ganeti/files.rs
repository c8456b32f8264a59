//! Answers the master's questions about Ganeti's files.

use muster_host::ganeti::GanetiHost;
use muster_proto::v1::{self, read_ganeti_request::Part};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::Done;

/// A parsed configuration may take hundreds of megabytes. The master's time limit ends the wait.
static READERS: Semaphore = Semaphore::const_new(2);

fn json(host: &GanetiHost, part: Option<Part>) -> Done<String> {
    Ok(match part {
        None => serde_json::to_string(&host.master()?),
        Some(Part::Cluster(_)) => serde_json::to_string(&host.config()?.cluster()),
        Some(Part::Instance(name)) => {
            serde_json::to_string(&host.config()?.instance_named(&name.try_into()?)?)
        }
        Some(Part::Guest(name)) => serde_json::to_string(&host.guest(&name.try_into()?)?),
    }?)
}

pub(crate) async fn read(
    host: GanetiHost,
    request: v1::ReadGanetiRequest,
) -> Result<v1::ReadGanetiResponse, Status> {
    let permit = READERS.acquire().await;
    let task = spawn_blocking(move || (json(&host, request.part).map_err(|why| why.to_string()), permit));
    let (json, _permit) = task.await.map_err(|error| Status::internal(error.to_string()))?;
    Ok(v1::ReadGanetiResponse { json: json.map_err(Status::invalid_argument)? })
}
