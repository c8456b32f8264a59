//! Decides which certificates are accepted on the node's port.

use std::{net::IpAddr, sync::Arc};

use muster_proto::transport::{Admission, Certificate, IdentityKind, NotAdmitted, Role};

use crate::Agent;

/// The node's admission policy, which consults the agent on each request.
pub(crate) struct NodeAdmission(pub(crate) Arc<Agent>);

impl Admission for NodeAdmission {
    /// Of masters the one is let in that holds the key which this node obeys; who signed its certificate says nothing. Each
    /// call then checks the epoch, and answers a master of the past by FAILED_PRECONDITION: a refusal here would look as if
    /// the node was not reached, which denies nothing (hook rule R3).
    fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted> {
        let Some(member) = self.0.membership() else {
            return Err("this node is not in a cluster".into());
        };
        if certificate.identity.cluster != member.cluster {
            return Err(format!("cluster: this node belongs to cluster {}", member.cluster).into());
        }
        match certificate.identity.kind {
            IdentityKind::Master { .. } if certificate.key == member.master_key => Ok(Role::Master),
            IdentityKind::Master { .. } => Err(NotAdmitted::from(format!(
                "this node trusts a different master key, {}. If the caller is the legitimate master, run on \
                 this node, as root: muster-noded trust-master KEY (gnt-cluster info shows KEY)",
                member.master_key
            ))
            .with_epoch_seen(member.epoch_seen)),
            IdentityKind::Node { .. } => Err("a node does not accept calls from other nodes".into()),
            IdentityKind::Client { .. } => match self.0.facts().client(&certificate.fingerprint) {
                Some(role) => Ok(role.into()),
                None => Err("it is unknown to this node or was revoked".into()),
            },
        }
    }

    fn is_member(&self, address: IpAddr) -> bool {
        self.0.facts().is_member(address)
    }
}
