//! The handshake with a master: stores the node's name and trust, kills stale guests, and cancels the runs of finished jobs.

use std::sync::{Arc, atomic::Ordering};

use muster_core::{calls::AliveJobs, names::NodeName};
use muster_host::{error_chain, lock};
use muster_proto::{transport::Peer, v1};
use tonic::Status;
use uuid::Uuid;

use super::{Agent, AgentError, blocking};
use crate::{Access, MasterContext, Trust};

impl Agent {
    /// A master says hello: it is taken or refused, guests of the past end, and all runs but those of its jobs. Gives what
    /// the parts answer, and the number of runs.
    ///
    /// # Errors
    /// As [`Agent::admit`].
    pub(crate) async fn hello(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        terms: (NodeName, Option<Trust>),
        alive: AliveJobs,
        present: Vec<(Uuid, u64)>,
    ) -> Result<(v1::HelloResponse, usize), Status> {
        let (agent, peer) = (Arc::clone(self), peer.clone());
        // Spawned: a caller that goes away must not let an older master key be written after a newer one.
        let taken = tokio::spawn(async move {
            let _turn = agent.turn.write().await;
            agent.check(&peer, context, Access::Greet).await?;
            agent.freezes.greeted(peer.connection())?;
            agent.leases.end(|lease| !lease.context.is_of_same_master(&context)).await;
            Ok::<_, Status>(agent.take_terms(&peer, terms).await?)
        });
        taken.await.map_err(|error| Status::internal(error.to_string()))??;
        let answer = self.greet_parts(present).await?;
        self.greeted.store(true, Ordering::Release);
        // So that what watches for a master before this one ends.
        self.changed();
        Ok((answer, self.end_others(alive).await))
    }

    /// What guests of the past write is worthless, and their instances run elsewhere.
    async fn greet_parts(self: &Arc<Self>, present: Vec<(Uuid, u64)>) -> Result<v1::HelloResponse, Status> {
        let agent = Arc::clone(self);
        let greeted = tokio::task::spawn_blocking(move || {
            let mut answer = v1::HelloResponse::default();
            agent.parts.iter().try_for_each(|part| part.greet(&present, &mut answer)).map(|()| answer)
        });
        let greeted = greeted.await.map_err(|error| Status::internal(error.to_string()))?;
        greeted.map_err(|error| {
            Status::unavailable(format!(
                "a stale guest may still be running on this node: {}",
                error_chain(&*error)
            ))
        })
    }

    /// By which name the cluster knows this node, and whom it is to trust from now on: both are on disk when this returns.
    async fn take_terms(
        self: &Arc<Self>,
        peer: &Peer,
        (name, trust): (NodeName, Option<Trust>),
    ) -> Result<(), AgentError> {
        if self.membership().is_none() {
            *lock(&self.name_told) = Some(name);
            return Ok(());
        }
        let Some(trust) = trust else { return Ok(()) };
        let agent = Arc::clone(self);
        let is_new = blocking(move || {
            agent.credentials.believe(&trust.ca_pem)?;
            Ok::<_, AgentError>(agent.members.take(name, trust.master_key)?)
        });
        if is_new.await? {
            tracing::warn!("the cluster has a new master key");
            let own = match peer {
                Peer::Tls { fingerprint, .. } => Some(*fingerprint),
                Peer::Unix { .. } | Peer::TlsAnonymous { .. } => None,
            };
            self.close_masters(own);
        }
        Ok(())
    }
}
