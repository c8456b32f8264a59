//! Queries that the master answers from its memory. Pages run them each time.

use std::sync::Arc;

use futures::{StreamExt, stream};
use muster_client::{Master, ask};
use muster_proto::{
    transport::Role,
    v1::{
        ClusterInfo, ConnectionVerdict, ExplainConnectionRequest, ExportInfo, FindExportsRequest,
        FindInstancesRequest, FindInstancesResponse, FindJobsRequest, GetClusterRequest, GetJobRequest,
        GetOffsiteStatusRequest, GroupInfo, InstanceInfo, Job, ListAccessRequest, ListAccessResponse,
        ListGroupsRequest, ListInstancesRequest, ListNetworksRequest, ListNodesRequest, ListProjectsRequest,
        ListRemoteBackupsRequest, ListSchedulesRequest, ListSecurityGroupsRequest,
        ListSecurityGroupsResponse, NetworkInfo, NodeInfo, OffsiteStatus, ProjectInfo, RemoteBackups,
        ScheduleInfo, SearchAuditRequest, SearchAuditResponse, SecurityGroupInfo, SummarizeRequest,
    },
};
use tonic::{Code, Response, Status};

use super::Shared;
use crate::{
    answer::Refusal,
    auth::{Credential, User},
    console::rights::{Rights, Roles, role_named},
};

/// Jobs that one page reads at a time.
const JOB_QUERIES_MAX: usize = 5;

/// One user's access to the cluster, for one page.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) master: Master,
    pub(crate) cluster: Arc<ClusterInfo>,
    pub(crate) rights: Arc<Rights>,
    pub(crate) shared: Arc<Shared>,
}

/// Sends a request, and again if the master changes meanwhile.
pub(super) async fn query<R: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
    master: &Master,
    request: R,
    call: impl Fn(Master, R) -> F,
) -> Result<T, Status> {
    // Boxed: pages nest and join their queries, and an unoptimized build copies each level to the stack.
    Box::pin(ask(master, |master| call(master, request.clone()))).await
}

pub(super) async fn list_instances(
    master: &Master,
    request: ListInstancesRequest,
) -> Result<Vec<InstanceInfo>, Status> {
    Ok(query(master, request, async |master, it| master.queries().list_instances(it).await).await?.instances)
}

pub(super) async fn instance_summaries(master: &Master) -> Result<Vec<InstanceInfo>, Refusal> {
    let summary =
        ask(master, async |master| master.summaries().summarize_instances(SummarizeRequest {}).await).await;
    Ok(summary?.instances)
}

impl Source {
    /// The finished jobs that a page looks at, so that its cost does not follow the cluster's age.
    pub(crate) const FINISHED_JOBS_MAX: u32 = 2_000;

    pub(crate) async fn open(gateway: &Master, user: &User, shared: Arc<Shared>) -> Result<Self, Refusal> {
        let (master, mut rights) = Rights::fetch(gateway, user).await?;
        let cluster = if rights.roles.highest() == Role::None {
            ClusterInfo::default()
        } else {
            ask(&master, async |master| master.queries().get_cluster(GetClusterRequest {}).await).await?
        };
        // The role of this daemon limits those of the users file.
        if let (Credential::File { role, .. }, Some(granted)) =
            (&user.credential, role_named(&cluster.caller_role))
        {
            rights.roles = Roles::on_cluster(granted.min(*role));
        }
        Ok(Self { master, cluster: Arc::new(cluster), rights: Arc::new(rights), shared })
    }

    async fn list_projects(&self, names: Vec<String>) -> Result<Vec<ProjectInfo>, Status> {
        let request = ListProjectsRequest { names };
        Ok(query(&self.master, request, async |master, it| master.access().list_projects(it).await)
            .await?
            .projects)
    }

    /// Lists the user's projects.
    pub(crate) async fn projects(&self) -> Result<Vec<ProjectInfo>, Refusal> {
        Ok(self.list_projects(Vec::new()).await?)
    }

    pub(crate) async fn project(&self, name: &str) -> Result<ProjectInfo, Refusal> {
        only(self.list_projects(vec![name.to_owned()]).await)
    }

    /// Lists the nodes that the projects may use in which the user is an operator.
    pub(crate) async fn project_nodes(&self) -> Result<Vec<String>, Refusal> {
        let projects = self.list_projects(self.rights.roles.operated().map(str::to_owned).collect()).await?;
        Ok(projects.into_iter().flat_map(|project| project.nodes).collect())
    }

    pub(crate) async fn access(&self) -> Result<ListAccessResponse, Refusal> {
        Ok(ask(&self.master, async |master| master.access().list_access(ListAccessRequest {}).await).await?)
    }

    pub(crate) async fn audit(&self, request: SearchAuditRequest) -> Result<SearchAuditResponse, Refusal> {
        Ok(query(&self.master, request, async |master, it| master.access().search_audit(it).await).await?)
    }

    /// Lists all instances, with the fields of `SummarizeInstances`.
    pub(crate) async fn instances(&self) -> Result<Vec<InstanceInfo>, Refusal> {
        instance_summaries(&self.master).await
    }

    /// Lists those of the named instances that exist, with at least the same fields.
    pub(crate) async fn instances_named(&self, names: &[String]) -> Result<Vec<InstanceInfo>, Refusal> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        match list_instances(
            &self.master,
            ListInstancesRequest { names: names.to_vec(), ..Default::default() },
        )
        .await
        {
            Err(status) if status.code() == Code::NotFound => {
                Ok(self.instances().await?.into_iter().filter(|it| names.contains(&it.name)).collect())
            }
            listed => Ok(listed?),
        }
    }

    pub(crate) async fn find_instances(&self, text: &str) -> Result<FindInstancesResponse, Refusal> {
        let request = FindInstancesRequest { text: text.to_owned() };
        Ok(query(&self.master, request, async |master, it| master.summaries().find_instances(it).await)
            .await?)
    }

    pub(crate) async fn instance(&self, name: &str) -> Result<InstanceInfo, Refusal> {
        let request = ListInstancesRequest { names: vec![name.to_owned()], ..Default::default() };
        only(list_instances(&self.master, request).await)
    }

    /// Lists all nodes, with the fields of `SummarizeNodes`.
    pub(crate) async fn nodes(&self) -> Result<Vec<NodeInfo>, Refusal> {
        let summary =
            ask(&self.master, async |master| master.summaries().summarize_nodes(SummarizeRequest {}).await)
                .await;
        Ok(summary?.nodes)
    }

    pub(crate) async fn node(&self, name: &str) -> Result<NodeInfo, Refusal> {
        let request = ListNodesRequest { names: vec![name.to_owned()], live: false };
        let listed =
            query(&self.master, request, async |master, it| master.queries().list_nodes(it).await).await;
        only(listed.map(|listed| listed.nodes))
    }

    /// Lists the unfinished jobs and up to [`Self::FINISHED_JOBS_MAX`] others, the newest first.
    pub(crate) async fn jobs(&self, wanted: FindJobsRequest) -> Result<Vec<Job>, Refusal> {
        let limit = if wanted.ids.is_empty() { Self::FINISHED_JOBS_MAX } else { 0 };
        let wanted = FindJobsRequest { limit, ..wanted };
        let found =
            query(&self.master, wanted, async |master, it| master.summaries().find_jobs(it).await).await;
        let mut jobs = found?.jobs;
        jobs.reverse();
        Ok(jobs)
    }

    pub(crate) async fn unsuccessful_jobs(&self) -> Result<Vec<Job>, Refusal> {
        self.jobs(FindJobsRequest { unsuccessful: true, ..Default::default() }).await
    }

    /// Lists those of the jobs that are not archived, the oldest first.
    pub(crate) async fn jobs_numbered(&self, ids: &[u64]) -> Result<Vec<Job>, Refusal> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self
            .jobs(FindJobsRequest { ids: ids.to_vec(), ..Default::default() })
            .await?
            .into_iter()
            .rev()
            .collect())
    }

    pub(crate) async fn job(&self, id: &str) -> Result<Job, Refusal> {
        let id = id.parse().map_err(|_| Refusal::bad(format!("{id:?} is not a valid job ID")))?;
        let job =
            query(&self.master, GetJobRequest { id }, async |master, it| master.jobs().get_job(it).await)
                .await;
        only(job.map(|job| vec![job]))
    }

    /// Adds the parameters, which a listing omits, to the jobs whose records can be read.
    pub(crate) async fn with_parameters(&self, jobs: Vec<Job>) -> Vec<Job> {
        let completed = stream::iter(jobs).map(|job| async move {
            let whole = self.job(&job.id.to_string()).await;
            Job { parameters: whole.map(|it| it.parameters).unwrap_or_default(), ..job }
        });
        completed.buffered(JOB_QUERIES_MAX).collect().await
    }

    /// Lists the backups of an instance, or the newest one of each instance; the newest first.
    pub(crate) async fn backups(&self, instance: Option<&str>) -> Result<Vec<ExportInfo>, Refusal> {
        let request = FindExportsRequest { instance: instance.map(str::to_owned) };
        let found =
            query(&self.master, request, async |master, it| master.summaries().find_exports(it).await).await;
        let mut exports = found?.exports;
        exports.sort_by_key(|export| std::cmp::Reverse(muster_client::backups::age(export)));
        Ok(exports)
    }

    pub(crate) async fn offsite(&self) -> Result<OffsiteStatus, Refusal> {
        Ok(ask(&self.master, async |master| {
            master.offsite().get_offsite_status(GetOffsiteStatusRequest {}).await
        })
        .await?)
    }

    /// Lists an instance's backups on a remote, the oldest first.
    pub(crate) async fn remote_backups(
        &self,
        remote: &str,
        instance: &str,
    ) -> Result<RemoteBackups, Refusal> {
        let request = ListRemoteBackupsRequest {
            remote: remote.to_owned(),
            instance: Some(instance.to_owned()),
            ..Default::default()
        };
        Ok(query(&self.master, request, async |master, it| master.offsite().list_remote_backups(it).await)
            .await?)
    }

    /// Lists all instances with their NICs and parameters, which costs more than [`Self::instances`].
    pub(crate) async fn whole_instances(&self) -> Result<Vec<InstanceInfo>, Refusal> {
        Ok(list_instances(&self.master, ListInstancesRequest::default()).await?)
    }

    /// Whether the user may use an ability such as `images` in a project. Only a project's members need it granted.
    pub(crate) async fn is_allowed(&self, project: &str, ability: &str) -> bool {
        let has = |it: ProjectInfo| {
            it.abilities.is_some_and(|it| it.all || it.names.iter().any(|name| name == ability))
        };
        !self.rights.roles.is_restricted() || self.project(project).await.is_ok_and(has)
    }

    pub(crate) async fn schedules(&self) -> Result<Vec<ScheduleInfo>, Refusal> {
        Ok(ask(&self.master, async |master| master.schedules().list_schedules(ListSchedulesRequest {}).await)
            .await?
            .schedules)
    }

    pub(crate) async fn groups(&self) -> Result<Vec<GroupInfo>, Refusal> {
        Ok(ask(&self.master, async |master| master.queries().list_groups(ListGroupsRequest::default()).await)
            .await?
            .groups)
    }

    async fn list_networks(&self, names: Vec<String>) -> Result<Vec<NetworkInfo>, Status> {
        let request = ListNetworksRequest { names };
        Ok(query(&self.master, request, async |master, it| master.queries().list_networks(it).await)
            .await?
            .networks)
    }

    pub(crate) async fn networks(&self) -> Result<Vec<NetworkInfo>, Refusal> {
        Ok(self.list_networks(Vec::new()).await?)
    }

    pub(crate) async fn network(&self, name: &str) -> Result<NetworkInfo, Refusal> {
        only(self.list_networks(vec![name.to_owned()]).await)
    }

    /// Lists security groups, with the counters of a named one.
    pub(crate) async fn security_groups(
        &self,
        name: Option<&str>,
    ) -> Result<ListSecurityGroupsResponse, Status> {
        let request = ListSecurityGroupsRequest {
            names: Vec::from_iter(name.map(str::to_owned)),
            counters: name.is_some(),
        };
        query(&self.master, request, async |master, it| master.firewall().list_security_groups(it).await)
            .await
    }

    pub(crate) async fn trash(&self) -> Result<Vec<muster_proto::v1::TrashEntryInfo>, Refusal> {
        let request = muster_proto::v1::ListTrashRequest {};
        Ok(query(&self.master, request, async |master, it| master.queries().list_trash(it).await)
            .await?
            .entries)
    }

    /// Returns a security group, and warnings about its counters.
    pub(crate) async fn security_group(
        &self,
        name: &str,
    ) -> Result<(SecurityGroupInfo, Vec<String>), Refusal> {
        let listed = self.security_groups(Some(name)).await;
        only(listed.map(|it| it.groups.into_iter().zip([it.warnings]).collect()))
    }

    pub(crate) async fn explain_connection(
        &self,
        request: ExplainConnectionRequest,
    ) -> Result<ConnectionVerdict, Status> {
        query(&self.master, request, async |master, it| master.firewall().explain_connection(it).await).await
    }
}

/// Returns the one object of a listing. If it is unknown, the master's message names it, unlike that of the remote API.
fn only<T>(listed: Result<Vec<T>, Status>) -> Result<T, Refusal> {
    match listed {
        Err(status) if status.code() == Code::NotFound => {
            Err(Refusal::new(http::StatusCode::NOT_FOUND, status.message()))
        }
        listed => listed?.pop().ok_or_else(Refusal::not_found),
    }
}
