//! Changes the trusted master key, and disconnects the holders of other keys.

use std::sync::Arc;

use muster_proto::transport::Fingerprint;

use super::{Agent, AgentError, blocking};

impl Agent {
    /// Obeys the holder of another master key from now on: root on this host says so.
    pub(crate) async fn trust_master(self: &Arc<Self>, master_key: Fingerprint) -> Result<(), AgentError> {
        let agent = Arc::clone(self);
        blocking(move || agent.members.trust(master_key)).await?;
        self.leases.end(|_| true).await;
        self.close_masters(None);
        tracing::warn!(%master_key, "root on this host changed the trusted master key");
        Ok(())
    }

    /// Closes the connections of masters, but for one: what was begun by the holder of another key ends.
    pub(super) fn close_masters(&self, but: Option<Fingerprint>) {
        let clients = self.facts.clients();
        self.connections().retain(|open| clients.contains(open) || Some(*open) == but);
    }
}
