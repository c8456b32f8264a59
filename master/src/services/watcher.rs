//! The service that shows automatic restarts and recoveries, and pauses and continues them.

use std::{sync::Arc, time::Duration};

use muster_core::{
    ops::{ClusterReconcile, Op},
    params::{BeParams, OnFailure, resolve},
    text::duration,
};
use muster_host::wall_clock_ms;
use muster_proto::{
    convert::fields,
    v1::{self, watcher_service_server::WatcherService},
};
use tonic::{Request, Response, Status};

use crate::leader::{
    cluster_handle::ClusterHandle,
    guests::{
        comparison::{Scope, Survey},
        recovery::Recovery,
        watcher::Watcher,
    },
    reconcile::millis,
};

/// A longer pause is a mistake: `on_failure=none` turns restarts off.
const PAUSE_MS_MAX: u64 = 366 * 24 * 3_600_000;
/// The most instances in one answer; `gnt-instance list` has the rest.
const WAITING_MAX: usize = 1000;

pub(super) struct WatcherGrpc {
    pub(super) handle: ClusterHandle,
    pub(super) watcher: Arc<Watcher>,
    pub(super) recovery: Arc<Recovery>,
}

impl WatcherService for WatcherGrpc {
    async fn get_watcher(
        &self,
        _: Request<v1::GetWatcherRequest>,
    ) -> Result<Response<v1::WatcherInfo>, Status> {
        self.info().map(Response::new)
    }

    async fn compare_with_nodes(
        &self,
        request: Request<v1::CompareWithNodesRequest>,
    ) -> Result<Response<v1::CompareWithNodesResponse>, Status> {
        let names = request.get_ref().instances.iter().map(|it| fields::instance("instances", it));
        // Short names mean the same as in the operation.
        let mut op =
            Op::from(ClusterReconcile { instances: names.collect::<Result<_, _>>()?, ..Default::default() });
        op.write_out_names(&*self.handle.cluster()?);
        let Op::ClusterReconcile(op) = op else { unreachable!("only its names have changed") };
        let survey = Survey::take(&self.handle, Scope::Named(&op.instances)).await?;
        Ok(Response::new(survey.response()))
    }

    async fn set_watcher(
        &self,
        request: Request<v1::SetWatcherRequest>,
    ) -> Result<Response<v1::WatcherInfo>, Status> {
        let v1::SetWatcherRequest { pause_ms } = *request.get_ref();
        super::access::ClientRequest::of(&request)?.audit(|it| it.detail = format!("pause_ms {pause_ms}"));
        if pause_ms > PAUSE_MS_MAX {
            return Err(Status::invalid_argument(format!(
                "cannot pause the watcher for {}: the limit is {}; to turn restarts off, run `gnt-cluster modify -B \
                 on_failure=none`",
                duration(pause_ms),
                duration(PAUSE_MS_MAX)
            )));
        }
        self.handle.cluster()?;
        self.watcher.set_pause(&self.handle, Duration::from_millis(pause_ms)).await?;
        if pause_ms == 0 && self.recovery.is_suspended() {
            self.recovery.resume(&self.handle).await?;
        }
        match pause_ms {
            0 => tracing::info!("the watcher continues"),
            _ => tracing::info!(length = duration(pause_ms), "the watcher is paused"),
        }
        self.info().map(Response::new)
    }
}

impl WatcherGrpc {
    fn info(&self) -> Result<v1::WatcherInfo, Status> {
        let cluster = self.handle.cluster()?;
        let names = self.watcher.waiting();
        let waiting = names.iter().take(WAITING_MAX).filter_map(|name| {
            let instance = cluster.instances.get(name)?;
            let restart = Some(self.watcher.restart_info(&self.handle, &cluster, instance)?);
            Some(v1::WaitingInstance {
                name: name.to_string(),
                primary: instance.primary.to_string(),
                restart,
            })
        });
        let defaults: BeParams = resolve(&[&cluster.defaults.be]);
        let waits = self.recovery.waits();
        Ok(v1::WatcherInfo {
            recovery_suspended: self.recovery.is_suspended(),
            node_recoveries: waits
                .nodes
                .iter()
                .map(|(name, text)| (name.to_string(), text.clone()))
                .collect(),
            instance_recoveries: waits
                .instances
                .iter()
                .take(WAITING_MAX)
                .map(|(name, text)| (name.to_string(), text.clone()))
                .collect(),
            paused_until_ms: self
                .watcher
                .paused_for()
                .map(|rest| wall_clock_ms().saturating_add(millis(rest))),
            restarts_by_default: defaults.on_failure != OnFailure::None,
            waiting: waiting.collect(),
            waiting_omitted: u64::try_from(names.len().saturating_sub(WAITING_MAX)).unwrap_or(u64::MAX),
        })
    }
}
