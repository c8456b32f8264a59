//! `gnt-cluster notify`.

use std::sync::Arc;

use muster_proto::{
    convert::operation,
    v1::{self, notification_service_server::NotificationService},
};
use tonic::{Request, Response, Status};

use super::access::{ClientRequest, change_hooks};
use crate::leader::{
    events::notifications::{self, Target, Verb},
    state::LeaderState,
};

pub(super) struct Notifications(pub(super) Arc<LeaderState>);

type Answer = Result<Response<v1::TargetInfo>, Status>;

impl Notifications {
    async fn ask_guards(
        &self,
        call: &ClientRequest,
        name: &str,
        target: &Target,
        verb: Verb,
        reason: &str,
    ) -> Result<(), Status> {
        let reason = operation::reason(reason.to_owned())?;
        call.audit_reason(&reason);
        let stored = self.0.notifier.get(name).ok();
        let change = target.change(&*self.0.handle.cluster()?, name, stored.as_ref(), verb, reason);
        change_hooks::ask(call, &change).await
    }

    /// Finds the target of a request, and asks the guards.
    async fn approved(&self, request: &Request<v1::TargetRequest>, verb: Verb) -> Result<Target, Status> {
        let (call, name) = (ClientRequest::of(request)?, &request.get_ref().name);
        call.audit(|entry| entry.target.clone_from(name));
        let target = self.0.notifier.get(name)?;
        self.ask_guards(&call, name, &target, verb, &request.get_ref().reason).await?;
        Ok(target)
    }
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
        let call = ClientRequest::of(&request)?;
        call.audit(|entry| entry.target.clone_from(&request.get_ref().name));
        let mut changed = Vec::from_iter(request.get_ref().settings.keys().cloned());
        changed.sort();
        let request = request.into_inner();
        let target = self.0.notifier.preview(&self.0.handle, &request)?;
        let reason = request.reason.clone();
        self.ask_guards(&call, &request.name, &target, Verb::Set, &reason).await?;
        let info = self.0.notifier.set(&self.0.handle, request, &target).await?;
        let shown = changed
            .iter()
            .map(|name| format!("{name}={}", info.settings.get(name).map_or("", String::as_str)));
        call.audit(|entry| entry.detail = Vec::from_iter(shown).join(" "));
        call.audit_reason(&reason);
        Ok(Response::new(info))
    }

    async fn remove_target(&self, request: Request<v1::TargetRequest>) -> Answer {
        self.approved(&request, Verb::Remove).await?;
        self.0.notifier.remove(&self.0.handle, &request.get_ref().name).await.map(Response::new)
    }

    async fn test_target(&self, request: Request<v1::TargetRequest>) -> Answer {
        let target = self.approved(&request, Verb::Test).await?;
        notifications::test(&self.0.notifier, &self.0.handle, request.get_ref(), target)
            .await
            .map(Response::new)
    }
}
