//! The service of reduced listings, for clients that show a whole large cluster at once.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    engine::Ending,
    model::{Cluster, Instance, InstancesByNode, MainPools},
    search::Search,
};
use muster_proto::{
    convert::backup::export_infos,
    convert::query as convert,
    v1::{self, summary_service_server::SummaryService},
};
use tonic::{Request, Response, Status};

use super::{
    access::ClientRequest,
    job_list,
    query::{disk_space::main_pool, node_without_reports},
};
use crate::leader::{
    guests::{
        guest_reports::{self as reports, bounded_restart},
        mirrors::degraded,
        running_guests::RunningGuests,
    },
    state::LeaderState,
};

/// Most instances in the answer to a search.
const FOUND_MAX: usize = 50;

pub(super) struct Summaries(pub(super) Arc<LeaderState>);

impl Summaries {
    fn instance(&self, cluster: &Cluster, guests: &RunningGuests, instance: &Instance) -> v1::InstanceInfo {
        let LeaderState { handle, watcher, .. } = &*self.0;
        let age = || handle.nodes.state(&instance.primary).map(|(_, age)| age).unwrap_or_default();
        v1::InstanceInfo {
            status: guests.status(cluster, instance).to_string(),
            degraded: degraded(cluster, instance, guests.mirrors(instance)),
            guest_state: guests.run_state(instance).into(),
            restart: watcher.restart_info(handle, cluster, instance).map(bounded_restart),
            running: guests.state(instance).map(|guest| v1::RunningGuest {
                vcpus: guest.vcpus,
                io_error: reports::io_error(guest),
                stats: reports::stats(guest, age()),
                ..v1::RunningGuest::default()
            }),
            ..convert::instance_summary(cluster, instance)
        }
    }
}

impl SummaryService for Summaries {
    async fn summarize_instances(
        &self,
        request: Request<v1::SummarizeRequest>,
    ) -> Result<Response<v1::ListInstancesResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = call.cluster()?;
        let guests = RunningGuests::new(&self.0.handle, &cluster);
        let mut instances = Vec::with_capacity(cluster.instances.len());
        instances.extend(cluster.instances.values().map(|it| self.instance(&cluster, &guests, it)));

        Ok(Response::new(v1::ListInstancesResponse { instances }))
    }

    async fn summarize_nodes(
        &self,
        _: Request<v1::SummarizeRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let cluster = self.0.handle.cluster()?;
        let (index, pools) = (InstancesByNode::new(&cluster), MainPools::new(&cluster));
        let nodes = cluster.nodes.values().map(|node| v1::NodeInfo {
            state: self.0.handle.nodes.state(&node.name).map(|(state, _)| v1::NodeState {
                cpus: state.cpus,
                memory_total_mib: state.memory_total_mib,
                memory_free_mib: state.memory_free_mib,
                disk_total_mib: state.disk_total_mib,
                disk_free_mib: state.disk_free_mib,
                ..v1::NodeState::default()
            }),
            main_pool: main_pool(&self.0, &pools, node),
            ..node_without_reports(&self.0, &cluster, &index, node)
        });
        Ok(Response::new(v1::ListNodesResponse { nodes: nodes.collect() }))
    }

    async fn find_instances(
        &self,
        request: Request<v1::FindInstancesRequest>,
    ) -> Result<Response<v1::FindInstancesResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = call.cluster()?;
        let search = Search::parse(&request.get_ref().text);
        let found = search
            .map_err(|why| Status::invalid_argument(why.to_string()))?
            .instances(cluster.instances.values());
        let guests = RunningGuests::new(&self.0.handle, &cluster);
        let instances = Vec::from_iter(found.iter().take(FOUND_MAX).map(|it| v1::InstanceInfo {
            notes: it.notes.as_str().to_owned(),
            ..self.instance(&cluster, &guests, it)
        }));

        let total = found.len().try_into().unwrap_or(u64::MAX);
        Ok(Response::new(v1::FindInstancesResponse { instances, total }))
    }

    async fn find_jobs(
        &self,
        request: Request<v1::FindJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let v1::FindJobsRequest { target, ids, unsuccessful, limit } = request.into_inner();
        let wanted = v1::ListJobsRequest { ids, limit, ..Default::default() };
        let found = job_list::list(&self.0.handle, &call, wanted, |job| {
            target.as_ref().is_none_or(|target| job.target == *target)
                && !(unsuccessful && job.ending == Some(Ending::Success))
        });
        found.await.map(Response::new)
    }

    async fn find_exports(
        &self,
        request: Request<v1::FindExportsRequest>,
    ) -> Result<Response<v1::ListExportsResponse>, Status> {
        let cluster = ClientRequest::of(&request)?.cluster_with_backups()?;
        let all = cluster.exports.values();
        let exports = if let Some(name) = request.into_inner().instance {
            let instance = cluster.instances.values().find(|it| it.name.as_str() == name);
            let named = all.filter(|export| {
                export.instance.as_str() == name || instance.is_some_and(|it| export.belongs_to(it))
            });
            export_infos(&cluster, named)
        } else {
            let mut newest = BTreeMap::new();
            for export in all {
                let kept = newest.entry((&export.instance, export.owner)).or_insert(export);
                if (!export.is_missing, export.created_ms) > (!kept.is_missing, kept.created_ms) {
                    *kept = export;
                }
            }
            export_infos(&cluster, newest.into_values())
        };
        Ok(Response::new(v1::ListExportsResponse { exports, next_page: None }))
    }
}
