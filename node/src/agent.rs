//! The agent: the state of a node daemon, shared by its services.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use muster_core::{calls::AliveJobs, names::NodeName};
use muster_host::{
    Config, FileError, MODE_PRIVATE, PreparedProcess, error_chain, lock, remove_file_durably, write_atomic,
};
use muster_proto::{
    transport::{Connections, Fingerprint, Peer, Role},
    v1,
};
use tokio::sync::{RwLock, RwLockReadGuard, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use uuid::Uuid;

use crate::{
    Access, AgentError, CallId, Credentials, Enrolment, FactStore, Facts, JobCalls, Keys, MasterContext,
    Membership, Memberships, NodeLock, NodePart, PartError, PartOpener, Requests, Signed, Subject, Trust,
    call_status, freeze::FreezeWatch, host_watch::HostWatch, leases::Leases,
};

/// The file, in the node's directory, that says whose calls are journaled.
const CALLS_CLUSTER: &str = "calls/cluster";

/// The state of a node daemon.
pub struct Agent {
    config: Config,
    members: Memberships,
    credentials: Credentials,
    facts: FactStore,
    runs_guests: bool,
    parts: Vec<Arc<dyn NodePart>>,
    /// Those of all parts.
    calls: Vec<Arc<dyn JobCalls>>,
    /// The name that a node in no cluster was told by the master on its own host, which is making one.
    name_told: Mutex<Option<NodeName>>,
    /// The cluster whose calls are journaled, as the file `calls/cluster` keeps it. Locked while they are emptied, so
    /// that of two first calls the second does not end the first.
    calls_cluster: tokio::sync::Mutex<Option<Uuid>>,
    /// Read while a call is checked and begun, written while a master says hello: so no call of the master before can
    /// begin after its runs were ended.
    turn: RwLock<()>,
    leases: Leases,
    /// Whether a master has said hello since the daemon's start.
    greeted: AtomicBool,
    changes: watch::Sender<()>,
    /// States of this node that were begun to be gathered.
    states: AtomicU64,
    freezes: FreezeWatch,
    host: HostWatch,
    stopping: CancellationToken,
    _lock: NodeLock,
}

/// Runs file work on a thread for such.
async fn blocking<T: Send + 'static, E>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, AgentError>
where
    AgentError: From<E>,
    E: Send + 'static,
{
    Ok(tokio::task::spawn_blocking(work).await??)
}

fn forget_cluster(parts: &[Arc<dyn NodePart>]) -> Result<(), PartError> {
    parts.iter().try_for_each(|part| part.forget_cluster())
}

impl Agent {
    /// Opens the daemon's parts and reads what is on disk.
    ///
    /// # Errors
    /// When a part can't be opened or something can't be read.
    pub async fn open(
        process: PreparedProcess,
        lock: NodeLock,
        config: Config,
        openers: &[PartOpener],
        stopping: CancellationToken,
    ) -> Result<Self, AgentError> {
        let folder = config.node_dir();
        // First: the state of a newer release stays untouched, and that of an older one is copied before it changes.
        let members = Memberships::open_upgraded(folder.join("node.json"))?;
        let changes = watch::Sender::new(());
        let mut parts = Vec::new();
        for opener in openers {
            parts.push((opener.open)(process, &config, changes.clone()).await?);
        }
        let runs_guests = openers.iter().any(|opener| opener.runs_guests);
        let credentials = Credentials::new(folder.clone());
        let facts = FactStore::open(config.data_dir(), folder.join("facts.json"), config.master_socket())?;
        if members.get().is_some() {
            credentials.load()?;
            // The certificate came and the daemon died before it removed the request.
            Enrolment::remove(&folder.join("enrolment.json"))?;
        } else {
            // Died while leaving, or before it had entered.
            credentials.clear()?;
            facts.clear()?;
            forget_cluster(&parts)?;
        }
        let calls_cluster =
            fs::read_to_string(folder.join(CALLS_CLUSTER)).ok().and_then(|text| text.parse().ok());
        let host = HostWatch::new(config.host_root.clone(), runs_guests);
        Ok(Agent {
            config,
            members,
            credentials,
            facts,
            runs_guests,
            calls: parts.iter().flat_map(|part| part.calls()).collect(),
            parts,
            name_told: Mutex::default(),
            calls_cluster: tokio::sync::Mutex::new(calls_cluster),
            turn: RwLock::new(()),
            leases: Leases::default(),
            greeted: AtomicBool::new(false),
            changes,
            states: AtomicU64::new(0),
            freezes: FreezeWatch::new(Connections::default()),
            host,
            stopping,
            _lock: lock,
        })
    }

    /// The daemon's configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The node's place in its cluster, if it has one.
    pub fn membership(&self) -> Option<Membership> {
        self.members.get()
    }

    /// The facts on disk.
    pub fn facts(&self) -> &FactStore {
        &self.facts
    }

    /// Key and certificate.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Cancelled when the daemon is to end.
    pub fn stopping(&self) -> &CancellationToken {
        &self.stopping
    }

    /// Says that something in the node's state changed, so that the master hears of it at once.
    pub fn changed(&self) {
        self.changes.send_replace(());
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The number of a state whose gathering begins now.
    pub(crate) fn next_state(&self) -> u64 {
        self.states.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn parts(&self) -> &[Arc<dyn NodePart>] {
        &self.parts
    }

    pub(crate) fn runs_guests(&self) -> bool {
        self.runs_guests
    }

    pub(crate) fn connections(&self) -> &Connections {
        self.freezes.connections()
    }

    pub(crate) fn freezes(&self) -> &FreezeWatch {
        &self.freezes
    }

    /// What this host is.
    pub(crate) fn host(&self) -> &HostWatch {
        &self.host
    }

    /// What runs for a master as long as it is one.
    pub(crate) fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Outputs of commands that run.
    pub(crate) fn commands_dir(&self) -> PathBuf {
        self.config.node_dir().join("commands")
    }

    pub(crate) fn enrolment_path(&self) -> PathBuf {
        self.config.node_dir().join("enrolment.json")
    }

    /// The name by which the cluster knows this node; before there is a cluster, the one in the configuration.
    pub fn node_name(&self) -> NodeName {
        let member = self.membership().map(|member| member.name);
        member.or_else(|| lock(&self.name_told).clone()).unwrap_or_else(|| self.config.name.clone())
    }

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

    async fn check(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        access: Access,
    ) -> Result<(), Status> {
        let is_local = match peer {
            Peer::Unix { .. } => true,
            Peer::Tls { role: Role::Master, .. } => false,
            Peer::Tls { .. } | Peer::Forwarded { .. } | Peer::Person { .. } => {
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

    /// A cluster that is being made counts its jobs from 1, as the one did whose making was denied before.
    async fn forget_previous_cluster(&self, cluster: Uuid) -> Result<(), AgentError> {
        let mut calls_cluster = self.calls_cluster.lock().await;
        if *calls_cluster == Some(cluster) {
            return Ok(());
        }
        *lock(&self.name_told) = None;
        self.end_others(AliveJobs::default()).await;
        self.forget_calls(&mut calls_cluster, cluster).await
    }

    /// A master says hello: it is taken or refused, guests of the past end, and all runs but those of its jobs. Gives what
    /// the parts answer, and the number of runs.
    ///
    /// # Errors
    /// As [`Agent::admit`].
    pub(crate) async fn hello(
        self: &Arc<Self>,
        peer: &Peer,
        context: MasterContext,
        terms: (NodeName, Option<Trust>),
        alive: AliveJobs,
        present: Vec<(Uuid, u64)>,
    ) -> Result<(v1::HelloResponse, usize), Status> {
        let (agent, peer) = (Arc::clone(self), peer.clone());
        // Spawned: a caller that goes away must not let an older master key be written after a newer one.
        let taken = tokio::spawn(async move {
            let _turn = agent.turn.write().await;
            agent.check(&peer, context, Access::Greet).await?;
            agent.freezes.greeted(peer.connection())?;
            agent.leases.end(|lease| !lease.context.is_of_same_master(&context)).await;
            Ok::<_, Status>(agent.take_terms(&peer, terms).await?)
        });
        taken.await.map_err(|error| Status::internal(error.to_string()))??;
        let answer = self.greet_parts(present).await?;
        self.greeted.store(true, Ordering::Release);
        // So that what watches for a master before this one ends.
        self.changed();
        Ok((answer, self.end_others(alive).await))
    }

    /// What guests of the past write is worthless, and their instances run elsewhere.
    async fn greet_parts(self: &Arc<Self>, present: Vec<(Uuid, u64)>) -> Result<v1::HelloResponse, Status> {
        let agent = Arc::clone(self);
        let greeted = tokio::task::spawn_blocking(move || {
            let mut answer = v1::HelloResponse::default();
            agent.parts.iter().try_for_each(|part| part.greet(&present, &mut answer)).map(|()| answer)
        });
        let greeted = greeted.await.map_err(|error| Status::internal(error.to_string()))?;
        greeted.map_err(|error| {
            Status::unavailable(format!(
                "a stale guest may still be running on this node: {}",
                error_chain(&*error)
            ))
        })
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

    /// By which name the cluster knows this node, and whom it is to trust from now on: both are on disk when this returns.
    async fn take_terms(
        self: &Arc<Self>,
        peer: &Peer,
        (name, trust): (NodeName, Option<Trust>),
    ) -> Result<(), AgentError> {
        if self.membership().is_none() {
            *lock(&self.name_told) = Some(name);
            return Ok(());
        }
        let Some(trust) = trust else { return Ok(()) };
        let agent = Arc::clone(self);
        let is_new = blocking(move || {
            agent.credentials.believe(&trust.ca_pem)?;
            Ok::<_, AgentError>(agent.members.take(name, trust.master_key)?)
        });
        if is_new.await? {
            tracing::warn!("the cluster has a new master key");
            let own = match peer {
                Peer::Tls { fingerprint, .. } => Some(*fingerprint),
                Peer::Forwarded { .. }
                | Peer::Person { .. }
                | Peer::Unix { .. }
                | Peer::TlsAnonymous { .. } => None,
            };
            self.close_masters(own);
        }
        Ok(())
    }

    /// Closes the connections of masters, but for one: what was begun by the holder of another key ends.
    fn close_masters(&self, but: Option<Fingerprint>) {
        let clients = self.facts.clients();
        self.connections().retain(|open| clients.contains(open) || Some(*open) == but);
    }

    /// Obeys the holder of another master key from now on: root on this host says so.
    pub(crate) async fn trust_master(self: &Arc<Self>, master_key: Fingerprint) -> Result<(), AgentError> {
        let agent = Arc::clone(self);
        blocking(move || agent.members.trust(master_key)).await?;
        self.leases.end(|_| true).await;
        self.close_masters(None);
        tracing::warn!(%master_key, "root on this host changed the trusted master key");
        Ok(())
    }

    async fn end_others(&self, alive: AliveJobs) -> usize {
        let ends = self.calls.iter().map(|calls| calls.end_others(alive.clone()));
        futures::future::join_all(ends).await.into_iter().sum()
    }

    /// Ends all runs of a job; the number of runs.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED while something of the job still goes on here.
    pub(crate) async fn end_job(&self, job: u64, calls: &[CallId]) -> Result<usize, Status> {
        // First, so that none of them begins between the end of the others and this. A full disk must not keep alive what
        // runs.
        let mut withdrawn = Ok(());
        for of_part in &self.calls {
            withdrawn = withdrawn.and(of_part.withdraw(calls).await);
        }
        let ends = self.calls.iter().map(|of_part| of_part.end_job(job, calls));
        let ends = futures::future::join_all(ends).await;
        let leases = self.leases.end(|lease| lease.job == job).await;
        withdrawn.map_err(|error| call_status(&error))?;
        match ends.iter().map(|end| end.left).sum::<usize>() {
            0 => Ok(leases + ends.iter().map(|end| end.told).sum::<usize>()),
            left => Err(Status::deadline_exceeded(format!(
                "{left} runs of job {job} are still active after being canceled"
            ))),
        }
    }

    /// Empties the journals; from now on they hold the calls of `cluster`.
    async fn forget_calls(&self, calls_cluster: &mut Option<Uuid>, cluster: Uuid) -> Result<(), AgentError> {
        for calls in &self.calls {
            calls.clear().await?;
        }
        let path = self.config.node_dir().join(CALLS_CLUSTER);
        blocking(move || write_atomic(&path, cluster.to_string().as_bytes(), MODE_PRIVATE)).await?;
        *calls_cluster = Some(cluster);
        Ok(())
    }

    /// Replaces the facts and closes the connections of clients that are not accepted any more.
    pub(crate) async fn put_facts(self: &Arc<Self>, epoch: u64, facts: Facts) -> Result<u64, AgentError> {
        let agent = Arc::clone(self);
        let (serial, gone) = blocking(move || {
            let before = agent.facts.clients();
            let serial = agent.facts.put(epoch, &facts)?;
            let after = agent.facts.clients();
            Ok::<_, FileError>((serial, before.difference(&after).copied().collect::<BTreeSet<_>>()))
        })
        .await?;
        self.connections().retain(|fingerprint| !gone.contains(fingerprint));
        self.changed();
        Ok(serial)
    }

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

    /// Forgets the cluster.
    pub(crate) async fn leave(self: &Arc<Self>) -> Result<(), AgentError> {
        self.end_others(AliveJobs::default()).await;
        self.leases.end(|_| true).await;
        let agent = Arc::clone(self);
        blocking(move || {
            // First of all: whatever happens after this, the node is no member when it starts again.
            agent.members.leave()?;
            Enrolment::remove(&agent.enrolment_path())?;
            agent.credentials.clear()?;
            agent.facts.clear()?;
            forget_cluster(&agent.parts)?;
            remove_file_durably(&agent.config.node_dir().join(CALLS_CLUSTER))?;
            Ok::<_, AgentError>(())
        })
        .await?;
        // The next cluster's first call empties the journals, also should it have this one's uuid.
        *self.calls_cluster.lock().await = None;
        *lock(&self.name_told) = None;
        tracing::info!("this host left its cluster");
        Ok(())
    }
}
