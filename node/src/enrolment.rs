//! The pending join request, which `join` writes to `enrolment.json` for the daemon, which waits for the master's
//! decision.

use std::{net::SocketAddr, path::Path, time::Duration};

use muster_core::names::NodeName;
use muster_host::{FileError, FormatError, JsonFormat, error_chain, remove_file_durably};
use muster_proto::{
    transport::{ClientTls, DialError, Fingerprint, PrivateKeyPem, connect_tls, describe, key_fingerprint},
    v1::{self, collect_event::Event, enrolment_service_client::EnrolmentServiceClient},
};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::{Agent, AgentError, Keys, Signed, Token, Trust};

const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// The file is looked for this often while the node is in no cluster.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The master says every 10 s that nothing is decided; after this long without a word it is dialled again.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The first pause after a failed attempt, and the longest.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A join request that the master has received.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The master's address.
    pub master: SocketAddr,
    /// SHA-256 of the CA's certificate.
    pub ca_digest: Fingerprint,
    /// Names the request.
    pub enrolment_uuid: String,
    /// The cluster.
    pub cluster: Uuid,
    /// The cluster's name.
    pub cluster_name: String,
    /// The name asked for.
    pub name: NodeName,
    /// The key of the request; it moves to the certificate when that comes.
    key_pem: String,
    /// The same for the data certificate, if one was asked for.
    data_key_pem: Option<String>,
}

impl std::fmt::Debug for Enrolment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Enrolment")
            .field("master", &self.master)
            .field("enrolment_uuid", &self.enrolment_uuid)
            .finish_non_exhaustive()
    }
}

/// An error storing or reading the join request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnrolmentError {
    /// The file can't be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is damaged, or of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
}

impl Enrolment {
    /// What the master answered to a request with these keys.
    pub(crate) fn new(
        token: &Token,
        name: NodeName,
        keys: &Keys,
        answer: v1::EnrolResponse,
        cluster: Uuid,
    ) -> Self {
        Enrolment {
            master: token.master,
            ca_digest: token.ca_digest,
            enrolment_uuid: answer.enrolment_uuid,
            cluster,
            cluster_name: answer.cluster_name,
            name,
            key_pem: keys.own.as_str().to_owned(),
            data_key_pem: keys.data.as_ref().map(|key| key.as_str().to_owned()),
        }
    }

    /// Keeps the request, in place of an earlier one. Blocks.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn save(&self, path: &Path) -> Result<(), EnrolmentError> {
        Ok(FORMAT.write(path, self)?)
    }

    /// Reads the request, if there is one. Blocks.
    ///
    /// # Errors
    /// When it can't be read or is damaged.
    pub fn load(path: &Path) -> Result<Option<Self>, EnrolmentError> {
        Ok(FORMAT.read(path)?)
    }

    /// Forgets the request. Blocks.
    ///
    /// # Errors
    /// When the file can't be removed.
    pub fn remove(path: &Path) -> Result<(), EnrolmentError> {
        Ok(remove_file_durably(path)?)
    }

    /// The fingerprint of the request's key, as an admin sees it too.
    pub fn key(&self) -> String {
        key_fingerprint(&self.keys().own).map(|key| key.to_compare()).unwrap_or_default()
    }

    /// The request's keys.
    pub(crate) fn keys(&self) -> Keys {
        Keys {
            own: PrivateKeyPem::new(self.key_pem.clone()),
            data: self.data_key_pem.clone().map(PrivateKeyPem::new),
        }
    }
}

/// What came of one attempt to fetch the certificate.
#[derive(Debug)]
enum Outcome {
    /// The node is a member now.
    Entered,
    /// Another request took this one's place.
    Replaced,
    /// The master does not know the request any more.
    Gone(String),
}

/// Why an attempt gave nothing.
#[derive(Debug, thiserror::Error)]
enum CollectError {
    #[error("the master is unreachable")]
    Dial(#[from] DialError),
    #[error("the master did not answer: {0}")]
    Call(String),
    #[error("the master has been unresponsive for {} s", SILENCE_MAX.as_secs())]
    Silent,
    #[error("invalid response from the master: {0}")]
    Answer(&'static str),
    #[error("cannot install the certificate")]
    Enter(#[source] AgentError),
    #[error(transparent)]
    File(#[from] EnrolmentError),
}

/// Waits until the node is a member, by a request that is or will be on disk. Goes on for ever otherwise.
pub(crate) async fn enter_when_decided(agent: &Agent) {
    let path = agent.enrolment_path();
    let mut pause = RETRY_PAUSE;
    let mut said = String::new();
    loop {
        let attempt = match Enrolment::load(&path) {
            Ok(None) => {
                sleep(LOOK_INTERVAL).await;
                continue;
            }
            Ok(Some(enrolment)) => collect(agent, &enrolment).await,
            Err(error) => Err(error.into()),
        };
        match attempt {
            Ok(Outcome::Entered) => return,
            Ok(Outcome::Replaced) => pause = RETRY_PAUSE,
            Ok(Outcome::Gone(why)) => {
                tracing::warn!(why, "the master no longer has this host's join request; join again");
                if let Err(error) = Enrolment::remove(&path) {
                    tracing::error!(error = error_chain(&error), "cannot remove the join request");
                    sleep(RETRY_PAUSE_MAX).await;
                }
            }
            Err(error) => {
                let words = error_chain(&error);
                if words != said {
                    tracing::warn!(
                        error = words,
                        "cannot query the status of the join request; will keep trying"
                    );
                    said = words;
                }
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_PAUSE_MAX);
            }
        }
    }
}

async fn collect(agent: &Agent, enrolment: &Enrolment) -> Result<Outcome, CollectError> {
    let tls = ClientTls::enrolment(enrolment.ca_digest);
    let channel = connect_tls(enrolment.master, &tls).await?;
    let mut client = EnrolmentServiceClient::new(channel);
    let request = v1::CollectRequest { enrolment_uuid: enrolment.enrolment_uuid.clone() };
    let called = timeout(SILENCE_MAX, client.collect(request)).await.map_err(|_| CollectError::Silent)?;
    let mut events = called.map_err(|status| CollectError::Call(describe(&status)))?.into_inner();
    loop {
        let event = tokio::select! {
            event = timeout(SILENCE_MAX, events.message()) => event.map_err(|_| CollectError::Silent)?,
            () = request_replaced(agent, enrolment) => return Ok(Outcome::Replaced),
        };
        let event = event.map_err(|status| CollectError::Call(describe(&status)))?;
        match event.and_then(|event| event.event) {
            Some(Event::Pending(_)) => {}
            Some(Event::Gone(why)) => return Ok(Outcome::Gone(why)),
            Some(Event::Issued(issued)) => return enter(agent, enrolment, issued).await,
            None => return Err(CollectError::Answer("the event stream ended without a decision")),
        }
    }
}

/// Returns when the request on disk is another one, or none.
async fn request_replaced(agent: &Agent, enrolment: &Enrolment) {
    loop {
        sleep(LOOK_INTERVAL).await;
        match Enrolment::load(&agent.enrolment_path()) {
            Ok(Some(on_disk)) if on_disk == *enrolment => {}
            Ok(Some(_) | None) => return,
            Err(error) => {
                tracing::debug!(error = error_chain(&error), "cannot read the join request")
            }
        }
    }
}

async fn enter(agent: &Agent, enrolment: &Enrolment, issued: v1::Issued) -> Result<Outcome, CollectError> {
    // The token's digest has proved who says this.
    let trust = Trust::parse(issued.trust).map_err(|_| CollectError::Answer("it contains no master key"))?;
    let node = issued.node_uuid.parse().map_err(|_| CollectError::Answer("the node's uuid is not valid"))?;
    let name = NodeName::parse(&issued.node_name)
        .map_err(|_| CollectError::Answer("the node's name is not valid"))?;
    let signed = Signed {
        ca_pem: trust.ca_pem,
        certificate_pem: issued.certificate_pem,
        data_certificate_pem: issued.data_certificate_pem,
    };
    let entered =
        agent.enter_by_enrolment(enrolment.cluster, node, name, trust.master_key, signed, enrolment.keys());
    entered.await.map_err(CollectError::Enter)?;
    Ok(Outcome::Entered)
}
