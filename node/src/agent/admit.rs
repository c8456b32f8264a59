//! Admits or refuses a master's calls, by caller, epoch, handshake and freeze state.

use std::sync::{Arc, atomic::Ordering};

use muster_proto::transport::{Peer, Role};
use tokio::sync::RwLockReadGuard;
use tonic::Status;

use super::Agent;
use crate::{Access, MasterContext};

impl Agent {
    /// Whether a call's epoch is still the newest: for calls that go on for long.
    pub(crate) fn is_current(&self, context: &MasterContext) -> bool {
        self.members.is_current(context)
    }

    /// Whether a long call may go on.
    ///
    /// # Errors
    /// FAILED_PRECONDITION when a newer master has called; UNAVAILABLE when this daemon stops.
    pub fn ensure_current_master(&self, context: &MasterContext) -> Result<(), Status> {
        if !self.is_current(context) {
            return Err(Status::failed_precondition("epoch: a newer master has contacted this node"));
        }
        if self.stopping().is_cancelled() {
            return Err(Status::unavailable("the node daemon is stopping"));
        }
        Ok(())
    }

    /// Takes or refuses a call (hook rule R3). To be held until what the call does has begun.
    ///
    /// # Errors
    /// FAILED_PRECONDITION by the rule of [`crate::check`]; INTERNAL when the disk fails; UNAVAILABLE when this daemon was
    /// frozen and the caller must say hello first.
    pub async fn admit(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        access: Access,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let turn = self.turn.read().await;
        self.check(peer, context, access).await?;
        Ok(turn)
    }

    /// Takes or refuses a call to the backends: as [`Agent::admit`], and none before a master has greeted this daemon.
    /// Until then it may hold guests that are of the past.
    ///
    /// # Errors
    /// As there; UNAVAILABLE before the first greeting.
    pub async fn admit_greeted(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        access: Access,
    ) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let turn = self.admit(peer, context, access).await?;
        match self.greeted.load(Ordering::Acquire) {
            true => Ok(turn),
            false => Err(Status::unavailable(
                "the node daemon has just started and is waiting for a master's handshake",
            )),
        }
    }

    pub(super) async fn check(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        access: Access,
    ) -> Result<(), Status> {
        let is_local = match peer {
            Peer::Unix { .. } => true,
            Peer::Tls { role: Role::Master, .. } => false,
            Peer::Tls { .. } => {
                return Err(Status::permission_denied(format!("{peer} is not a master")));
            }
            Peer::TlsAnonymous { .. } => {
                return Err(Status::unauthenticated("the caller has no certificate"));
            }
        };
        if !self.members.admits_as_it_is(&context, access) {
            let agent = Arc::clone(self);
            let admitted =
                tokio::task::spawn_blocking(move || agent.members.admit(&context, is_local, access)).await;
            admitted.map_err(|error| Status::internal(error.to_string()))??;
        }
        if self.membership().is_none() {
            self.forget_previous_cluster(context.cluster).await?;
        }
        // Last, so that hardly any time is left for a freeze between this and what the call does.
        self.freezes.check(peer.connection(), access)
    }
}
