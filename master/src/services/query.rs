//! The query service for lists and details: the configuration comes from the view, the nodes' state from the cache.

mod agents;
pub(super) mod disk_space;
mod exports;

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    locks::LockMode,
    model::{Cluster, Instance, InstancesByNode, MainPools, Node},
    names::{InstanceName, NodeName},
    os_image::OsImage,
    placement::limits_of,
    refusal::Refusal,
};
use muster_host::wall_clock_ms;
use muster_proto::{
    convert::{decode_spec, host::host_facts, query as convert},
    transport::refusal_status,
    v1::{self, query_service_server::QueryService},
};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use super::{access::ClientRequest, console, explain, groups, oses, reduced, verify, watch};
use crate::{
    candidate::CopyState,
    leader::{
        cluster_handle::ClusterHandle,
        guests::{
            guest_reports::{self as reports, bounded_restart},
            mirrors::{ObservedMirrors, degraded, mirror_of},
            recovery::Readiness,
            running_guests::RunningGuests,
        },
        master::Master,
        roll,
        state::LeaderState,
    },
    nodes::{NodeClient, inactive_scripts::unused_directories, load},
};

fn copy_state(copy: &CopyState) -> v1::CopyState {
    let CopyState { position, behind, votes, answers } = *copy;
    v1::CopyState { position, behind, votes, answers }
}

pub(crate) struct Queries {
    pub(crate) term: Arc<LeaderState>,
    /// For what an operation would do.
    pub(crate) master: Arc<Master>,
}

/// Describes instances, with what their nodes last reported.
pub(super) fn instance_infos(
    term: &LeaderState,
    cluster: &Cluster,
    instances: Vec<&Instance>,
    agents: &BTreeMap<uuid::Uuid, v1::AgentReport>,
) -> Vec<v1::InstanceInfo> {
    let running = RunningGuests::new(&term.handle, cluster);
    let blocked = blocked_locks(&term.handle);
    let readiness = Readiness::new(&term.recovery, &term.watcher, &term.handle, cluster);
    let instances = instances.into_iter().map(|instance| {
        let mut info = convert::instance_info(cluster, instance);
        info.status = running.status(cluster, instance).to_string();
        fill_mirrors(&mut info, cluster, instance, running.mirrors(instance));
        let guest = running.state(instance);
        fill_sync_bytes(&mut info, guest);
        info.crash_cause = running.crash_cause(instance).unwrap_or_default();
        let age = term.handle.nodes.state(&instance.primary).map(|(_, age)| age);
        let guest = guest.and_then(|guest| Some((guest, decode_spec(&guest.spec)?)));
        info.running = guest.map(|(guest, spec)| v1::RunningGuest {
            memory_mib: if spec.hv.has_balloon() { guest.memory_mib } else { spec.be.memory_mib() },
            io_error: reports::io_error(guest),
            stats: reports::stats(guest, age.unwrap_or_default()),
            disk_io: reports::disk_io(guest),
            vnc_address: running.vnc_address(instance).map(|it| it.to_string()).unwrap_or_default(),
            agent: agents.get(&instance.uuid).cloned(),
            ..convert::running_guest(cluster, instance, spec)
        });
        info.guest_state = running.run_state(instance).into();
        info.recovery = readiness.info(instance);
        let restart = term.watcher.restart_info(&term.handle, cluster, instance);
        info.restart = restart.map(bounded_restart);
        info.state_age_ms = age.map(millis);
        info.blocked_by = blocked.get(&format!("instance:{}", instance.name)).copied();
        info
    });
    Vec::from_iter(instances)
}

impl QueryService for Queries {
    async fn get_cluster(
        &self,
        request: Request<v1::GetClusterRequest>,
    ) -> Result<Response<v1::ClusterInfo>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = call.cluster()?;
        let mut info = convert::cluster_info(&cluster);
        let keys = &self.term.authority;
        info.caller_role =
            muster_proto::convert::access::role_name(call.who.rights.cluster.or(call.who.rights.highest()));
        info.epoch = self.term.epoch();
        info.version = muster_host::VERSION.to_owned();
        info.level = self.term.candidate.level.number();
        info.hosts_to_upgrade = self.term.hosts_to_upgrade();
        info.ca_digest = keys.digest().map(|digest| digest.to_string()).unwrap_or_default();
        info.ca_days = keys.days_left(wall_clock_ms()).unwrap_or(0);
        info.master_key = keys.trust().map(|trust| trust.master_key).unwrap_or_default();
        info.ca_pem = keys.certificate_pem().unwrap_or_default();
        let shared = info.master_ip.as_ref().and_then(|text| text.split('/').next()?.parse().ok());
        let candidates =
            cluster.nodes.values().filter(|node| node.master_candidate).map(|node| node.primary_ip);
        let hosts = shared.map_or_else(|| candidates.collect(), |ip| vec![ip]).into_iter();
        info.master_addresses = hosts
            .map(|ip| std::net::SocketAddr::new(ip, self.master.config.listen.port()).to_string())
            .collect();
        info.watcher_paused_ms = self.term.watcher.paused_for().map(millis);
        info.recovery_suspended = self.term.recovery.is_suspended();
        info.roll = roll::info(&self.term.handle.view);
        info.data_dir = self.master.config.state_dir.join("data").display().to_string();
        Ok(Response::new(if call.is_confined() { reduced::cluster(info) } else { info }))
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let wanted = request.into_inner();
        let cluster = self.term.handle.cluster()?;
        let nodes = nodes_named(&cluster, &wanted.names)?;
        disk_space::refresh(&self.term, &cluster, &nodes, wanted.live).await;
        if wanted.live {
            let names: Vec<NodeName> = nodes.iter().map(|node| node.name.clone()).collect();
            self.term.handle.nodes.refresh_live(&names).await;
        }
        // After the wait, in which jobs went on: what nodes say is never older than this.
        let cluster = self.term.handle.cluster()?;
        let nodes = nodes_named(&cluster, &wanted.names)?;
        let blocked = blocked_locks(&self.term.handle);
        let (index, pools) = (InstancesByNode::new(&cluster), MainPools::new(&cluster));
        let copies = self.term.candidate.copies();
        let nodes = nodes.into_iter().map(|node| {
            let mut info = self.node_info(&cluster, &index, node);
            info.main_pool = disk_space::main_pool(&self.term, &pools, node);
            info.copy = copies.get(node.name.as_str()).map(copy_state);
            info.blocked_by = blocked.get(&format!("node:{}", node.name)).copied();
            info
        });
        Ok(Response::new(v1::ListNodesResponse { nodes: nodes.collect() }))
    }

    async fn list_instances(
        &self,
        request: Request<v1::ListInstancesRequest>,
    ) -> Result<Response<v1::ListInstancesResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let wanted = request.into_inner();
        if wanted.live {
            let cluster = call.cluster()?;
            instances_named(&cluster, &wanted.names)?;
            let names: Vec<NodeName> = cluster.nodes.keys().cloned().collect();
            self.term.handle.nodes.refresh_live(&names).await;
        }
        let agents =
            if wanted.ask_agents { self.ask_agents(&call, &wanted.names).await? } else { BTreeMap::new() };
        // After the wait, in which jobs went on: what nodes say is never older than this.
        let cluster = call.cluster()?;
        let instances = instances_named(&cluster, &wanted.names)?;
        let instances = instance_infos(&self.term, &cluster, instances, &agents);
        Ok(Response::new(v1::ListInstancesResponse { instances }))
    }

    async fn list_exports(
        &self,
        request: Request<v1::ListExportsRequest>,
    ) -> Result<Response<v1::ListExportsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = call.cluster_with_backups()?;
        let wanted = request.into_inner();
        let nodes = nodes_named(&cluster, &wanted.nodes)?.into_iter().map(|node| &node.name).collect();
        exports::list(&cluster, &nodes, &wanted).map(Response::new)
    }

    async fn list_trash(
        &self,
        request: Request<v1::ListTrashRequest>,
    ) -> Result<Response<v1::ListTrashResponse>, Status> {
        let visible = ClientRequest::of(&request)?.cluster()?;
        Ok(Response::new(v1::ListTrashResponse { entries: muster_proto::convert::trash::entries(&visible) }))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = reduced::without_hosts(&call, &*call.cluster()?);
        let mut groups = groups::groups(&cluster, &request.into_inner().names)?;
        for group in &mut groups {
            group.common_cpu =
                group.uuid.parse().ok().and_then(|it| self.term.host_facts.common_cpu(&cluster, it));
        }
        Ok(Response::new(v1::ListGroupsResponse { groups }))
    }

    async fn list_networks(
        &self,
        request: Request<v1::ListNetworksRequest>,
    ) -> Result<Response<v1::ListNetworksResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let mut networks =
            groups::networks(&reduced::without_hosts(&call, &*call.cluster()?), &request.into_inner().names)?;
        if call.is_confined() {
            reduced::networks(&*self.term.handle.cluster()?, &mut networks);
        }
        Ok(Response::new(v1::ListNetworksResponse { networks }))
    }

    async fn list_tags(
        &self,
        request: Request<v1::ListTagsRequest>,
    ) -> Result<Response<v1::ListTagsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let tags = groups::tags(&reduced::without_hosts(&call, &*call.cluster()?), &request.into_inner())?;
        Ok(Response::new(v1::ListTagsResponse { tags }))
    }

    async fn get_metrics(
        &self,
        _: Request<v1::GetMetricsRequest>,
    ) -> Result<Response<v1::GetMetricsResponse>, Status> {
        Ok(Response::new(self.master.job_log.metrics.response()))
    }

    type WatchClusterStream = watch::Output;

    async fn watch_cluster(
        &self,
        request: Request<v1::WatchClusterRequest>,
    ) -> Result<Response<Self::WatchClusterStream>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(watch::watch(&self.term.handle, call)))
    }

    async fn list_node_hooks(
        &self,
        request: Request<v1::ListNodeHooksRequest>,
    ) -> Result<Response<v1::ListNodeHooksResponse>, Status> {
        let cluster = self.term.handle.cluster()?;
        let nodes = nodes_named(&cluster, &request.into_inner().nodes)?;
        self.term.hook_copies.sync().await;
        let asked = nodes.into_iter().map(|node| node_hooks(&self.term.handle, node));
        let nodes = futures::future::join_all(asked).await;
        Ok(Response::new(v1::ListNodeHooksResponse { nodes }))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(explain::explain(&self.master, &call, request.into_inner()).await?))
    }

    async fn list_pools(
        &self,
        request: Request<v1::ListPoolsRequest>,
    ) -> Result<Response<v1::ListPoolsResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let (cluster, request) = (call.cluster()?, request.into_inner());
        if call.is_confined() {
            let visible = reduced::without_hosts(&call, &cluster);
            return super::pools::list_confined(&call, &visible, &request.names).map(Response::new);
        }
        let nodes = Vec::from_iter(nodes_named(&cluster, &request.nodes)?.into_iter().map(|node| &node.name));
        super::pools::list(&self.term, &cluster, &request, &nodes).await.map(Response::new)
    }

    async fn list_node_oses(
        &self,
        request: Request<v1::ListNodeOsesRequest>,
    ) -> Result<Response<v1::ListNodeOsesResponse>, Status> {
        let call = ClientRequest::of(&request)?;
        let cluster = call.cluster()?;
        let nodes = nodes_named(&cluster, &request.into_inner().nodes)?;
        let mut nodes = oses::node_oses(&self.term.handle, nodes).await;
        if call.is_confined() {
            reduced::oses(&call, &cluster, &mut nodes);
        }
        let info = |image: &OsImage| v1::OsImage {
            project: image.project.map(|it| cluster.project_name(it).to_owned()),
            ..image.clone().into()
        };
        let images = cluster.images.values().map(info).collect();
        Ok(Response::new(v1::ListNodeOsesResponse { nodes, images }))
    }

    type InstanceConsoleStream = console::Output;

    type InstanceScreenStream = Self::InstanceConsoleStream;

    async fn instance_screen(
        &self,
        request: Request<Streaming<v1::InstanceConsoleInput>>,
    ) -> Result<Response<Self::InstanceScreenStream>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(console::open_screen(&self.term.handle, &call, request.into_inner()).await?))
    }

    async fn get_instance_log(
        &self,
        request: Request<v1::GetInstanceLogRequest>,
    ) -> Result<Response<v1::GuestLog>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(console::log(&self.term.handle, &call, request.into_inner()).await?))
    }

    async fn instance_console(
        &self,
        request: Request<Streaming<v1::InstanceConsoleInput>>,
    ) -> Result<Response<Self::InstanceConsoleStream>, Status> {
        let call = ClientRequest::of(&request)?;
        Ok(Response::new(console::open(&self.term.handle, &call, request.into_inner()).await?))
    }

    async fn verify(&self, _: Request<v1::VerifyRequest>) -> Result<Response<v1::VerifyResponse>, Status> {
        Ok(Response::new(verify::verify(&self.term).await?))
    }
}

impl Queries {
    /// Asks the agents of those named instances whose guests run with an agent port.
    async fn ask_agents(
        &self,
        call: &ClientRequest,
        names: &[String],
    ) -> Result<BTreeMap<Uuid, v1::AgentReport>, Status> {
        let cluster = call.cluster()?;
        let running = RunningGuests::new(&self.term.handle, &cluster);
        let mut instances = instances_named(&cluster, names)?;
        instances.retain(|instance| running.spec(instance).is_some_and(|spec| spec.hv.use_guest_agent));
        Ok(agents::ask(&self.term.handle.nodes, &instances).await)
    }

    fn node_info(&self, cluster: &Cluster, index: &InstancesByNode<'_>, node: &Node) -> v1::NodeInfo {
        let mut info = node_without_reports(&self.term, cluster, index, node);
        if let Some((state, age)) = self.term.handle.nodes.state(&node.name) {
            let mut state = Arc::unwrap_or_clone(state);
            // Told beside it, from the record.
            state.host = None;
            // ListInstances has them.
            state.guests.iter_mut().for_each(|guest| (guest.spec, guest.stats) = (Vec::new(), None));
            info.state = Some(state);
            info.state_age_ms = Some(millis(age));
        }
        if let Some(kept) = self.term.host_facts.get(&node.name) {
            info.host = Some(host_facts(&kept.facts, kept.collected_ms));
            info.host_age_ms = Some(wall_clock_ms().saturating_sub(kept.at_ms));
        }
        if let Some(backlog) = self.term.handle.view.backlog().nodes.get(&node.name) {
            info.hook_backlog = u32::try_from(backlog.jobs.len()).unwrap_or(u32::MAX);
            info.hook_backlog_dropped = backlog.dropped;
        }
        info
    }
}

/// Describes a node's configuration, limits, load and reachability.
pub(super) fn node_without_reports(
    term: &LeaderState,
    cluster: &Cluster,
    index: &InstancesByNode<'_>,
    node: &Node,
) -> v1::NodeInfo {
    let report = load::current_report(&term.handle.nodes, node);
    v1::NodeInfo {
        load: report.as_ref().and_then(|state| state.load),
        starvation: report.as_deref().map(load::starvation).unwrap_or_default(),
        commit_limit: limits_of(cluster, &node.name, term.host_facts.host(&node.name).as_deref())
            .map(Into::into),
        incompatible: term.handle.nodes.is_incompatible(&node.name),
        not_reached: if node.offline { None } else { term.handle.nodes.not_reached(&node.name) },
        ..convert::node_info(cluster, index, node)
    }
}

/// What the mirrors do, as far as anybody knows. The infos of disks and copies are in the order of the configuration.
fn fill_mirrors(
    info: &mut v1::InstanceInfo,
    cluster: &Cluster,
    instance: &Instance,
    mirrors: Option<&ObservedMirrors>,
) {
    info.degraded = degraded(cluster, instance, mirrors);
    let copies = instance.disks.iter().flat_map(|disk| &disk.mirrors);
    let disks = info.disks.iter_mut().chain(&mut info.firmware_store).chain(&mut info.tpm_store);
    for (info, copy) in disks.flat_map(|disk| &mut disk.mirrors).zip(copies) {
        let Some(mirror) = mirror_of(cluster, instance, mirrors, copy) else { continue };
        info.mirror = v1::MirrorStatus::from(mirror.status).into();
        info.percent = mirror.percent;
    }
}

/// Adds the progress in bytes to the replicas that are syncing.
fn fill_sync_bytes(info: &mut v1::InstanceInfo, guest: Option<&v1::GuestState>) {
    let Some(guest) = guest else { return };
    let replicas = info
        .disks
        .iter_mut()
        .chain(&mut info.firmware_store)
        .chain(&mut info.tpm_store)
        .flat_map(|disk| &mut disk.mirrors);
    for replica in replicas.filter(|replica| replica.mirror() == v1::MirrorStatus::Syncing) {
        if let Some(mirror) = guest.mirrors.iter().find(|mirror| mirror.copy_uuid == replica.uuid) {
            replica.done_bytes = mirror.done_bytes.min(mirror.total_bytes);
            replica.total_bytes = mirror.total_bytes;
        }
    }
}

/// The locks that killed jobs hold alone until a node confirms the end of a call, with the job.
fn blocked_locks(handle: &ClusterHandle) -> BTreeMap<String, u64> {
    let mut locks = BTreeMap::new();
    for view in handle.view.jobs().into_iter().filter(|view| view.job.blocked_call().is_some()) {
        let held = view.job.submission.locks();
        let alone = held.iter().filter(|(_, mode)| *mode == LockMode::Exclusive);
        locks.extend(alone.map(|(name, _)| (name.to_owned(), view.job.id())));
    }
    locks
}

/// Whole milliseconds of a duration.
pub(crate) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// What a node says of its hook directories.
pub(crate) async fn node_hooks(handle: &ClusterHandle, node: &Node) -> v1::NodeHooks {
    let mut hooks =
        v1::NodeHooks { node: node.name.to_string(), hooks: None, not_reached: None, unused: Vec::new() };
    let policy = handle.view.cluster().map(|cluster| cluster.hooks.clone()).unwrap_or_default();
    let version = Some(muster_proto::convert::hooks::version_to_wire(policy.version));
    match handle.nodes.ask(node, async |client: NodeClient| client.inspect_hooks(version).await).await {
        Err(why) => hooks.not_reached = Some(why),
        Ok(mut list) => {
            let is_standby = node.name != *handle.nodes.local().name();
            let scripts = list.directories.iter_mut().flat_map(|directory| &mut directory.scripts);
            scripts.filter_map(|script| script.copy.as_mut()).for_each(|copy| copy.is_standby = is_standby);
            hooks.unused = unused_directories(&list, policy.version);
            hooks.hooks = Some(explain::with_limits(list, &policy));
        }
    }
    hooks
}

pub(super) fn nodes_named<'a>(cluster: &'a Cluster, names: &[String]) -> Result<Vec<&'a Node>, Status> {
    if names.is_empty() {
        return Ok(cluster.nodes.values().collect());
    }
    let known = || cluster.nodes.keys().map(NodeName::as_str);
    let find = |name: &String| {
        let parsed = NodeName::parse(name).map_err(|error| Status::invalid_argument(error.to_string()))?;
        parsed
            .meant(&cluster.nodes)
            .map(|name| &cluster.nodes[name])
            .ok_or_else(|| unknown("node", name, known()))
    };
    names.iter().map(find).collect()
}

pub(super) fn instances_named<'a>(
    cluster: &'a Cluster,
    names: &[String],
) -> Result<Vec<&'a Instance>, Status> {
    if names.is_empty() {
        return Ok(cluster.instances.values().collect());
    }
    let known = || cluster.instances.keys().map(InstanceName::as_str);
    let find = |name: &String| {
        let parsed =
            InstanceName::parse(name).map_err(|error| Status::invalid_argument(error.to_string()))?;
        parsed
            .meant(&cluster.instances)
            .map(|name| &cluster.instances[name])
            .ok_or_else(|| unknown("instance", name, known()))
    };
    names.iter().map(find).collect()
}

pub(super) fn unknown<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Status {
    refusal_status(tonic::Code::NotFound, Refusal::unknown(what, name, known))
}

#[cfg(test)]
mod tests {
    use muster_core::{ops::examples, spec::GuestSpec};

    use super::*;

    #[test]
    fn an_instances_copies_show_what_their_own_mirrors_do() {
        let cluster = examples::in_sync("mail1");
        let mail = cluster.instances.values().find(|instance| instance.name.as_str() == "mail1").unwrap();
        let mirror = v1::MirrorState {
            copy_uuid: mail.disks[1].mirrors[0].volume.name.to_string(),
            status: v1::MirrorStatus::Syncing.into(),
            done_bytes: 30,
            total_bytes: 120,
        };
        let shown = |state: v1::RunState, reached| {
            let guest = v1::GuestState {
                instance_uuid: mail.uuid.to_string(),
                state: state.into(),
                mirrors: vec![mirror.clone()],
                ..v1::GuestState::default()
            };
            let mut guests = RunningGuests::default();
            let state = v1::NodeState { guests: vec![guest], ..v1::NodeState::default() };
            guests.add(&mail.primary, state.into(), reached);
            let mut info = convert::instance_info(&cluster, mail);
            fill_mirrors(&mut info, &cluster, mail, guests.mirrors(mail));
            fill_sync_bytes(&mut info, guests.state(mail));
            let second = &info.disks[1].mirrors[0];
            assert_eq!((second.done_bytes, second.total_bytes), second.percent.map_or((0, 0), |_| (30, 120)));
            let mirrors = info.disks.iter().flat_map(|disk| &disk.mirrors);
            (info.degraded, mirrors.map(|mirror| (mirror.mirror(), mirror.percent)).collect::<Vec<_>>())
        };
        let (syncing, broken) = (v1::MirrorStatus::Syncing, v1::MirrorStatus::Broken);
        let unknown = vec![(v1::MirrorStatus::Unspecified, None); 2];
        // One that is not there is broken.
        assert_eq!(shown(v1::RunState::Running, true), (true, vec![(broken, None), (syncing, Some(25))]));
        assert_eq!(shown(v1::RunState::Running, false), (false, unknown.clone()), "nobody knows");
        assert_eq!(shown(v1::RunState::Stopped, true), (false, unknown), "the guest is down");
    }

    #[test]
    fn only_a_guest_that_is_known_to_be_up_has_a_specification() {
        let cluster = examples::cluster();
        let web = cluster.instances.get(&InstanceName::parse("web1").unwrap()).unwrap();
        let spec = GuestSpec::of(&cluster, web);
        let shown = |state: v1::RunState, spec, reached| {
            let instance_uuid = web.uuid.to_string();
            let guest =
                v1::GuestState { instance_uuid, state: state.into(), spec, ..v1::GuestState::default() };
            let state =
                v1::NodeState { guests: vec![v1::GuestState::default(), guest], ..v1::NodeState::default() };
            let mut guests = RunningGuests::default();
            guests.add(&web.primary, state.into(), reached);
            guests.spec(web)
        };
        let bytes = || muster_proto::convert::encode_spec(&spec);
        assert_eq!(shown(v1::RunState::Running, bytes(), true).as_ref(), Some(&spec));
        assert_eq!(shown(v1::RunState::Running, bytes(), false), None);
        assert_eq!(shown(v1::RunState::ShutDown, bytes(), true), None);
        assert_eq!(shown(v1::RunState::Running, Vec::new(), true), None, "the node has lost its record");
    }
}
