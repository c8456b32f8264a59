//! Forwarding of local requests to the master, so that every command works on every master candidate.

use std::time::Duration;

use muster_host::lock;
use muster_proto::transport::{names_another_master, no_master, not_a_candidate, redirect};
use muster_replica::{Contact, Replica, State};
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};
use tonic::{Status, body::Body, service::AxumBody, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{Service, ServiceExt};

use super::{Candidate, interruptible::Interruptible, wire};
use crate::candidate::origin::Origin;

const MOVED: &str = "another host is the master now";

/// Connections have so long to hear the end of what they wait for, before a daemon begins anew.
pub(crate) const PARTING_LIMIT: Duration = Duration::from_millis(100);

/// A master that is there says so within this time, also on a busy machine; whoever asks is told soon when there is none.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Another host's daemon that is the master, and answered a moment ago.
pub(crate) struct FoundMaster {
    contact: Contact,
    channel: Channel,
}

impl Candidate {
    /// The member that leads, if it is another one.
    fn leader(&self) -> Option<Contact> {
        let state = self.state();
        let leader = state.leader.filter(|leader| self.replica().is_none_or(|own| own.id() != *leader))?;
        state.members.get(&leader).map(|member| member.contact.clone())
    }

    /// Whether another host's daemon is the master, as far as this one knows.
    pub(crate) fn knows_master(&self) -> bool {
        self.leader().is_some()
    }

    /// Tells people on other hosts where the master is.
    pub(crate) fn not_here(&self) -> Status {
        let state = self.state();
        match self.leader() {
            _ if state.members.is_empty() => not_a_candidate(),
            Some(leader) => redirect(leader.node.as_str(), &leader.address.to_string()),
            None => no_master(state.leaderless_since.map(|since| since.elapsed()).unwrap_or_default()),
        }
    }

    /// The master, if there is one that answers; where another one is elected meanwhile, that one.
    pub(crate) async fn find_master(&self) -> Result<FoundMaster, Status> {
        loop {
            let (Some(replica), Some(contact)) = (self.replica(), self.leader()) else {
                return Err(self.not_here());
            };
            let Some(channel) = self.to_master(&contact) else { return Err(silent(&contact)) };
            // The call itself may take long: its silence says nothing.
            let mut health = HealthClient::new(channel.clone());
            let answers = timeout(ANSWER_LIMIT, health.check(HealthCheckRequest::default()));
            tokio::select! {
                answer = answers => return match answer {
                    Ok(Ok(_)) => Ok(FoundMaster { contact, channel }),
                    Ok(Err(_)) | Err(_) => Err(silent(&contact)),
                },
                () = replaced(replica, contact.clone()) => {}
            }
        }
    }

    /// Has the master answer in this daemon's place.
    pub(crate) async fn pass_on(
        &self,
        request: http::Request<AxumBody>,
        master: FoundMaster,
    ) -> http::Response<Body> {
        let origin = match Origin::of(&request, &self.name) {
            Ok(origin) => origin,
            Err(refusal) => return refusal.into_http(),
        };
        let Some(replica) = self.replica() else {
            return self.not_here().into_http();
        };
        let FoundMaster { contact: leader, mut channel } = master;
        let mut request = request.map(Body::new);
        origin.forward(request.headers_mut());
        let answer = async { channel.ready().await.ok()?.call(request).await.ok() };
        let answer = tokio::select! {
            answer = answer => answer,
            () = async {
                replaced(replica.clone(), leader.clone()).await;
                sleep(PARTING_LIMIT).await;
            } => None,
        };
        let moved = async {
            replaced(replica, leader).await;
            Status::unavailable(MOVED)
        };
        for_the_caller(answer).map(|body| Interruptible::body(body, moved))
    }

    fn to_master(&self, leader: &Contact) -> Option<Channel> {
        let mut known = lock(&self.to_master);
        if known.as_ref().is_none_or(|(contact, _)| contact != leader) {
            // All users share it: it must not depend on the threads of the one who comes first.
            let _entered = self.runtime.as_ref().map(Handle::enter);
            *known = Some((leader.clone(), wire::client(&self.own.tls, leader).ok()?));
        }
        known.as_ref().map(|(_, channel)| channel.clone())
    }
}

/// Returns the master's answer, or a refusal that clients retry if the master has changed.
///
/// A former master may learn of its successor before this member does. Its redirection would end a local caller's retries.
fn for_the_caller(answer: Option<http::Response<Body>>) -> http::Response<Body> {
    let redirects = |answer: &http::Response<Body>| {
        Status::from_header_map(answer.headers()).is_some_and(|status| names_another_master(&status))
    };
    answer.filter(|answer| !redirects(answer)).unwrap_or_else(|| Status::unavailable(MOVED).into_http())
}

fn silent(master: &Contact) -> Status {
    Status::unavailable(format!(
        "{} is not responding; if its host is down, another master candidate takes over within seconds; if none \
         does, gnt-cluster master-failover shows why",
        master.node
    ))
}

/// Returns when this member leads no longer, as far as known.
async fn replaced(replica: Replica, leader: Contact) {
    let leads = |state: &State| {
        let now = state.leader.and_then(|id| state.members.get(&id));
        now.is_some_and(|member| member.contact == leader)
    };
    drop(replica.watch().wait_for(|state| !leads(state)).await);
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn the_redirection_of_a_former_master_is_passed_on_as_worth_a_retry() {
        let code = |answer: Option<Status>| {
            let passed_on = for_the_caller(answer.map(Status::into_http));
            Status::from_header_map(passed_on.headers()).unwrap().code()
        };
        assert_eq!(code(Some(redirect("node2", "192.0.2.2:1810"))), Code::Unavailable);
        assert_eq!(code(None), Code::Unavailable);
        assert_eq!(code(Some(Status::failed_precondition("web1 is running"))), Code::FailedPrecondition);
    }
}
