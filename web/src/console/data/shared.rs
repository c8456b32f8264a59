//! The state that all users of the console share. A cache's keys include the user's view, and the history is
//! read only by the UUID of an instance that the master has listed for the user.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_client::Master;
use muster_host::{
    lock,
    tasks::{self, Task},
};
use muster_proto::v1::{
    ListHookRunsResponse, ListNodeHooksResponse, ListNodeOsesResponse, ListPoolsResponse,
};
use tokio::{sync::watch, time::sleep};

use super::{
    cache::Cache,
    history::History,
    queries::instance_summaries,
    surveys::{AgentReports, FullCheck, Plan},
};

/// The pause between two samples is this many times the duration of one, within limits: nodes report every 10 s, and each
/// minute of a graph needs a sample.
const SAMPLE_PAUSE_FACTOR: u32 = 200;
const SAMPLE_PAUSE_MIN: Duration = Duration::from_secs(10);
const SAMPLE_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The caches and the history.
pub(crate) struct Shared {
    pub(super) findings: Cache<FullCheck>,
    pub(super) oses: Cache<ListNodeOsesResponse>,
    pub(super) pools: Cache<ListPoolsResponse>,
    pub(super) hooks: Cache<ListNodeHooksResponse>,
    pub(super) hook_runs: Cache<ListHookRunsResponse>,
    pub(super) agents: Cache<AgentReports>,
    pub(super) plans: Cache<Plan>,
    /// Changes whenever a cache has a new result.
    pub(crate) refreshed: watch::Sender<()>,
    pub(crate) history: Mutex<History>,
}

impl Shared {
    /// Creates the state, and samples the guests' resource use from now on.
    pub(crate) fn start(master: Master) -> Arc<Self> {
        let refreshed = watch::Sender::new(());
        let shared = Arc::new(Self {
            findings: Cache::new(&refreshed),
            oses: Cache::new(&refreshed),
            pools: Cache::new(&refreshed),
            hooks: Cache::new(&refreshed),
            hook_runs: Cache::new(&refreshed),
            agents: Cache::new(&refreshed),
            plans: Cache::new(&refreshed),
            refreshed,
            history: Mutex::new(History::new(Instant::now())),
        });
        Task::optional("graph-samples").spawn(shared.clone().sample(master));
        shared
    }

    async fn sample(self: Arc<Self>, master: Master) {
        loop {
            tasks::pass();
            let began = Instant::now();
            match instance_summaries(&master).await {
                Ok(instances) => lock(&self.history).record(Instant::now(), &instances),
                Err(refusal) => tracing::debug!(error = refusal.explain, "cannot sample resource use"),
            }
            sleep((began.elapsed() * SAMPLE_PAUSE_FACTOR).clamp(SAMPLE_PAUSE_MIN, SAMPLE_PAUSE_MAX)).await;
        }
    }
}
