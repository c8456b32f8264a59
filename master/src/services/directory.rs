//! The service that shows callers, projects, users, tokens and grants, and ends sessions. Operations change the others.

use std::{path::PathBuf, sync::Arc};

use muster_core::{
    access::{CallerKind, Project},
    names::ProjectName,
};
use muster_proto::{
    convert::access as convert,
    transport::refusal_status,
    v1::{self, access_service_server::AccessService},
};
use tonic::{Request, Response, Status};

use super::access::{ClientRequest, oidc};
use crate::leader::state::LeaderState;

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct AccessGrpc {
    pub(super) term: Arc<LeaderState>,
    pub(super) store: PathBuf,
}

impl AccessService for AccessGrpc {
    async fn get_caller(&self, request: Request<v1::GetCallerRequest>) -> Answer<v1::GetCallerResponse> {
        let (call, cluster) = (ClientRequest::of(&request)?, self.term.handle.view.cluster());
        let rights = &call.who.rights;
        let roles = rights.projects.iter().filter_map(|(uuid, role)| {
            Some((cluster.as_ref()?.project(*uuid)?.name.to_string(), role.as_str().to_owned()))
        });
        Ok(Response::new(v1::GetCallerResponse {
            caller: Some((&call.who.caller).into()),
            cluster_role: convert::role_name(rights.cluster),
            project_roles: roles.collect(),
            administered_projects: Vec::from_iter(
                rights
                    .administered
                    .iter()
                    .filter_map(|uuid| Some(cluster.as_ref()?.project(*uuid)?.name.to_string())),
            ),
            view: match call.is_confined() {
                true => {
                    rights.projects.keys().fold("projects".to_owned(), |key, uuid| format!("{key}/{uuid}"))
                }
                false => "cluster".to_owned(),
            },
        }))
    }

    async fn list_projects(
        &self,
        request: Request<v1::ListProjectsRequest>,
    ) -> Answer<v1::ListProjectsResponse> {
        let (call, cluster) = (ClientRequest::of(&request)?, self.term.handle.cluster()?);
        let rights = &call.who.rights;
        let backups = cluster.backup_usage(cluster.exports.values());
        let info = |project: &Project| v1::ProjectInfo {
            caller_role: convert::role_name(rights.role_in(project.uuid)),
            ..convert::project_info(&cluster, project, backups.get(&project.uuid).copied().unwrap_or(0))
        };
        let named = |name: &String| {
            let name =
                ProjectName::parse(name).map_err(|error| Status::invalid_argument(error.to_string()))?;
            let project = cluster
                .visible_project(rights, &name)
                .map_err(|why| refusal_status(tonic::Code::NotFound, why))?;
            let nodes = cluster
                .nodes
                .values()
                .filter(|it| !it.offline && !it.hooks_only && project.node_groups.contains(&it.group));
            Ok(v1::ProjectInfo { nodes: nodes.map(|it| it.name.to_string()).collect(), ..info(project) })
        };
        let mut projects = request.get_ref().names.iter().map(named).collect::<Result<Vec<_>, Status>>()?;
        if projects.is_empty() {
            projects.extend(cluster.projects_of(rights).map(info));
            projects.sort_by(|one, other| one.name.cmp(&other.name));
        }
        Ok(Response::new(v1::ListProjectsResponse { projects }))
    }

    async fn list_access(&self, request: Request<v1::ListAccessRequest>) -> Answer<v1::ListAccessResponse> {
        let (call, cluster) = (ClientRequest::of(&request)?, self.term.handle.cluster()?);
        Ok(Response::new(super::access_list::list(&self.term, &call, &cluster)))
    }

    async fn check_oidc(&self, _: Request<v1::CheckOidcRequest>) -> Answer<v1::CheckOidcResponse> {
        let cluster = self.term.handle.cluster()?;
        let Some((provider, _)) = &cluster.access.oidc else {
            return Err(Status::failed_precondition("single sign-on is not configured"));
        };
        let (warnings, error) = match oidc::check(provider).await {
            Ok(warnings) => (warnings, String::new()),
            Err(status) => (Vec::new(), status.message().to_owned()),
        };
        Ok(Response::new(v1::CheckOidcResponse {
            error,
            warnings,
            failed_logins: self.term.failed_logins.list(),
        }))
    }

    async fn end_sessions(
        &self,
        request: Request<v1::EndSessionsRequest>,
    ) -> Answer<v1::EndSessionsResponse> {
        let subject = convert::subject("subject", &request.get_ref().subject)?;
        ClientRequest::of(&request)?.audit(|it| it.target = subject.to_string());
        let is_stored = subject.kind == CallerKind::Password
            && self.term.handle.cluster()?.access.user(&subject.name).is_some();
        if !is_stored && subject.kind != CallerKind::Oidc {
            return Err(Status::not_found(format!(
                "{subject} is neither a user of the cluster nor oidc:NAME"
            )));
        }
        let ended = self.term.sessions.end_all(&self.term.handle, &subject).await?;
        Ok(Response::new(v1::EndSessionsResponse { ended: ended.try_into().unwrap_or(u32::MAX) }))
    }

    async fn logout(&self, request: Request<v1::LogoutRequest>) -> Answer<v1::LogoutResponse> {
        let call = ClientRequest::of(&request)?;
        let hash = call.session().ok_or_else(|| Status::failed_precondition("this caller has no session"))?;
        self.term.sessions.end(&self.term.handle, hash).await?;
        Ok(Response::new(v1::LogoutResponse {}))
    }

    async fn search_audit(
        &self,
        request: Request<v1::SearchAuditRequest>,
    ) -> Answer<v1::SearchAuditResponse> {
        super::audit::search(&self.term.handle, self.store.clone(), request.into_inner())
            .await
            .map(Response::new)
    }
}
