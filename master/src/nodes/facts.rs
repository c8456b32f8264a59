//! Distribution of the cluster's facts to nodes: immediately when scripts are waiting for them, otherwise in the
//! background. Only the newest facts are sent, with one push per node at a time.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use muster_core::{access_register::Register, hypervisor::HypervisorKind, model::Cluster};
use muster_host::{Level, tasks};
use muster_proto::{convert::hooks::version_to_wire, v1};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    client::{FACTS_UNKNOWN, NodeClient},
    error::CallError,
    link::Link,
    watch::name_hash,
};

/// Between two pushes in the background there is so many times what the first one took: the more there is to be sent, the more
/// commits one push stands for.
const PUSH_PAUSE: u32 = 10;
/// Background pushes are spread over this much time for each node. The facts list all nodes, so pushing each commit to each
/// node at once would cost the square of their number. A change of access does not wait.
const SPREAD_PER_NODE: Duration = Duration::from_millis(20);
/// Pause before facts that a connected node did not take are sent again.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The facts that scripts may see of a configuration, and its register of access.
pub(super) fn facts_of(cluster: &Cluster, level: Level) -> v1::Facts {
    let register = || v1::AccessRegister {
        digests: Register::of(cluster).0.into_iter().collect(),
        ..v1::AccessRegister::default()
    };
    v1::Facts {
        access: (level == Level::CURRENT).then(register),
        simulate_load: cluster.hypervisor == HypervisorKind::Fake,
        serial: cluster.serial,
        cluster_name: cluster.name.as_str().to_owned(),
        master_node: cluster.master.as_str().to_owned(),
        nodes: cluster
            .nodes
            .values()
            .map(|node| v1::NodeFact {
                name: node.name.as_str().to_owned(),
                primary_ip: node.primary_ip.to_string(),
                secondary_ip: node.secondary_ip.to_string(),
            })
            .collect(),
        instances: cluster.instances.keys().map(|name| name.as_str().to_owned()).collect(),
        clients: cluster
            .clients
            .values()
            .map(|client| v1::AcceptedClient {
                fingerprint: client.fingerprint.clone(),
                role: client.role.as_str().to_owned(),
            })
            .collect(),
        hooks_version: Some(version_to_wire(cluster.hooks.version)),
        master_ip: cluster.master_address.as_ref().map(|address| address.ip.ip().to_string()),
        master_netdev: cluster.master_address.as_ref().map(|address| address.netdev.clone()),
    }
}

impl NodeClient {
    /// Sends the newest facts if the node has others.
    pub(super) async fn bring_facts(&self, link: &Arc<Link>) -> Result<(), CallError> {
        let _one_at_a_time = self.inner.facts_gate.lock().await;
        let Some(facts) = self.inner.shared.facts() else { return Ok(()) };
        if self.inner.facts_acked.load(Ordering::Acquire) == facts.serial {
            return Ok(());
        }
        let request = v1::PutFactsRequest {
            context: Some(self.inner.shared.context()),
            facts: Some(facts.as_ref().clone()),
        };
        link.agent().put_facts(request).await.map_err(|status| self.inner.shared.error(&status))?;
        link.answered();
        self.inner.facts_acked.store(facts.serial, Ordering::Release);
        Ok(())
    }

    /// Brings facts whenever there are new ones or a new connection, until it is stopped.
    pub(super) async fn push_facts(self, stop: CancellationToken) {
        let mut facts = self.inner.shared.facts_serial.subscribe();
        let mut ups = self.inner.ups.subscribe();
        let mut urgent = self.inner.shared.urgent_facts.subscribe();
        loop {
            tasks::pass();
            tokio::select! {
                () = stop.cancelled() => return,
                _ = urgent.changed() => {}
                () = sleep(self.push_delay()) => {}
            }
            // Looked at after the marks were set: what changes from now on wakes this up again.
            facts.mark_unchanged();
            ups.mark_unchanged();
            let began = Instant::now();
            let retry = tokio::select! {
                () = stop.cancelled() => return,
                behind = self.push_facts_once() => behind,
            };
            let pause_ends = Instant::now() + began.elapsed() * PUSH_PAUSE;
            tokio::select! {
                () = stop.cancelled() => return,
                changed = tasks::idle(facts.changed()) => if changed.is_err() { return },
                _ = ups.changed() => {}
                () = sleep(RETRY_PAUSE), if retry => {}
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep_until(pause_ends) => {}
            }
        }
    }

    /// Returns this node's place in the time over which background pushes are spread. A node without facts does not wait.
    fn push_delay(&self) -> Duration {
        let nodes = self.inner.shared.settings.view.cluster().map_or(0, |cluster| cluster.nodes.len());
        match self.inner.facts_acked.load(Ordering::Acquire) {
            0 | FACTS_UNKNOWN => Duration::ZERO,
            _ => {
                SPREAD_PER_NODE * (name_hash(self.name().as_str()) % u32::try_from(nodes).unwrap_or(1).max(1))
            }
        }
    }

    /// Returns whether the node is connected and still behind.
    async fn push_facts_once(&self) -> bool {
        // Without a connection there is nothing to do: the watch makes one, and that wakes the push.
        let Some(link) = self.up() else { return false };
        match timeout(self.inner.shared.limits().unary, self.bring_facts(&link)).await {
            Ok(Ok(())) => false,
            Ok(Err(error)) => {
                tracing::debug!(node = %self.name(), %error, "could not send facts");
                if matches!(error, CallError::NotReached(_)) {
                    self.lost(&link, &error.to_string());
                }
                true
            }
            Err(_) => {
                tracing::debug!(node = %self.name(), "could not send facts: no response");
                true
            }
        }
    }
}
