//! An authenticated call, as its handler finds it in the request.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{
    access::{Caller, Denial, Principal, Project},
    certificates::ClientRole,
    engine::JobBrief,
    model::Cluster,
    names::NodeName,
    ops::RequiredRole,
    text::clipped,
};
use muster_host::lock;
use muster_proto::{convert::effects::Audience, transport::refusal_status};
use tonic::{Request, Status};
use uuid::Uuid;

use super::{
    audit::add_detail,
    authenticate::{Direct, authenticate, gateway},
};
use crate::{
    candidate::origin::{Claim, Origin, Sender},
    leader::state::LeaderState,
    store::audit::Entry,
};

/// An open stream notices a revocation within this time.
const RECHECK_PERIOD: Duration = Duration::from_millis(500);
/// The rest of an entry's detail is for the request, and for the words of a denial.
const AUDITED_REASON_CHARS_MAX: usize = 200;

pub(crate) struct ClientRequest {
    pub(super) term: Arc<LeaderState>,
    pub(super) origin: Origin,
    pub(crate) who: Principal,
    /// The call's audit entry, which is written only for audited outcomes.
    pub(super) entry: Arc<Mutex<Entry>>,
}

pub(crate) fn denied(denial: Denial) -> Status {
    match denial {
        Denial::Forbidden(why) => Status::permission_denied(why),
        Denial::Unknown(why) => refusal_status(tonic::Code::NotFound, why),
        Denial::Unlisted(why) => refusal_status(tonic::Code::PermissionDenied, why),
    }
}

impl ClientRequest {
    pub(crate) fn of<T>(request: &Request<T>) -> Result<Arc<Self>, Status> {
        request
            .extensions()
            .get()
            .cloned()
            .ok_or_else(|| Status::internal("the request did not pass the guard"))
    }

    /// Returns the name that a job's record and `GANETI_JOB_USER` have.
    pub(crate) fn user(&self) -> String {
        self.who.caller.job_user()
    }

    /// Returns the node on whose host the sender is; this one for those who come by the network.
    pub(crate) fn host(&self, local: &NodeName) -> NodeName {
        let Sender::Local { caller, .. } = &self.origin.sender else { return local.clone() };
        NodeName::parse(&caller.address).unwrap_or_else(|_| local.clone())
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.who.rights.allow(None, ClientRole::Admin)
    }

    pub(crate) fn is_confined(&self) -> bool {
        self.who.rights.is_confined()
    }

    /// Returns the hash of its session's secret.
    pub(crate) fn session(&self) -> Option<&str> {
        if let Claim::Bearer(hash) = &self.origin.claim {
            self.who.has_session.then_some(hash.as_str())
        } else {
            None
        }
    }

    /// Returns a caller as the user of the gateway that makes this call, or refuses a sender that is none.
    pub(crate) fn user_of_gateway(&self, user: Caller) -> Result<Caller, Status> {
        let direct = Direct::of(self.term.handle.view.cluster().as_deref(), &self.origin.sender)?;
        if self.origin.claim != Claim::Itself {
            return Err(Status::permission_denied("only a gateway itself may log users in"));
        }
        Ok(gateway(direct.as_ref())?.passes_on(&self.origin, user))
    }

    fn projects(&self) -> BTreeSet<Uuid> {
        self.who.rights.projects.keys().copied().collect()
    }

    /// Returns the configuration as the caller sees it. That of a confined caller has no backups.
    pub(crate) fn cluster(&self) -> Result<Arc<Cluster>, Status> {
        let whole = self.term.handle.cluster()?;
        Ok(if self.is_confined() { whole.reduced_to(&self.projects()).into() } else { whole })
    }

    pub(crate) fn cluster_with_backups(&self) -> Result<Arc<Cluster>, Status> {
        let (whole, projects) = (self.term.handle.cluster()?, self.projects());
        if !self.is_confined() {
            return Ok(whole);
        }
        Ok(Cluster { exports: whole.exports_in(&projects), ..whole.reduced_to(&projects) }.into())
    }

    /// Whether the caller sees a pool, group or OS that only some projects may use.
    pub(crate) fn sees(&self, cluster: &Cluster, may_use: impl Fn(&Project) -> bool) -> bool {
        !self.is_confined() || cluster.projects_of(&self.who.rights).any(may_use)
    }

    pub(crate) fn sees_job(&self, job: &JobBrief) -> bool {
        let is_own = || job.caller.as_ref().is_some_and(|it| it.subject() == self.who.caller.subject());
        let project = job.project.as_ref().filter(|_| !job.spans_projects);
        self.who.rights.allow(project.map(|it| it.uuid), ClientRole::Reader)
            || (job.row.required_role == RequiredRole::Owner && is_own())
    }

    /// Returns which parts of effects the caller may read.
    pub(crate) fn audience(&self) -> Audience {
        match self.who.rights.cluster {
            Some(ClientRole::Admin) => Audience::Admin,
            Some(ClientRole::Operator) => Audience::Operator,
            Some(ClientRole::Reader) => Audience::Reader,
            None => {
                let mut names = BTreeSet::new();
                if let Some(cluster) = self.term.handle.view.cluster() {
                    names.extend(
                        cluster.projects_of(&self.who.rights).map(|project| project.name.to_string()),
                    );
                }
                Audience::Member(names)
            }
        }
    }

    /// Adds to the call's entry in the audit trail.
    pub(crate) fn audit(&self, change: impl FnOnce(&mut Entry)) {
        change(&mut lock(&self.entry));
    }

    /// Appends the reason that the caller has given to the detail of the call's entry.
    pub(crate) fn audit_reason(&self, reason: &str) {
        if !reason.is_empty() {
            add_detail(
                &mut lock(&self.entry),
                &format!("reason: {}", clipped(reason, AUDITED_REASON_CHARS_MAX)),
            );
        }
    }

    /// Returns once the caller has lost its credential or any of its rights, or `holds` is false.
    pub(crate) async fn revoked(self: Arc<Self>, mut holds: impl FnMut(&Cluster) -> bool) -> Status {
        loop {
            tokio::time::sleep(RECHECK_PERIOD).await;
            // Whoever destroys the cluster may see the end of that job.
            let Some(cluster) = self.term.handle.view.cluster() else { continue };
            match authenticate(&self.term, &self.origin) {
                Ok(now) if now.rights.include(&self.who.rights) && holds(&cluster) => {}
                Ok(_) => return Status::permission_denied("the caller's access has changed"),
                Err(refusal) => return refusal,
            }
        }
    }
}
