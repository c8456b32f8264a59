//! The pluggable parts of a node daemon, each with its own services, calls and share of the node's state.

use std::{error::Error, sync::Arc};

use futures::future::{BoxFuture, LocalBoxFuture};
use muster_host::{Config, PreparedProcess};
use muster_proto::v1;
use tokio::sync::watch;
use tonic::service::Routes;
use uuid::Uuid;

use crate::{Agent, JobCalls};

/// An error opening or using a part.
pub type PartError = Box<dyn Error + Send + Sync>;

/// A part that is being opened.
pub type OpeningPart<'a> = LocalBoxFuture<'a, Result<Arc<dyn NodePart>, PartError>>;

/// A part of a node daemon, as its program lists it.
#[derive(Clone, Copy)]
pub struct PartOpener {
    /// Whether it runs guests: such a node has a data certificate, and tells which hypervisors its host has.
    pub runs_guests: bool,
    /// Opens it; by the sender it says that its share of the node's state has changed.
    pub open: for<'a> fn(PreparedProcess, &'a Config, watch::Sender<()>) -> OpeningPart<'a>,
}

/// An open part: hooks, or guests.
pub trait NodePart: Send + Sync + 'static {
    /// Adds its services. Called once.
    fn add_services(self: Arc<Self>, agent: &Arc<Agent>, routes: Routes) -> Routes;

    /// Applies the keys that a reload may change.
    fn reload(&self, config: &Config);

    /// The calls of its services.
    fn calls(&self) -> Vec<Arc<dyn JobCalls>>;

    /// Fills in its share of the node's state; what can't be told goes into `problems`. Blocks; called at each change and
    /// at least every 10 s.
    fn report(&self, state: &mut v1::NodeState);

    /// Runs a directory of hooks for the daemon itself, to its end, and logs what the scripts do; nothing in a part that runs no
    /// hooks. The request has no call id.
    fn run_hooks<'a>(&'a self, agent: &'a Agent, run: v1::RunHooksRequest) -> BoxFuture<'a, ()>;

    /// A master greets this node: ends the guests here that are of an earlier generation than their instance has now, as
    /// given, waits until they are gone, and fills in its share of the answer. Blocks.
    ///
    /// # Errors
    /// Why a guest of the past may still be there.
    fn greet(&self, present: &[(Uuid, u64)], answer: &mut v1::HelloResponse) -> Result<(), PartError>;

    /// Forgets what it has of the cluster: the node is in none. Blocks; also called when a daemon starts outside of a
    /// cluster.
    ///
    /// # Errors
    /// When something stays.
    fn forget_cluster(&self) -> Result<(), PartError>;
}
