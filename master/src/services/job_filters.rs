//! The service that lists and changes the job filters.

use muster_core::engine::FilterRule;
use muster_proto::{
    convert::fields,
    v1::{self, job_filter_service_server::JobFilterService},
};
use tonic::{Request, Response, Status};

use super::access::ClientRequest;
use crate::{
    driver::{Command, FilterChange, FilterRefusal},
    leader::cluster_handle::ClusterHandle,
};

type Answer = Result<Response<v1::JobFilterList>, Status>;

pub(crate) struct JobFilters(pub(crate) ClusterHandle);

impl JobFilters {
    async fn list_after(&self, change: Option<FilterChange>) -> Answer {
        if change.is_some() && self.0.view.cluster().is_none() {
            return Err(Status::failed_precondition("there is no cluster yet: run gnt-cluster init"));
        }
        let rules =
            self.0.ask(|reply| Command::JobFilters(change, reply)).await?.map_err(|why| match why {
                FilterRefusal::Invalid(_) => Status::invalid_argument(why.to_string()),
                FilterRefusal::Unknown(_) => Status::not_found(why.to_string()),
                FilterRefusal::Full => Status::failed_precondition(why.to_string()),
            })?;
        Ok(Response::new(v1::JobFilterList { filters: rules.into_iter().map(Into::into).collect() }))
    }
}

impl JobFilterService for JobFilters {
    async fn list_job_filters(&self, _: Request<v1::ListJobFiltersRequest>) -> Answer {
        self.list_after(None).await
    }

    async fn put_job_filter(&self, request: Request<v1::JobFilter>) -> Answer {
        let user = ClientRequest::of(&request)?.user();
        ClientRequest::of(&request)?.audit(|it| it.target.clone_from(&request.get_ref().uuid));
        let rule = FilterRule { user, ..request.into_inner().try_into()? };
        self.list_after(Some(FilterChange::Put(rule))).await
    }

    async fn delete_job_filter(&self, request: Request<v1::DeleteJobFilterRequest>) -> Answer {
        let uuid = fields::uuid("uuid", &request.get_ref().uuid)?;
        ClientRequest::of(&request)?.audit(|it| it.target = uuid.to_string());
        self.list_after(Some(FilterChange::Delete(uuid))).await
    }
}
