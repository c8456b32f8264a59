//! The handle shared by the master's subsystems: the committed configuration, the nodes, and the driver, which alone
//! changes the configuration.

use std::{sync::Arc, time::Duration};

use muster_core::{
    engine::{Input, Job},
    model::Cluster,
};
use muster_host::{tasks, wall_clock_ms};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::{
    driver::{Command, view::View},
    nodes::{NodeRegistry, stale_master},
    store::{Batch, RecordWriter, WriteError, encode, keys},
};

/// The channel to the driver. Clones share it.
#[derive(Clone)]
pub struct Commands(mpsc::Sender<Command>);

impl Commands {
    /// A way, and where the driver hears of what comes on it.
    pub fn new(limit: usize) -> (Self, mpsc::Receiver<Command>) {
        let (sender, receiver) = mpsc::channel(limit);
        (Commands(sender), receiver)
    }

    async fn send(&self, command: Command) -> Result<(), WriteError> {
        self.0.send(command).await.map_err(|_| WriteError)
    }
}

#[tonic::async_trait]
impl RecordWriter for Commands {
    async fn write(&self, batch: Batch) -> Result<(), WriteError> {
        let (reply, written) = oneshot::channel();
        // Who asked may be gone by then.
        self.send(Command::Write(batch, Box::new(move || reply.send(()).unwrap_or_default()))).await?;
        written.await.map_err(|_| WriteError)
    }
}

/// Shared access to the configuration, the nodes and the driver. Clones share everything.
#[derive(Clone)]
pub struct ClusterHandle {
    pub(crate) commands: Commands,
    /// Jobs and configuration as they are on disk.
    pub(crate) view: Arc<View>,
    pub(crate) nodes: NodeRegistry,
    /// Says why nothing can be committed, when that has been so for a while.
    pub(crate) no_majority: NoMajority,
    /// The daemon's end.
    pub(crate) stop: CancellationToken,
}

pub(crate) type NoMajority = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// How often a call that waits for the driver looks whether there is anything to wait for.
const LOOK_PERIOD: Duration = Duration::from_millis(500);

impl ClusterHandle {
    /// The configuration.
    ///
    /// # Errors
    /// When there is no cluster yet.
    pub(crate) fn cluster(&self) -> Result<Arc<Cluster>, Status> {
        self.view.cluster().ok_or_else(muster_proto::transport::no_cluster)
    }

    pub(crate) fn has_cluster(&self) -> bool {
        self.view.cluster().is_some()
    }

    /// Why this master takes no jobs at present, if it takes none.
    pub(crate) fn why_no_jobs(&self) -> Option<String> {
        let cluster = self.view.cluster()?;
        (self.no_majority)().or_else(|| stale_master::why_no_jobs(&self.nodes, &cluster)).or_else(|| {
            tasks::disabled_safeguard().map(|why| format!("{} takes no jobs, because {why}", cluster.master))
        })
    }

    /// # Errors
    /// When this master takes no jobs at present.
    pub(crate) fn check_takes_jobs(&self) -> Result<(), Status> {
        self.why_no_jobs().map_or(Ok(()), |why| Err(Status::failed_precondition(why)))
    }

    /// Hands a command to the driver.
    ///
    /// # Errors
    /// When this daemon is stopping, or no longer the master.
    pub(crate) async fn send(&self, command: Command) -> Result<(), Status> {
        self.commands.send(command).await.map_err(|_| stopping())
    }

    /// Hands the driver a command with a place for its reply, and waits for that.
    ///
    /// # Errors
    /// When this daemon is stopping, or no longer the master.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        command: impl FnOnce(Box<dyn FnOnce(T) + Send>) -> Command,
    ) -> Result<T, Status> {
        let (reply, answer) = oneshot::channel();
        let answer = async {
            // Who asked may be gone by then.
            self.send(command(Box::new(move |result| drop(reply.send(result))))).await?;
            answer.await.map_err(|_| stopping())
        };
        tokio::select! {
            answer = answer => answer,
            why = self.majority_lost() => {
                Err(Status::failed_precondition(format!("{why}; your request may still be carried out when they are back")))
            }
        }
    }

    async fn majority_lost(&self) -> String {
        loop {
            if let Some(why) = (self.no_majority)() {
                return why;
            }
            sleep(LOOK_PERIOD).await;
        }
    }

    /// Makes sure that this is still the master, by a commit: for what changes nodes and leaves no record.
    ///
    /// # Errors
    /// When it is none, or can't know.
    pub(crate) async fn confirm(&self) -> Result<(), Status> {
        self.check_takes_jobs()?;
        let puts = vec![(keys::ALIVE.to_owned(), encode(&wall_clock_ms()))];
        let batch = Batch { puts, ..Batch::default() };
        self.ask(|reply| Command::Write(batch, Box::new(move || reply(())))).await
    }

    /// The whole record of a job that is finished, archived or not.
    ///
    /// # Errors
    /// When it can't be read, and as for all commands.
    pub(crate) async fn finished_job(&self, id: u64) -> Result<Option<Arc<Job>>, Status> {
        let job = self.ask(|reply| Command::StoredJob(id, reply)).await?;
        Ok(job.map_err(Status::data_loss)?.map(Arc::from))
    }

    /// Returns when the store's file has all that was committed before, for who reads it by himself.
    ///
    /// # Errors
    /// As for all commands.
    pub(crate) async fn store_is_written(&self) -> Result<(), Status> {
        // So it is before any record is read.
        self.finished_job(0).await.map(drop)
    }

    /// Tells the driver of an answer; one that comes after the driver's end is for nobody.
    pub(crate) async fn answer(&self, input: Input) {
        if self.commands.send(Command::Input(input)).await.is_err() {
            tracing::debug!("a response arrived after the driver stopped");
        }
    }
}

fn stopping() -> Status {
    Status::unavailable("this daemon is stopping or is no longer the master")
}

#[cfg(test)]
impl ClusterHandle {
    /// That of a master on `node1` of the example cluster. No node is there, and no driver.
    pub(crate) fn example() -> Self {
        let view = Arc::new(View::default());
        view.publish_cluster(Some(muster_core::ops::examples::cluster()));
        let nodes = NodeRegistry::new(crate::nodes::Settings {
            local: muster_core::names::NodeName::parse("node1").unwrap(),
            local_socket: "/nonexistent".into(),
            local_hook_roots: Vec::new(),
            limits: Default::default(),
            level: Default::default(),
            view: view.clone(),
            host_told: Arc::new(|_, _| {}),
        });
        let no_majority: NoMajority = Arc::new(|| None);
        ClusterHandle {
            commands: Commands::new(1).0,
            view,
            nodes,
            no_majority,
            stop: CancellationToken::new(),
        }
    }
}
