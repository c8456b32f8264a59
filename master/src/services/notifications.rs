//! `gnt-cluster notify`.

use std::sync::Arc;

use muster_proto::v1::{self, notification_service_server::NotificationService};
use tonic::{Request, Response, Status};

use super::access::Call;
use crate::leader::{notifications, state::LeaderState};

pub(super) struct Notifications(pub(super) Arc<LeaderState>);

type Answer = Result<Response<v1::TargetInfo>, Status>;

fn audited_name(request: &Request<v1::TargetRequest>) -> Result<&str, Status> {
    Call::of(request)?.audit(|entry| entry.target.clone_from(&request.get_ref().name));
    Ok(&request.get_ref().name)
}

impl NotificationService for Notifications {
    async fn list_targets(
        &self,
        _: Request<v1::ListTargetsRequest>,
    ) -> Result<Response<v1::ListTargetsResponse>, Status> {
        Ok(Response::new(v1::ListTargetsResponse {
            targets: self.0.notifier.list(&*self.0.handle.cluster()?),
        }))
    }

    async fn set_target(&self, request: Request<v1::SetTargetRequest>) -> Answer {
        let call = Call::of(&request)?;
        call.audit(|entry| entry.target.clone_from(&request.get_ref().name));
        let mut changed = Vec::from_iter(request.get_ref().settings.keys().cloned());
        changed.sort();
        let info = self.0.notifier.set(&self.0.handle, request.into_inner()).await?;
        let shown = changed
            .iter()
            .map(|name| format!("{name}={}", info.settings.get(name).map_or("", String::as_str)));
        call.audit(|entry| entry.detail = Vec::from_iter(shown).join(" "));
        Ok(Response::new(info))
    }

    async fn remove_target(&self, request: Request<v1::TargetRequest>) -> Answer {
        self.0.notifier.remove(&self.0.handle, audited_name(&request)?).await.map(Response::new)
    }

    async fn test_target(&self, request: Request<v1::TargetRequest>) -> Answer {
        notifications::test(&self.0.notifier, &self.0.handle, audited_name(&request)?)
            .await
            .map(Response::new)
    }
}
