//! [`Master`]: the top-level structure that owns the parts of a running master.

use std::sync::{Arc, Mutex};

use muster_core::{
    groups::Group,
    hooks::HookPolicy,
    model::{Cluster, Node, RESUME_LIMIT_DEFAULT_MS},
    ops::Op,
};
use muster_host::{Config, lock};
use muster_replica::CommitError;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use uuid::Uuid;

use super::{events::event_hooks::Events, hosts::first_address, state::LeaderState};
use crate::{
    driver::job_log::JobLog,
    nodes::{Leadership, epoch::EPOCH_FIRST},
};

/// The port of node daemons, where the local node's is not known otherwise.
const NODE_PORT: u16 = 1811;

/// The whole master, for submissions and reactions to commits. Other code receives only the parts that it uses.
pub struct Master {
    pub(crate) config: Config,
    /// The uuid of the cluster that an init would make; drawn once.
    pub(crate) proposed: Uuid,
    pub(crate) term: Arc<LeaderState>,
    /// What scripts are told that is no operation.
    pub(crate) events: Arc<Events>,
    /// Where jobs that begin and end are told.
    pub(crate) job_log: JobLog,
    /// What shuts the doors of a cluster that was destroyed.
    pub(crate) farewell: Mutex<Option<JoinHandle<()>>>,
    /// Its commits reach nobody any more.
    pub(crate) lost: CancellationToken,
    /// Why the process ends, when it is an error.
    pub(crate) fatal: Mutex<Option<String>>,
}

impl Master {
    /// This daemon is the master no longer.
    pub(crate) fn lost(&self, reason: &CommitError) {
        tracing::warn!(%reason, "a commit failed");
        self.lost.cancel();
    }

    /// Ends the process with an error: the memory is ahead of the disk.
    pub(crate) fn fatal(&self, reason: &str) {
        tracing::error!(reason, "this daemon cannot continue");
        lock(&self.fatal).get_or_insert_with(|| reason.to_owned());
        self.term.handle.stop.cancel();
    }

    /// The cluster that an init would make, with this host as its first node.
    pub(crate) async fn new_cluster(&self, op: &Op) -> Result<Option<Box<Cluster>>, Status> {
        let Op::ClusterInit(init) = op else { return Ok(None) };
        let ip = match self.term.handle.view.cluster() {
            // The job will be refused, and that is the error to show.
            Some(_) => self.config.listen.ip(),
            None => first_address::choose(&self.config, init.address)
                .await
                .map_err(Status::failed_precondition)?,
        };
        if !self.term.handle.has_cluster() {
            // The local node is asked in the name of the cluster that is to be.
            let office =
                Leadership { cluster: Some(self.proposed), epoch: EPOCH_FIRST, ..Leadership::default() };
            self.term.handle.nodes.set_office(office);
        }
        let name = self.config.name.clone();
        let group = Group::first(self.proposed);
        let node = Node {
            uuid: Uuid::new_v4(),
            name: name.clone(),
            primary_ip: ip,
            secondary_ip: ip,
            port: NODE_PORT,
            offline: false,
            drained: false,
            out_of_service: None,
            hooks_only: false,
            master_candidate: true,
            group: group.uuid,
            tags: Default::default(),
            fingerprints: Vec::new(),
        };
        Ok(Some(Box::new(Cluster {
            uuid: self.proposed,
            name: init.name.clone(),
            serial: 0,
            master: name.clone(),
            hooks: HookPolicy { version: init.hooks_version, ..HookPolicy::default() },
            hypervisor: init.hypervisor,
            // The operation applies its own settings, once it has checked them.
            defaults: Default::default(),
            ganeti_compat: false,
            fence_command: None,
            master_address: None,
            allowed: Default::default(),
            resume_limit_ms: RESUME_LIMIT_DEFAULT_MS,
            tags: Default::default(),
            groups: [(group.uuid, group)].into(),
            networks: Default::default(),
            nodes: [(name, node)].into(),
            instances: Default::default(),
            exports: Default::default(),
            clients: Default::default(),
            cleanups: Default::default(),
            trash: Default::default(),
            images: Default::default(),
            roll: None,
            pools: Default::default(),
            backup_schedules: Default::default(),
            security_groups: Default::default(),
            offsite: Default::default(),
            transition: None,
            unconfirmed: Default::default(),
            is_upgrading: false,
            access: Default::default(),
        })))
    }
}
