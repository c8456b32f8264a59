//! Asks `instance-place.d` on behalf of a balancing plan or a capacity report.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream};
use muster_core::{
    engine::PlaceQuery,
    hooks::PLACE_DIRECTORY,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    placement::Model,
    text::visible_line,
};
use muster_host::wall_clock_ms;
use tokio::time::timeout;
use tonic::Status;
use uuid::Uuid;

use crate::{leader::cluster_handle::ClusterHandle, nodes::RunHooks};

/// The wait for the list of the master's hooks.
const LISTING_LIMIT: Duration = Duration::from_secs(10);
/// The scripts share their host with the master.
const RUNS_AT_ONCE: usize = 4;
/// For the runs about all instances. Other searches wait meanwhile.
const RUNS_LIMIT: Duration = Duration::from_secs(120);

/// The placement scripts of the master's node.
pub(super) struct Scripts<'a> {
    pub(super) handle: &'a ClusterHandle,
    pub(super) cluster: &'a Cluster,
    pub(super) user: &'a str,
}

impl Scripts<'_> {
    /// Whether there are any to ask. If their node is unreachable, that is an error or a warning, as for a job.
    pub(super) async fn exist(&self, warnings: &mut Vec<String>) -> Result<bool, Status> {
        let local = self.handle.nodes.local();
        let why = match timeout(LISTING_LIMIT, local.list_hooks()).await {
            Ok(Ok(listed)) => {
                let mut own = listed.directories.iter().filter(|it| it.name == PLACE_DIRECTORY);
                return Ok(own.any(|it| !it.scripts.is_empty() || it.failure.is_some()));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {} s", LISTING_LIMIT.as_secs()),
        };
        let text = format!("cannot run {PLACE_DIRECTORY} on {}: {why}", local.name());
        if self.cluster.hooks.fails_closed(PLACE_DIRECTORY) {
            return Err(Status::failed_precondition(text));
        }
        warnings.push(text);
        Ok(false)
    }

    pub(super) async fn ask(&self, query: PlaceQuery) -> Result<BTreeMap<NodeName, String>, String> {
        let call = query.call(self.cluster, self.user, wall_clock_ms());
        let (node, id) = (call.node.clone(), format!("plan-{}/place/1", Uuid::new_v4().simple()));
        let report = self.handle.nodes.run_hooks(&node, &RunHooks::of(id, call), None).await;
        query.vetoes(self.cluster, &report).map_err(|why| visible_line(&why))
    }

    /// Returns the nodes that are ruled out as an instance's primary, and as its secondary.
    async fn ask_about(&self, instance: &Instance) -> Result<[Vec<NodeName>; 2], String> {
        let primary = self.ask(PlaceQuery::for_primary(self.cluster, instance)).await?;
        let secondary = match PlaceQuery::for_secondary(self.cluster, instance) {
            Some(query) => self.ask(query).await?,
            None => BTreeMap::new(),
        };
        Ok([primary, secondary].map(|vetoes| vetoes.into_keys().collect()))
    }

    /// Adds the vetoes for some instances to a model. One for which a script fails stays where it is, and has
    /// a line in the result.
    pub(super) async fn veto(&self, model: &mut Model, names: Vec<String>) -> Result<Vec<String>, Status> {
        let instances = Vec::from_iter(
            names.iter().filter_map(|name| self.cluster.instances.get(&InstanceName::parse(name).ok()?)),
        );
        let runs = Vec::from_iter(instances.iter().map(|instance| self.ask_about(instance)));
        let Ok(answers) =
            timeout(RUNS_LIMIT, stream::iter(runs).buffered(RUNS_AT_ONCE).collect::<Vec<_>>()).await
        else {
            let (count, seconds) = (names.len(), RUNS_LIMIT.as_secs());
            return Err(Status::failed_precondition(format!(
                "{PLACE_DIRECTORY} needs more than {seconds} s for {count} instances: make its scripts \
                 faster, or balance one group at a time"
            )));
        };
        let (all, mut warnings) = (Vec::from_iter(self.cluster.nodes.keys().cloned()), Vec::new());
        for (Instance { name, .. }, answer) in instances.into_iter().zip(answers) {
            match answer {
                Ok([primary, secondary]) => model.veto(name.as_str(), &primary, &secondary),
                Err(why) => {
                    model.veto(name.as_str(), &all, &all);
                    warnings.push(format!("{name} stays on its nodes: {why}"));
                }
            }
        }
        Ok(warnings)
    }
}
