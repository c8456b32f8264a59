//! This host as a master candidate ([`Candidate`]): its store replica and its membership of the Raft group that keeps
//! all replicas in sync.
//!
//! - Until there is a cluster, there is no Raft group and nothing on disk. [`Candidate::found`] creates both.
//! - A daemon whose host is a node waits to be invited; from then on it has a store replica and can be elected.
//! - A host that lost its disk returns as a new member with a new key, so it is never mistaken for the old one.
//! - Without a quorum, an admin can make one host continue alone: [`new_group`].
//!
//! | modules | contents |
//! |---|---|
//! | `members`, `new_group` | membership changes, and recovery without a quorum |
//! | `service`, `wire` | the server and the client for messages between candidates |
//! | `standby`, `forward`, `forwarded_response` | serving while another host is the master |
//! | `active_routes`, `tcp_port` | the routes currently served, and the port for other hosts |
//! | `key`, `local_users`, `node_membership` | this host's key, its users, and the cluster that its node belongs to |

pub(crate) mod active_routes;
mod forward;
pub(crate) mod interruptible;
mod key;
pub(crate) mod local_users;
mod members;
mod new_group;
pub(crate) mod node_membership;
pub(crate) mod origin;
mod service;
pub(crate) mod standby;
pub(crate) mod tcp_port;
mod wire;

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::{model::Node, names::NodeName};
use muster_host::{
    ClusterLevel, Config, FileError, Level, MEMBER_FILE, VERSION, lock, remove_file_durably,
    remove_old_state, wall_clock_ms,
};
use muster_proto::transport::{Admission, Certificate, Fingerprint, IdentityKind, NotAdmitted, Role};
use muster_replica::{CommitError, Contact, Replica, State};
use serde_json::json;
use tokio::{runtime::Handle, sync::watch};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use uuid::Uuid;

pub use self::key::OwnKeyError;
pub(crate) use self::{
    forward::PARTING_LIMIT,
    key::OwnKey,
    members::{CopyState, MasterDaemon, MemberError},
    new_group::{MIGRATED, remove_files_before_raft},
    service::server,
};
use crate::{
    pki::cluster_keys::KeyError,
    store::{
        Batch, DirectoryLock, Reader, ReplicatedStore, Store, StoreError, StoreFactory, StoreMachine, decode,
        keys, remove_database, remove_leftovers, remove_store,
    },
};

/// The group's log, beside the store.
const LOG: &str = "log.db";
/// Where this host's node reads who this daemon is.
const MEMBER: &str = "member.json";

/// An error that keeps this host from being a master candidate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CandidateError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Own(#[from] OwnKeyError),
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error in creating the daemon's server certificate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertifyError {
    /// The cluster's keys.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// This daemon's own.
    #[error(transparent)]
    Own(#[from] OwnKeyError),
    /// The copy in which the keys are.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Followers answer several times a second; a master that heard nothing for so long may be one no longer.
const FOLLOWED_LIMIT: Duration = Duration::from_secs(1);

/// Whom this host's node obeys, and what this copy is, is known here within this time.
const READ_AGE_MAX: Duration = Duration::from_secs(1);

/// What was read from files a moment ago: anybody may ask, and each time would cost some.
#[derive(Clone, Copy)]
struct OnDisk {
    read: Instant,
    /// The key that this host's node obeys.
    obeyed: Option<Fingerprint>,
    epoch: u64,
}

/// This host as a master candidate.
pub struct Candidate {
    name: NodeName,
    /// The address that the configuration file sets, which takes precedence over the node's.
    advertised_ip: Option<IpAddr>,
    port: u16,
    state_dir: PathBuf,
    pub(crate) own: OwnKey,
    /// The format of the store. On the master, it is raised just before the commit that raises that.
    pub(crate) level: ClusterLevel,
    connections: Arc<wire::Connections>,
    replica: watch::Sender<Option<Replica>>,
    /// Keys of members that invited this one: until it has their list, it knows them by nothing else.
    invited: Mutex<BTreeSet<String>>,
    on_disk: Mutex<Option<OnDisk>>,
    /// The daemon is to begin anew.
    ended: CancellationToken,
    /// The daemon's own threads; none where a program only changes the copy.
    runtime: Option<Handle>,
    /// The way to the master that was used last.
    to_master: Mutex<Option<(Contact, Channel)>>,
    /// Held while a copy comes.
    receiving: tokio::sync::Mutex<()>,
    _lock: DirectoryLock,
}

impl Candidate {
    /// Takes the directory, and goes on as the member that this host was.
    ///
    /// # Errors
    /// When another daemon has the directory, or what is in it can't be used.
    pub async fn open(config: &Config) -> Result<Arc<Self>, CandidateError> {
        let candidate = Arc::new(Self::of(config)?);
        remove_leftovers(&candidate.store())?;
        remove_database(&candidate.received())?;
        candidate.go_on().await?;
        Ok(candidate)
    }

    fn of(config: &Config) -> Result<Self, CandidateError> {
        let directory = config.state_dir.join("master");
        let lock = DirectoryLock::take(&directory)?;
        let own = OwnKey::load(&directory, wall_clock_ms())?;
        Ok(Self {
            name: config.name.clone(),
            advertised_ip: config.advertised_ip(),
            port: config.listen.port(),
            state_dir: config.state_dir.clone(),
            connections: wire::Connections::new(&own.tls),
            own,
            level: ClusterLevel::default(),
            replica: watch::Sender::new(None),
            invited: Mutex::default(),
            on_disk: Mutex::default(),
            ended: CancellationToken::new(),
            runtime: Handle::try_current().ok(),
            to_master: Mutex::default(),
            receiving: tokio::sync::Mutex::default(),
            _lock: lock,
        })
    }

    /// Makes a restored store that of a new group, whose only member is this host.
    ///
    /// # Errors
    /// When the files can't be used.
    pub(crate) async fn recover(config: &Config) -> Result<(), CandidateError> {
        let candidate = Self::of(config)?;
        let directory = candidate.directory();
        muster_replica::forget_log(&directory)
            .map_err(muster_host::failed("remove the log in", &directory))?;
        candidate.make_group().await
    }

    async fn go_on(&self) -> Result<(), CandidateError> {
        self.follow_notes().await?;
        let (log, store) = (self.directory().join(LOG), self.store());
        let in_cluster = node_membership::node_cluster(&self.state_dir).is_some();
        if store.exists() && !log.exists() {
            return Err(StoreError::NoLog { path: store }.into());
        }
        if !log.exists() && !in_cluster {
            return Ok(());
        }
        let replica = self.open_replica().await?;
        if replica.state().members.is_empty() && !in_cluster {
            // It waited for a cluster that its host has left, or died while it made one.
            return Ok(self.forget().await?);
        }
        Ok(())
    }

    fn directory(&self) -> PathBuf {
        self.state_dir.join("master")
    }

    /// Returns the address at which others reach this daemon: the configured one, or that of its node in the store.
    fn ip(&self) -> Result<Option<IpAddr>, StoreError> {
        self.ip_in(Reader::open(&self.store())?.record(&keys::node(&self.name))?.as_deref())
    }

    fn ip_in(&self, node_record: Option<&str>) -> Result<Option<IpAddr>, StoreError> {
        let node = node_record.map(|text| decode::<Node>(&keys::node(&self.name), text)).transpose()?;
        Ok(self.advertised_ip.or(node.map(|node| node.primary_ip)))
    }

    /// The node on this host.
    pub(crate) fn node(&self) -> Uuid {
        node_membership::node_uuid(&self.state_dir).unwrap_or_default()
    }

    /// The file with the records.
    pub(crate) fn store(&self) -> PathBuf {
        self.directory().join("cluster.db")
    }

    /// Where a copy is received.
    fn received(&self) -> PathBuf {
        self.directory().join("received.db")
    }

    async fn open_replica(&self) -> Result<Replica, StoreError> {
        let machine = Box::new(StoreMachine::open(&self.store(), self.level.clone())?);
        self.own.save(&self.directory())?;
        let replica = Replica::open(&self.directory(), machine, self.connections.clone()).await?;
        let member =
            json!({ "id": replica.id(), "key": self.own.fingerprint, "port": self.port, "release": VERSION });
        MEMBER_FILE.write(&self.directory().join(MEMBER), &member)?;
        self.replica.send_replace(Some(replica.clone()));
        Ok(replica)
    }

    /// This host's member of the group; none before there is a cluster.
    pub fn replica(&self) -> Option<Replica> {
        self.replica.borrow().clone()
    }

    /// This member; nil before there is a group.
    pub(crate) fn id(&self) -> Uuid {
        self.replica().map(|replica| replica.id()).unwrap_or_default()
    }

    /// What is known of the group.
    pub(crate) fn state(&self) -> State {
        self.replica().map(|replica| replica.state()).unwrap_or_default()
    }

    /// Returns the term in which this member leads, once it does; waits for that as long as it takes.
    pub(crate) async fn elected(&self) -> u64 {
        let mut replicas = self.replica.subscribe();
        loop {
            let replica = replicas.borrow_and_update().clone();
            if let Some(term) = leads(replica).await {
                return term;
            }
            // It was closed, or there is none yet.
            drop(replicas.changed().await);
        }
    }

    /// Returns when this member leads no longer. That its group ends with the cluster does not count, nor that there is none yet.
    pub(crate) async fn deposed(&self) {
        let mut replicas = self.replica.subscribe();
        loop {
            let replica = replicas.borrow_and_update().clone();
            let loses = async {
                let mut states = replica.as_ref()?.watch();
                let term = leads(replica.clone()).await?;
                states.wait_for(|state| state.leads != Some(term)).await.ok().map(drop)
            };
            tokio::select! {
                biased;
                _ = replicas.changed() => {}
                Some(()) = loses => return,
            }
        }
    }

    /// Makes a group of this host alone, for a cluster that comes to be here.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn found(&self, first: &Batch) -> Result<ReplicatedStore, StoreError> {
        let key = keys::node(&self.name);
        let ip = self.ip_in(first.puts.iter().find(|(put, _)| *put == key).map(|(_, text)| text.as_str()))?;
        let replica = self.open_replica().await?;
        self.level.raise(Level::CURRENT.number);
        replica.found(self.contact(ip)).await?;
        self.open_store(self.elected().await)
    }

    /// The store of a member that leads in this term.
    ///
    /// # Errors
    /// When the file can't be read, or there is no group.
    pub(crate) fn open_store(&self, term: u64) -> Result<ReplicatedStore, StoreError> {
        let replica = self.replica().ok_or(CommitError::NotLeader)?;
        ReplicatedStore::new(replica, term, self.level.clone(), &self.store())
    }

    /// For the store of a master.
    pub(crate) fn founder(self: &Arc<Self>) -> Box<dyn StoreFactory> {
        Box::new(GroupFounder { candidate: self.clone(), runtime: Handle::current() })
    }

    fn contact(&self, ip: Option<IpAddr>) -> Contact {
        Contact {
            node: self.name.to_string(),
            address: ip.map(|ip| SocketAddr::new(ip, self.port).to_string()).unwrap_or_default(),
            key: self.own.fingerprint.to_string(),
        }
    }

    /// Ends this host's part, and removes its copy.
    ///
    /// # Errors
    /// When the files can't be removed.
    pub(crate) async fn forget(&self) -> Result<(), StoreError> {
        if let Some(replica) = self.replica.send_replace(None) {
            replica.close().await;
        }
        // A process that dies meanwhile leaves this, and the next one goes on.
        self.note(new_group::FORGOTTEN)?;
        self.remove_files()
    }

    fn remove_files(&self) -> Result<(), StoreError> {
        let directory = self.directory();
        muster_replica::forget_log(&directory)
            .map_err(muster_host::failed("remove the log in", &directory))?;
        let others = [MEMBER, key::FILE].map(|name| directory.join(name));
        remove_database(&self.received())?;
        remove_store(&self.store(), &others.each_ref().map(PathBuf::as_path))?;
        if self.is_noted(new_group::FORGOTTEN) {
            remove_old_state(&directory)?;
        }
        Ok(new_group::NOTES.iter().try_for_each(|note| remove_file_durably(&directory.join(note)))?)
    }

    /// Returns when the daemon is to begin anew, since this host's part in the group ends.
    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    fn listen_to(&self, keys: Vec<String>) {
        *lock(&self.invited) = keys.into_iter().collect();
    }

    /// Returns why this member can't go on, when its log or its store fails.
    pub(crate) async fn failed(&self) -> String {
        let mut replicas = self.replica.subscribe();
        loop {
            let replica = replicas.borrow_and_update().clone();
            let fails = async {
                let mut states = replica.as_ref()?.watch();
                states.wait_for(|state| state.failed.is_some()).await.ok()?.failed.clone()
            };
            tokio::select! {
                biased;
                Some(why) = fails => return why,
                _ = replicas.changed() => {}
            }
        }
    }

    /// Whether a majority still follows this master.
    pub(crate) fn is_followed(&self) -> bool {
        let age = self.replica().and_then(|replica| replica.quorum_age());
        age.is_some_and(|age| age < FOLLOWED_LIMIT)
    }

    /// Whether another candidate has this key, or the master, whom this host's node obeys.
    fn knows(&self, key: &Fingerprint) -> bool {
        let text = key.to_string();
        // None where this host has no member yet; the second says whether it is in its own list: from then on no other counts.
        let listed = self.replica.borrow().as_ref().map(|replica| {
            let states = replica.watch();
            let state = states.borrow();
            let is_member = state.members.values().any(|member| member.contact.key == text);
            (is_member, state.members.contains_key(&replica.id()))
        });
        let (is_member, is_joined) = listed.unwrap_or_default();
        is_member || !is_joined && lock(&self.invited).contains(&text) || self.node_obeys(key)
    }

    /// Whether this host's node obeys the holder of this key.
    fn node_obeys(&self, key: &Fingerprint) -> bool {
        self.on_disk().obeyed.as_ref() == Some(key)
    }

    fn on_disk(&self) -> OnDisk {
        let mut known = lock(&self.on_disk);
        match *known {
            Some(on_disk) if on_disk.read.elapsed() <= READ_AGE_MAX => on_disk,
            Some(_) | None => {
                let obeyed = node_membership::node_master_key(&self.state_dir);
                *known.insert(OnDisk { read: Instant::now(), obeyed, epoch: self.epoch() })
            }
        }
    }
}

/// The term in which a member leads, once it does; `None` when it ends before.
async fn leads(replica: Option<Replica>) -> Option<u64> {
    let mut states = replica?.watch();
    states.wait_for(|state| state.leads.is_some()).await.ok()?.leads
}

/// Makes the group of a new cluster for the driver, whose thread waits for it.
struct GroupFounder {
    candidate: Arc<Candidate>,
    runtime: Handle,
}

impl StoreFactory for GroupFounder {
    fn found(&mut self, first: &Batch) -> Result<Box<dyn Store + Send>, StoreError> {
        Ok(Box::new(self.runtime.block_on(self.candidate.found(first))?))
    }

    fn end(&mut self) -> Result<(), StoreError> {
        self.runtime.block_on(self.candidate.forget())
    }
}

/// Other candidates are known by their keys; whoever signed their certificates, and when.
impl Admission for Candidate {
    fn admit(&self, certificate: &Certificate) -> Result<Role, NotAdmitted> {
        match certificate.identity.kind {
            IdentityKind::Master { .. } if self.knows(&certificate.key) => Ok(Role::Master),
            IdentityKind::Master { .. } | IdentityKind::Node { .. } | IdentityKind::Client { .. } => {
                let refused = NotAdmitted::from("it does not belong to a master candidate of this cluster");
                Err(refused.with_epoch_seen(self.on_disk().epoch))
            }
        }
    }

    fn is_member(&self, address: IpAddr) -> bool {
        let is_there =
            |contact: &Contact| contact.address.parse().is_ok_and(|at: SocketAddr| at.ip() == address);
        self.state().members.values().any(|member| is_there(&member.contact))
    }
}
