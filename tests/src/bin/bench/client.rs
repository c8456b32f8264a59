//! A client of the master: submits operations and follows their jobs.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use muster_devcluster::Layout;
use muster_proto::{
    transport::connect_unix,
    v1::{
        self, InstanceAdd, InstanceModify, InstanceRemove, job_event::Event,
        job_service_client::JobServiceClient, operation::Operation,
        operation_service_client::OperationServiceClient, query_service_client::QueryServiceClient,
    },
};
use tonic::{
    Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};
use uuid::Uuid;

use crate::Failure;

/// What the instances' names begin with.
const PREFIX: &str = "muster-bench-";
/// The reason that its jobs are given, by which they are found again.
const REASON: &str = "muster-bench";
/// Jobs that are archived by one request, and submitted at once where only their number counts.
const AT_ONCE: usize = 1000;

#[derive(Clone)]
pub(crate) struct Client(Channel, Token);

/// The value of the metadata `authorization`, if any.
#[derive(Clone)]
struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

pub(crate) fn name(number: u32) -> String {
    format!("{PREFIX}{number}")
}

pub(crate) fn add(number: u32, node: &str) -> Operation {
    Operation::InstanceAdd(diskless(number, node))
}

/// Describes an instance without disks that is not started.
pub(crate) fn diskless(number: u32, node: &str) -> InstanceAdd {
    InstanceAdd {
        name: name(number),
        primary: node.to_owned(),
        disk_template: "diskless".to_owned(),
        memory_mib: 64,
        vcpus: 1,
        os: "none".to_owned(),
        no_start: true,
        ..InstanceAdd::default()
    }
}

/// Removes an instance at once: its guest has no OS that could shut down.
pub(crate) fn remove(number: u32) -> Operation {
    Operation::InstanceRemove(InstanceRemove { instance: name(number), shutdown_timeout_s: Some(0) })
}

pub(crate) fn modify(number: u32, round: u32) -> Operation {
    Operation::InstanceModify(InstanceModify {
        instance: name(number),
        memory_mib: Some(65 + u64::from(round % 100)),
        ..InstanceModify::default()
    })
}

impl Client {
    pub(crate) async fn connect(layout: &Layout) -> Result<Self, Failure> {
        Self::connect_to(layout, 1).await
    }

    /// Connects to the master daemon of one candidate.
    pub(crate) async fn connect_to(layout: &Layout, node: u32) -> Result<Self, Failure> {
        Ok(Client(connect_unix(&layout.master_socket(node)).await?, Token(None)))
    }

    pub(crate) fn with_token(&self, secret: &str) -> Result<Self, Failure> {
        Ok(Client(self.0.clone(), Token(Some(format!("Bearer {secret}").parse()?))))
    }

    fn line(&self) -> InterceptedService<Channel, Token> {
        InterceptedService::new(self.0.clone(), self.1.clone())
    }

    pub(crate) async fn submit(&self, operation: Operation, dry_run: bool) -> Result<u64, Failure> {
        let request = v1::SubmitRequest {
            operation: Some(v1::Operation { operation: Some(operation) }),
            reason: REASON.to_owned(),
            dry_run,
            ..v1::SubmitRequest::default()
        };
        Ok(OperationServiceClient::new(self.line()).submit(request).await?.into_inner().job_id)
    }

    /// Runs an operation; the time from its submission to the arrival of the job's end.
    pub(crate) async fn job(&self, operation: Operation) -> Result<Duration, Failure> {
        let began = Instant::now();
        let id = self.submit(operation, false).await?;
        self.follow(id).await?;
        Ok(began.elapsed())
    }

    /// The same, and nothing is changed.
    pub(crate) async fn dry_run(&self, operation: Operation) -> Result<Duration, Failure> {
        let began = Instant::now();
        let id = self.submit(operation, true).await?;
        self.follow(id).await?;
        Ok(began.elapsed())
    }

    /// How long the scripts before an operation took, as the master says it: in whole milliseconds.
    pub(crate) async fn pre_phase(&self, operation: Operation) -> Result<Duration, Failure> {
        let id = self.submit(operation, true).await?;
        let timings = self.follow(id).await?.timings.unwrap_or_default();
        Ok(Duration::from_millis(timings.pre_ms.ok_or("the job has no pre phase")?))
    }

    /// The same for the scripts after it.
    pub(crate) async fn post_phase(&self, operation: Operation) -> Result<Duration, Failure> {
        let id = self.submit(operation, false).await?;
        let timings = self.follow(id).await?.timings.unwrap_or_default();
        Ok(Duration::from_millis(timings.post_ms.ok_or("the job has no post phase")?))
    }

    /// Runs operations of which only the end counts.
    pub(crate) async fn jobs(&self, operations: impl Iterator<Item = Operation>) -> Result<(), Failure> {
        let mut operations = operations.peekable();
        while operations.peek().is_some() {
            let some = operations.by_ref().take(AT_ONCE);
            let submitted =
                futures::future::join_all(some.map(|operation| self.submit(operation, false))).await;
            for id in submitted {
                self.follow(id?).await?;
            }
        }
        Ok(())
    }

    /// Follows a job to its end, which must be a success.
    pub(crate) async fn follow(&self, id: u64) -> Result<v1::Job, Failure> {
        let follow = v1::FollowJobRequest { id, parent_job: 0 };
        let mut events = JobServiceClient::new(self.line()).follow_job(follow).await?.into_inner();
        while let Some(event) = events.message().await? {
            if let Some(Event::Done(done)) = event.event {
                // Read to its end: a stream that is dropped is reset, and many resets end the connection.
                while events.message().await?.is_some() {}
                if done.status() == v1::JobStatus::Success {
                    return Ok(done);
                }
                return Err(format!("job {id} ended as {:?}: {:?}", done.status(), done.error).into());
            }
        }
        Err(format!("the master stopped telling of job {id}").into())
    }

    pub(crate) async fn node_count(&self) -> Result<usize, Failure> {
        let request = v1::ListNodesRequest::default();
        let mut queries = QueryServiceClient::new(self.line()).max_decoding_message_size(usize::MAX);
        Ok(queries.list_nodes(request).await?.into_inner().nodes.len())
    }

    /// Returns the number of the node that is the master.
    pub(crate) async fn master(&self) -> Result<u32, Failure> {
        let request = v1::GetClusterRequest::default();
        let cluster = QueryServiceClient::new(self.line()).get_cluster(request).await?.into_inner();
        Ok(cluster.master.trim_start_matches("node").parse()?)
    }

    /// Returns when the jobs that added the nodes ended, in order.
    pub(crate) async fn nodes_added_ms(&self) -> Result<Vec<u64>, Failure> {
        let mut jobs = JobServiceClient::new(self.line()).max_decoding_message_size(usize::MAX);
        let listed = jobs.list_jobs(v1::ListJobsRequest::default()).await?.into_inner().jobs;
        let added = listed.iter().filter(|job| job.op_id == "OP_ADD_NODE").filter_map(|job| job.ended_ms);
        Ok(added.collect())
    }

    /// Where a node's daemon listens.
    pub(crate) async fn address(&self, node: &str) -> Result<SocketAddr, Failure> {
        let request = v1::ListNodesRequest::default();
        let nodes = QueryServiceClient::new(self.line()).list_nodes(request).await?.into_inner().nodes;
        let node =
            nodes.iter().find(|known| known.name == node).ok_or_else(|| format!("there is no {node}"))?;
        Ok(SocketAddr::new(node.primary_ip.parse()?, u16::try_from(node.port)?))
    }

    pub(crate) async fn cluster(&self) -> Result<Uuid, Failure> {
        let request = v1::GetClusterRequest::default();
        let cluster = QueryServiceClient::new(self.line()).get_cluster(request).await?.into_inner();
        Ok(cluster.uuid.parse()?)
    }

    pub(crate) async fn instance(&self, number: u32) -> Result<v1::InstanceInfo, Failure> {
        let request = v1::ListInstancesRequest { names: vec![name(number)], live: false, ask_agents: false };
        let mut known = QueryServiceClient::new(self.line()).list_instances(request).await?.into_inner();
        Ok(known.instances.pop().ok_or_else(|| format!("there is no instance {}", name(number)))?)
    }

    /// The numbers of its instances.
    pub(crate) async fn instances(&self) -> Result<Vec<u32>, Failure> {
        let request = v1::ListInstancesRequest { names: Vec::new(), live: false, ask_agents: false };
        let known = QueryServiceClient::new(self.line())
            .max_decoding_message_size(usize::MAX)
            .list_instances(request)
            .await?
            .into_inner();
        let numbers =
            known.instances.iter().filter_map(|instance| instance.name.strip_prefix(PREFIX)?.parse().ok());
        Ok(numbers.collect())
    }

    /// Removes the instances and archives the jobs of this run, and of one that was killed.
    pub(crate) async fn clean_up(&self) -> Result<(), Failure> {
        let mut jobs = JobServiceClient::new(self.line());
        let active = jobs
            .list_jobs(v1::ListJobsRequest { active: true, ..Default::default() })
            .await?
            .into_inner()
            .jobs;
        for left in active.iter().filter(|job| job.reason == REASON) {
            // However it ends.
            self.follow(left.id).await.ok();
        }
        self.jobs(self.instances().await?.into_iter().map(remove)).await?;
        self.archive().await
    }

    /// Archives its jobs that are over.
    pub(crate) async fn archive(&self) -> Result<(), Failure> {
        let mut jobs = JobServiceClient::new(self.line()).max_decoding_message_size(usize::MAX);
        let listed = jobs.list_jobs(v1::ListJobsRequest::default()).await?.into_inner().jobs;
        let own: Vec<u64> = listed.iter().filter(|job| job.reason == REASON).map(|job| job.id).collect();
        for ids in own.chunks(AT_ONCE) {
            jobs.archive_jobs(v1::ArchiveJobsRequest { ids: ids.to_vec(), older_than_ms: None }).await?;
        }
        Ok(())
    }
}
