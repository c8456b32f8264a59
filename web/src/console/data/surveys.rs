//! Queries for which the master contacts nodes or runs a search. Pages get them through a cache.

use std::{collections::HashMap, sync::Arc, time::Duration};

use muster_client::Master;
use muster_host::wall_clock_ms;
use muster_proto::v1::{
    AgentReport, BalancePlan, ListHookRunsRequest, ListHookRunsResponse, ListInstancesRequest,
    ListNodeHooksRequest, ListNodeHooksResponse, ListNodeOsesRequest, ListNodeOsesResponse, ListPoolsRequest,
    ListPoolsResponse, PlanBalanceRequest, VerifyRequest, VerifyResponse,
};
use tokio::time::timeout;
use tonic::{Response, Status};

use super::{
    Source,
    cache::{Cache, Cached, Freshness},
    queries::{list_instances, query},
};
use crate::{answer::Refusal, console::sessions::secret};

/// A cluster of up to so many nodes usually answers at once, so a page waits for it.
const SMALL_CLUSTER_NODES: u32 = 50;
const WAIT_MAX: Duration = Duration::from_secs(2);
const AGE_MAX: Duration = Duration::from_secs(30);
/// Scripts change, and deny jobs, without a commit.
const HOOKS_AGE_MAX: Duration = Duration::from_secs(5);
/// An agent that hangs delays the answer by seconds.
const AGENTS: Freshness =
    Freshness { age_max: Duration::from_secs(60), version: 0, wait_max: Duration::from_millis(50) };
const PLAN_TIMEOUT: Duration = Duration::from_secs(900);

/// The reports of guest agents, by instance name.
pub(crate) type AgentReports = HashMap<String, AgentReport>;

/// A balancing plan that a user has previewed.
pub(crate) struct Plan {
    /// Identifies it in the request to run it.
    pub(crate) id: String,
    pub(crate) moves: BalancePlan,
}

/// The result of a verification.
pub(crate) struct FullCheck {
    pub(crate) started_ms: u64,
    pub(crate) found: VerifyResponse,
}

impl Source {
    /// Returns a cache key that only users who see the same objects share.
    fn key(&self, query: &str) -> String {
        format!("{:?} {query}", self.rights.roles.view)
    }

    fn wait_max(&self) -> Duration {
        if self.cluster.nodes <= SMALL_CLUSTER_NODES || self.rights.roles.is_confined() {
            WAIT_MAX
        } else {
            Duration::ZERO
        }
    }

    /// Queries all nodes, unless the cache has a result of the current configuration.
    async fn survey<R, T, F>(
        &self,
        cache: &Cache<T>,
        age_max: Duration,
        call: fn(Master, R) -> F,
    ) -> Cached<T>
    where
        R: Default + Clone + Send + Sync + 'static,
        T: Send + Sync + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let wanted = Freshness { age_max, version: self.cluster.serial, wait_max: self.wait_max() };
        let master = self.master.clone();
        cache.get(&self.key(""), wanted, async move { Ok(query(&master, R::default(), call).await?) }).await
    }

    /// Returns a verification that started at or after a time. All users share one, so requests cannot pile up.
    pub(crate) async fn full_check(&self, since_ms: u64) -> Cached<FullCheck> {
        if since_ms > wall_clock_ms() {
            return Some(Err(Refusal::bad(format!(
                "the time {since_ms} is in the future: run the check again"
            ))));
        }
        self.latest_check(since_ms)
            .await
            .filter(|check| !check.as_ref().is_ok_and(|it| it.started_ms < since_ms))
    }

    /// Returns the last verification, and starts another if that one was requested before `since_ms`.
    async fn latest_check(&self, since_ms: u64) -> Cached<FullCheck> {
        let master = self.master.clone();
        let fetch = async move {
            let started_ms = wall_clock_ms();
            let call = |master: Master, it| async move { master.queries().verify(it).await };
            let found = query(&master, VerifyRequest {}, call).await?;
            Ok(FullCheck { started_ms, found })
        };
        let wanted = Freshness { age_max: Duration::MAX, version: since_ms, wait_max: self.wait_max() };
        self.shared.findings.get(&self.key(""), wanted, fetch).await
    }

    pub(crate) async fn oses(&self) -> Cached<ListNodeOsesResponse> {
        self.survey(&self.shared.oses, AGE_MAX, list_oses).await
    }

    /// Lists the current images, and the OS definitions of the master's node alone.
    pub(crate) async fn oses_of_master(&self) -> Result<ListNodeOsesResponse, Refusal> {
        // That node may be outside a project's node groups.
        if self.rights.roles.is_confined() {
            return Ok(self.oses().await.transpose()?.as_deref().cloned().unwrap_or_default());
        }
        Ok(query(&self.master, ListNodeOsesRequest { nodes: vec![self.cluster.master.clone()] }, list_oses)
            .await?)
    }

    pub(crate) async fn pools(&self) -> Cached<ListPoolsResponse> {
        let call =
            |master: Master, it: ListPoolsRequest| async move { master.queries().list_pools(it).await };
        self.survey(&self.shared.pools, AGE_MAX, call).await
    }

    pub(crate) async fn hooks(&self) -> Cached<ListNodeHooksResponse> {
        let call = |master: Master, it: ListNodeHooksRequest| async move {
            master.queries().list_node_hooks(it).await
        };
        self.survey(&self.shared.hooks, HOOKS_AGE_MAX, call).await
    }

    /// Searches the records of jobs, archived ones too.
    pub(crate) async fn hook_runs(&self, request: ListHookRunsRequest) -> Cached<ListHookRunsResponse> {
        let (key, master) = (self.key(&format!("{request:?}")), self.master.clone());
        let call = |master: Master, it| async move { master.hook_runs().list_hook_runs(it).await };
        let wanted = Freshness { age_max: HOOKS_AGE_MAX, version: 0, wait_max: self.wait_max() };
        self.shared.hook_runs.get(&key, wanted, async move { Ok(query(&master, request, call).await?) }).await
    }

    /// Returns what the agents of some instances last reported. `key` names that set of instances.
    pub(crate) async fn agents(&self, key: &str, names: Vec<String>) -> Arc<AgentReports> {
        if names.is_empty() {
            return Arc::default();
        }
        let master = self.master.clone();
        let fetch = async move {
            let instances =
                list_instances(&master, ListInstancesRequest { names, live: false, ask_agents: true })
                    .await?;
            Ok(instances.into_iter().filter_map(|it| Some((it.name, it.running?.agent?))).collect())
        };
        self.shared.agents.get(&self.key(key), AGENTS, fetch).await.and_then(Result::ok).unwrap_or_default()
    }

    /// Plans once for each request and `attempt`, so that a plan does not change while somebody reads it.
    pub(crate) async fn plan(&self, request: PlanBalanceRequest, attempt: u64) -> Cached<Plan> {
        let (key, master) = (self.key(&format!("{attempt} {request:?}")), self.master.clone());
        let fetch = async move {
            let late =
                |_| Status::deadline_exceeded(format!("planning took over {} s", PLAN_TIMEOUT.as_secs()));
            let moves =
                timeout(PLAN_TIMEOUT, master.placement().plan_balance(request)).await.map_err(late)??;
            Ok(Plan { id: secret()?, moves: moves.into_inner() })
        };
        let wanted = Freshness { age_max: Duration::MAX, version: 0, wait_max: self.wait_max() };
        self.shared.plans.get(&key, wanted, fetch).await
    }

    pub(crate) fn previewed_plan(&self, id: &str) -> Option<Arc<Plan>> {
        self.shared.plans.find(|plan| plan.id == id)
    }
}

async fn list_oses(
    master: Master,
    request: ListNodeOsesRequest,
) -> Result<Response<ListNodeOsesResponse>, Status> {
    master.queries().list_node_oses(request).await
}
