//! The service that translates an OVF descriptor, so that every client gets the same instance from it.

use std::path::Path;

use muster_core::ovf;
use muster_host::{UserFile, error_chain};
use muster_proto::{
    convert::operation::ovf::read_request,
    v1::{self, ovf_service_server::OvfService},
};
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};

use crate::leader::cluster_handle::ClusterHandle;

pub(super) struct Ovf(pub(super) ClusterHandle);

impl OvfService for Ovf {
    async fn plan_ovf_import(
        &self,
        request: Request<v1::PlanOvfImportRequest>,
    ) -> Result<Response<v1::OvfImportPlan>, Status> {
        let ((bytes, request), cluster) = (read_request(request.into_inner())?, self.0.cluster()?);
        let planning = spawn_blocking(move || {
            let file =
                UserFile::decode(Path::new("the descriptor"), bytes).map_err(|error| error_chain(&error))?;
            ovf::plan(file.text(), &request, &cluster.defaults.hv).map_err(|error| error.to_string())
        });
        let plan = planning.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(plan.map_err(Status::invalid_argument)?.into()))
    }
}
