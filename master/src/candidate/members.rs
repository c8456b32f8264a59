//! Membership changes of the Raft group, made by the master.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use muster_core::names::NodeName;
use muster_host::error_chain;
use muster_proto::{
    transport::{Fingerprint, TlsState, describe},
    v1::{self, master_service_client::MasterServiceClient},
};
use muster_replica::{Contact, Member, ReplicaError};
use tokio::time::timeout;
use uuid::Uuid;

use super::{Candidate, wire};

/// An election, or a short cut, is waited for; then people are told.
const MAJORITY_PATIENCE: Duration = Duration::from_secs(10);
/// A copy of a large store on a slow network arrives within this time.
const ADD_LIMIT: Duration = Duration::from_secs(600);
/// A daemon answers an invitation within this time; one that forgets an older copy first is asked again.
const INVITE_LIMIT: Duration = Duration::from_secs(10);
const INVITE_PAUSE: Duration = Duration::from_millis(200);
/// One that is dismissed may be gone: nobody waits long for it.
const DISMISS_LIMIT: Duration = Duration::from_secs(2);

/// The master daemon on a node's host, as it describes itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MasterDaemon {
    /// Its uuid in the group of master candidates.
    member: Uuid,
    /// Of its public key.
    key: Fingerprint,
    port: u16,
}

impl MasterDaemon {
    /// `None` for one that makes no sense.
    pub(crate) fn parse(wire: &v1::MasterDaemon) -> Option<Self> {
        let port = u16::try_from(wire.port).ok().filter(|port| *port != 0)?;
        Some(MasterDaemon { member: wire.member.parse().ok()?, key: wire.key.parse().ok()?, port })
    }
}

/// The state of one host's store replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CopyState {
    /// Changes that it has.
    pub(crate) position: u64,
    /// Changes that it lacks.
    pub(crate) behind: u64,
    pub(crate) votes: bool,
    pub(crate) answers: bool,
}

/// An error in changing the membership of the Raft group.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberError {
    /// The daemon does not answer, or says no.
    #[error(
        "muster-masterd on {node} is unreachable from the master, or refused to become a master candidate: {why}"
    )]
    Invitation { node: NodeName, why: String },
    /// They would go on with the old list.
    #[error(
        "these master candidates are not responding: {}; start muster-masterd there first, or remove them: gnt-node \
         modify --master-candidate no NODE",
        .0.join(", ")
    )]
    Away(Vec<String>),
    /// The library, or the other members.
    #[error(transparent)]
    Replica(ReplicaError),
    /// This daemon has no group.
    #[error("this host is not in a Raft group of master candidates")]
    NoGroup,
    /// Nobody to hand over to.
    #[error("{0} has no store replica")]
    NoMember(NodeName),
}

impl From<ReplicaError> for MemberError {
    fn from(error: ReplicaError) -> Self {
        if let ReplicaError::Away(nodes) = error { Self::Away(nodes) } else { Self::Replica(error) }
    }
}

impl Candidate {
    /// The copies, by the nodes on whose hosts they are.
    pub(crate) fn copies(&self) -> BTreeMap<String, CopyState> {
        let (own, state) = (self.id(), self.state());
        let newest = state.members.values().filter_map(|member| member.matched).max().unwrap_or_default();
        let copy = |(id, member): (Uuid, Member)| {
            let position = member.matched.unwrap_or_default();
            let answers = id == own || self.connections.answers(id);
            let copy = CopyState { position, behind: newest - position, votes: member.votes, answers };
            (member.contact.node, copy)
        };
        state.members.into_iter().map(copy).collect()
    }

    /// Why this master can commit nothing, when that has been so for a while.
    pub(crate) fn no_majority(&self) -> Option<String> {
        let age = self.replica()?.quorum_age()?;
        (age > MAJORITY_PATIENCE).then(|| {
            let copies = self.copies();
            let silent = copies.iter().filter(|(_, copy)| !copy.answers).map(|(node, _)| node.as_str());
            format!(
                "cannot make changes without a quorum: more than half of the master candidates must respond, and \
                 these do not: {}",
                silent.collect::<Vec<_>>().join(", ")
            )
        })
    }

    /// Gives a host a copy of the configuration; it is a member when this returns. One that is a member already gets this address.
    pub(crate) async fn add(
        &self,
        cluster: Uuid,
        node: &NodeName,
        address: IpAddr,
        daemon: &MasterDaemon,
        master: &TlsState,
    ) -> Result<(), MemberError> {
        let replica = self.replica().ok_or(MemberError::NoGroup)?;
        let contact = Contact {
            node: node.to_string(),
            address: std::net::SocketAddr::new(address, daemon.port).to_string(),
            key: daemon.key.to_string(),
        };
        let stale: Vec<Uuid> = {
            let members = replica.state().members.into_iter();
            members
                .filter(|(id, old)| old.contact.node == contact.node && *id != daemon.member)
                .map(|(id, _)| id)
        }
        .collect();
        let members = replica.state().members;
        let keys = members.values().map(|member| member.contact.key.clone()).collect();
        let invitation =
            v1::InviteRequest { cluster_uuid: cluster.to_string(), member: daemon.member.to_string(), keys };
        invite(&contact, master, invitation)
            .await
            .map_err(|why| MemberError::Invitation { node: node.clone(), why })?;
        // The host lost its disk and comes back: what it was before leaves first.
        for old in stale {
            replica.remove(old).await?;
        }
        let added = replica.add(daemon.member, contact.clone(), ADD_LIMIT).await;
        if added.is_err() && !replica.state().members.contains_key(&daemon.member) {
            self.dismiss_at(daemon.member, &contact).await;
        }
        Ok(added?)
    }

    /// Takes a host out of the group, and has it forget its copy if it answers.
    pub(crate) async fn remove(&self, node: &NodeName) -> Result<(), MemberError> {
        let replica = self.replica().ok_or(MemberError::NoGroup)?;
        let members = replica.state().members.into_iter();
        for (id, member) in members.filter(|(_, member)| member.contact.node == node.as_str()) {
            replica.remove(id).await?;
            self.dismiss_at(id, &member.contact).await;
        }
        Ok(())
    }

    /// Has a host forget its copy, if it answers.
    async fn dismiss_at(&self, member: Uuid, at: &Contact) {
        let request = v1::DismissRequest { member: member.to_string() };
        let dismissed = async {
            MasterServiceClient::new(wire::client(&self.own.tls, at).ok()?).dismiss(request).await.ok()
        };
        if !matches!(timeout(DISMISS_LIMIT, dismissed).await, Ok(Some(_))) {
            tracing::warn!(
                node = at.node,
                "could not notify a former master candidate to delete its store replica"
            );
        }
    }

    /// Has another host's daemon become the master. This one is none any more soon after.
    pub(crate) async fn hand_over(&self, node: &NodeName) -> Result<(), MemberError> {
        let replica = self.replica().ok_or(MemberError::NoGroup)?;
        let members = replica.state().members;
        let to = members.iter().find(|(_, member)| member.contact.node == node.as_str());
        let to = to.map(|(id, _)| *id).ok_or_else(|| MemberError::NoMember(node.clone()))?;
        Ok(replica.hand_over(to).await?)
    }
}

async fn invite(contact: &Contact, master: &TlsState, request: v1::InviteRequest) -> Result<(), String> {
    let channel = wire::client(master, contact).map_err(|error| error_chain(&error))?;
    let mut client = MasterServiceClient::new(channel);
    let mut why = String::new();
    let invited = async {
        loop {
            match client.invite(request.clone()).await {
                Ok(_) => return,
                Err(status) => why = describe(&status),
            }
            tokio::time::sleep(INVITE_PAUSE).await;
        }
    };
    timeout(INVITE_LIMIT, invited).await.map_err(|_| why)
}
