//! Requests and installs the node's certificates. Installing the first one makes the node a member.

use std::sync::Arc;

use muster_core::names::NodeName;
use muster_proto::transport::Fingerprint;
use uuid::Uuid;

use super::{Agent, AgentError, blocking};
use crate::{Credentials, Enrolment, Keys, MasterContext, Membership, Requests, Signed, Subject};

impl Agent {
    /// Makes new keys and gives signing requests for them.
    pub(crate) async fn make_signing_request(self: &Arc<Self>) -> Result<Requests, AgentError> {
        let (agent, name) = (Arc::clone(self), self.node_name());
        blocking(move || agent.credentials.make_requests(name.as_str(), agent.runs_guests)).await
    }

    /// Takes the certificates for the newest keys: the node's first, or those that follow others. A repeat is fine.
    pub(crate) async fn install_certificate(
        self: &Arc<Self>,
        context: MasterContext,
        name: NodeName,
        master_key: Fingerprint,
        signed: Signed,
    ) -> Result<String, AgentError> {
        let agent = Arc::clone(self);
        let fingerprint = blocking(move || {
            let member = agent.members.get();
            let subject =
                Subject { cluster: context.cluster, node: member.as_ref().map(|member| member.node) };
            if let Some(current) = agent.credentials.current(&signed.certificate_pem) {
                return Ok::<_, AgentError>(current.to_string());
            }
            let checked = Credentials::check(signed, agent.credentials.next_keys()?, subject, &name)?;
            agent.credentials.store(&checked)?;
            let fingerprint = checked.fingerprint.to_string();
            match member {
                Some(_) => {
                    agent.members.take(name, master_key)?;
                }
                None => {
                    let (node, context) = (checked.node, Some(&context));
                    let member = Membership::new(subject.cluster, node, name, master_key, context);
                    agent.members.enter(member)?;
                    Enrolment::remove(&agent.enrolment_path())?;
                }
            }
            agent.credentials.activate(checked)?;
            Ok(fingerprint)
        })
        .await?;
        self.changed();
        Ok(fingerprint)
    }

    /// Makes the node a member by the certificates that a request to join has brought.
    pub(crate) async fn enter_by_enrolment(
        &self,
        cluster: Uuid,
        node: Uuid,
        name: NodeName,
        master_key: Fingerprint,
        signed: Signed,
        keys: Keys,
    ) -> Result<(), AgentError> {
        // Calls of a cluster that this host was in, or that was being made on it.
        self.forget_calls(&mut *self.calls_cluster.lock().await, cluster).await?;
        let subject = Subject { cluster, node: Some(node) };
        // Short file work, once in the life of a node.
        let checked = Credentials::check(signed, keys, subject, &name)?;
        self.credentials.store(&checked)?;
        self.members.enter(Membership::new(cluster, node, name, master_key, None))?;
        Enrolment::remove(&self.enrolment_path())?;
        self.credentials.activate(checked)?;
        self.host.look_soon();
        tracing::info!(%cluster, %node, "this host joined the cluster");
        Ok(())
    }
}
