//! The `join`, `leave` and `trust-master` subcommands, which run as short-lived processes beside the daemon.

use std::{net::SocketAddr, time::Duration};

use muster_core::names::NodeName;
use muster_host::{Config, FileError, FormatError, make_private_dir, read_text, remove_file_durably};
use muster_proto::{
    transport::{
        ClientTls, DialCause, DialError, Fingerprint, PkiError, PrivateKeyPem, connect_tls, connect_unix,
        csr_of, describe, new_key_and_csr, unanswered,
    },
    v1::{self, agent_service_client::AgentServiceClient, enrolment_service_client::EnrolmentServiceClient},
};
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::{
    AgentError, CredentialError, Credentials, Enrolment, EnrolmentError, FactStore, Keys, MembershipError,
    Memberships, NodeLock, Token, host, host_watch,
};

/// The master, or this host's daemon, answers within this.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// The connections that `join` tries while each of them times out.
const DIAL_ATTEMPTS: u32 = 4;

/// An error requesting to join a cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// It is a member somewhere.
    #[error(
        "this host is already node {name} of cluster {cluster}; leave that cluster before joining another"
    )]
    Member {
        /// Its name.
        name: String,
        /// The cluster's uuid.
        cluster: uuid::Uuid,
    },
    /// The membership can't be read.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// No key could be made.
    #[error("could not generate a key")]
    Key(#[from] PkiError),
    /// The master can't be reached, or is not the token's.
    #[error("could not reach the master named in the token")]
    Dial(#[from] DialError),
    /// The master says no.
    #[error("the master refused: {0}")]
    Refused(String),
    /// The master says nothing.
    #[error("the master did not answer within {} s", ANSWER_LIMIT.as_secs())]
    Silent,
    /// The master's answer makes no sense.
    #[error("invalid response from the master: {0:?} is not a uuid")]
    Answer(String),
    /// The state directory can't be made.
    #[error(transparent)]
    File(#[from] FileError),
    /// The request can't be kept.
    #[error(transparent)]
    Keep(#[from] EnrolmentError),
}

/// Asks the token's master for membership, and leaves the request for the daemon. A second time, with a fresh token, it
/// takes the first one's place.
///
/// # Errors
/// When the host is a member already, or the master is not reached or refuses.
pub async fn join(config: &Config, token: &Token, runs_guests: bool) -> Result<Enrolment, JoinError> {
    let folder = config.node_dir();
    if let Some(member) = Memberships::open(folder.join("node.json"))?.get() {
        return Err(JoinError::Member { name: member.name.to_string(), cluster: member.cluster });
    }
    make_private_dir(&folder)?;
    let (path, asking) = (folder.join("enrolment.json"), folder.join("join.key"));
    // Another request of this host is known to be its own by the key, also where the answer to the first one was lost. A
    // damaged request is replaced.
    let earlier = match Enrolment::load(&path) {
        Err(EnrolmentError::Format(error)) if error.is_damage() => None,
        loaded => loaded?.map(|request| request.keys().own),
    };
    let earlier = earlier.or_else(|| read_text(&asking).ok().map(PrivateKeyPem::new));
    let (own, csr_der) = match earlier.map(|key| csr_of(&key).map(|csr| (key, csr))) {
        Some(Ok(known)) => known,
        Some(Err(_)) | None => new_key_and_csr(config.name.as_str())?,
    };
    let (data, data_csr_der) = match runs_guests {
        true => new_key_and_csr(config.name.as_str()).map(|(key, csr)| (Some(key), Some(csr)))?,
        false => (None, None),
    };
    let tls = ClientTls::enrolment(token.ca_digest);
    let channel = dial_master(token.master, &tls).await?;
    let request = v1::EnrolRequest {
        token: token.secret().to_owned(),
        name: config.name.to_string(),
        csr_der,
        data_csr_der,
        advertise_ip: config.advertised_ip().map(|ip| ip.to_string()),
        port: u32::from(config.listen.port()),
        version: muster_host::VERSION.to_owned(),
        hooks_only: !runs_guests,
        facts: host::facts().into_iter().collect(),
        host: host_watch::look_once(config.host_root.clone(), runs_guests).await,
    };
    own.save(&asking)?;
    let mut client = EnrolmentServiceClient::new(channel);
    let answer = match timeout(ANSWER_LIMIT, client.enrol(request)).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(status)) => {
            if !unanswered(&status) {
                remove_file_durably(&asking)?;
            }
            return Err(JoinError::Refused(describe(&status)));
        }
        Err(_) => return Err(JoinError::Silent),
    };
    let cluster = answer.cluster_uuid.parse().map_err(|_| JoinError::Answer(answer.cluster_uuid.clone()))?;
    let enrolment = Enrolment::new(token, config.name.clone(), &Keys { own, data }, answer, cluster);
    enrolment.save(&path)?;
    remove_file_durably(&asking)?;
    Ok(enrolment)
}

/// Connects to the master, and tries again if it is too busy for a handshake. That is safe, since the token has not been sent.
async fn dial_master(master: SocketAddr, tls: &ClientTls) -> Result<Channel, DialError> {
    for _ in 1..DIAL_ATTEMPTS {
        match connect_tls(master, tls).await {
            Err(DialError { cause: DialCause::Limit { .. }, .. }) => {}
            result => return result,
        }
    }
    connect_tls(master, tls).await
}

/// An error changing this host's membership.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// The membership can't be read or removed.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// The credentials can't be removed.
    #[error(transparent)]
    Credentials(#[from] CredentialError),
    /// The facts can't be removed.
    #[error(transparent)]
    Facts(#[from] FileError),
    /// The facts are of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The request to join can't be removed.
    #[error(transparent)]
    Enrolment(#[from] EnrolmentError),
    /// There is no membership.
    #[error("this host is not in a cluster")]
    NoMember,
    /// A daemon runs and does not answer.
    #[error(transparent)]
    Lock(#[from] AgentError),
    /// The running daemon says no.
    #[error("the node daemon refused: {0}")]
    Refused(String),
    /// The running daemon says nothing.
    #[error("the node daemon did not answer within {} s", ANSWER_LIMIT.as_secs())]
    Silent,
}

/// Forgets the cluster, by the running daemon or, where none runs, in its files; also a request to join. Whether there
/// was anything to forget.
///
/// # Errors
/// When the daemon does not answer, or a file can't be removed.
pub async fn leave(config: &Config) -> Result<bool, MemberError> {
    let folder = config.node_dir();
    let members = Memberships::open(folder.join("node.json"))?;
    let enrolment = folder.join("enrolment.json");
    let member = members.get();
    let something = member.is_some() || Enrolment::load(&enrolment).map_or(true, |request| request.is_some());
    if let (Some(member), Ok(channel)) = (&member, connect_unix(&config.node_socket()).await) {
        let context = v1::CallContext {
            cluster_uuid: member.cluster.to_string(),
            epoch: member.epoch_seen.max(1),
            serial: member.serial_seen,
            master: String::new(),
        };
        let mut client = AgentServiceClient::new(channel);
        match timeout(ANSWER_LIMIT, client.leave(v1::LeaveRequest { context: Some(context) })).await {
            Ok(Ok(_)) => return Ok(true),
            Ok(Err(status)) => return Err(MemberError::Refused(describe(&status))),
            Err(_) => return Err(MemberError::Silent),
        }
    }
    if member.is_some() {
        // No daemon that does not answer may have this state in its memory.
        let _lock = NodeLock::acquire(config)?;
        members.leave()?;
        Credentials::new(folder.clone()).clear()?;
        FactStore::open(config.data_dir(), folder.join("facts.json"), config.master_socket())?.clear()?;
    }
    Enrolment::remove(&enrolment)?;
    Ok(something)
}

/// Makes this node obey the holder of another master key, in whatever epoch: by the running daemon or, where none runs, in its
/// files. Gives the node's name.
///
/// # Errors
/// When the host is in no cluster, the daemon does not answer, or a file can't be written.
pub async fn trust_master(config: &Config, key: Fingerprint) -> Result<NodeName, MemberError> {
    let members = Memberships::open(config.node_dir().join("node.json"))?;
    let member = members.get().ok_or(MemberError::NoMember)?;
    if let Ok(channel) = connect_unix(&config.node_socket()).await {
        let request = v1::TrustMasterRequest { master_key: key.to_string() };
        let mut client = AgentServiceClient::new(channel);
        return match timeout(ANSWER_LIMIT, client.trust_master(request)).await {
            Ok(Ok(_)) => Ok(member.name),
            Ok(Err(status)) => Err(MemberError::Refused(describe(&status))),
            Err(_) => Err(MemberError::Silent),
        };
    }
    let _lock = NodeLock::acquire(config)?;
    Memberships::open_upgraded(config.node_dir().join("node.json"))?.trust(key)?;
    Ok(member.name)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_master_is_dialled_again_after_a_timeout_and_after_no_other_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, tls) = (listener.local_addr().unwrap(), ClientTls::enrolment(Fingerprint::of(b"a CA")));
        let master = async {
            let _unanswered = listener.accept().await.unwrap();
            drop(listener.accept().await.unwrap());
            // A third connection would time out.
            std::future::pending::<()>().await;
        };
        let error = tokio::select! {
            result = dial_master(address, &tls) => result.unwrap_err(),
            () = master => unreachable!(),
        };
        assert!(!matches!(error.cause, DialCause::Limit { .. }), "{error}");
    }

    #[tokio::test]
    async fn a_silent_master_is_dialled_four_times() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, tls) = (listener.local_addr().unwrap(), ClientTls::enrolment(Fingerprint::of(b"a CA")));
        let error = dial_master(address, &tls).await.unwrap_err();
        assert!(matches!(error.cause, DialCause::Limit { .. }), "{error}");
        listener.set_nonblocking(true).unwrap();
        assert_eq!(listener.incoming().map_while(Result::ok).count(), 4);
    }
}
