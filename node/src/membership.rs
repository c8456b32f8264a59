//! The node's cluster membership, and the rule for accepting or refusing a call from a master.
//!
//! A master is any holder of the key that this node trusts ([`Membership::master_key`]), which is enforced at the
//! node's port. [`check`] decides the rest, and [`Memberships`] stores the outcome. An epoch and its master are durable
//! before the handshake that introduced them is answered, so a replaced master stays locked out whatever happens to
//! this host. The serial of an executed call, which detects a store that is older than what this node has carried out,
//! is written before the call proceeds and survives the daemon; the operating system flushes it to disk a few seconds
//! later.

mod file;

use std::{path::PathBuf, sync::Mutex};

use muster_core::names::NodeName;
use muster_host::{FileError, FormatError, error_chain, lock};
use muster_proto::{
    transport::{EPOCH_SEEN, Fingerprint, PkiError},
    v1,
};
use serde::{Deserialize, Serialize};
use tonic::Status;
use uuid::Uuid;

/// The lowest epoch of a master.
const EPOCH_FIRST: u64 = 1;

/// The node's membership as stored in `node.json`; the serial is in a file beside it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The cluster.
    pub cluster: Uuid,
    /// The node.
    pub node: Uuid,
    /// The name by which the cluster knows it.
    pub name: NodeName,
    /// The fingerprint of the master key that it obeys.
    pub master_key: Fingerprint,
    /// The highest epoch of a master that greeted this node.
    pub epoch_seen: u64,
    /// The master candidate that is master in that epoch, where it has said so.
    #[serde(default)]
    pub master_seen: Option<Uuid>,
    /// The epoch of the last call that was acted on.
    #[serde(skip)]
    pub serial_epoch: u64,
    /// The highest configuration serial of a call that was acted on in that epoch.
    #[serde(skip)]
    pub serial_seen: u64,
}

impl Membership {
    /// A new member, by its certificate; `context` is of the call that made it one.
    pub fn new(
        cluster: Uuid,
        node: Uuid,
        name: NodeName,
        master_key: Fingerprint,
        context: Option<&MasterContext>,
    ) -> Self {
        let (epoch, serial) = context.map_or((0, 0), |context| (context.epoch, context.serial));
        let (epoch_seen, serial_epoch, serial_seen) = (epoch, epoch, serial);
        let master_seen = context.and_then(|context| context.master);
        Membership { cluster, node, name, master_key, epoch_seen, master_seen, serial_epoch, serial_seen }
    }

    /// The master of the caller's epoch and the caller, where these are two.
    fn other_master(&self, context: &MasterContext) -> Option<(Uuid, Uuid)> {
        let both = self.master_seen.zip(context.master);
        both.filter(|(ours, theirs)| self.epoch_seen == context.epoch && ours != theirs)
    }
}

/// The context that every call from a master carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MasterContext {
    /// The caller's cluster.
    pub cluster: Uuid,
    /// The caller's epoch, from 1.
    pub epoch: u64,
    /// The serial of the caller's configuration.
    pub serial: u64,
    /// The master candidate that the caller is.
    pub master: Option<Uuid>,
}

impl MasterContext {
    /// Reads a call's context.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when it is missing or has no cluster or epoch.
    pub fn parse(wire: Option<v1::CallContext>) -> Result<Self, Status> {
        let wire = wire.ok_or_else(|| Status::invalid_argument("the call has no context"))?;
        let cluster = wire.cluster_uuid.parse();
        let cluster = cluster
            .map_err(|_| Status::invalid_argument("the cluster's uuid in the context is not valid"))?;
        if wire.epoch == 0 {
            return Err(Status::invalid_argument("the context has no epoch"));
        }
        let master = Some(&wire.master).filter(|master| !master.is_empty()).map(|master| master.parse());
        let master = master.transpose();
        let master =
            master.map_err(|_| Status::invalid_argument("the master's uuid in the context is not valid"))?;
        Ok(MasterContext { cluster, epoch: wire.epoch, serial: wire.serial, master })
    }

    pub(crate) fn is_of_same_master(&self, other: &Self) -> bool {
        MasterContext { serial: other.serial, ..*self } == *other
    }
}

/// The kind of access that a call needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A master greets the node, which obeys its epoch from then on. Its serial is not recorded: a starting master asks for the
    /// serial before it decides whether to serve.
    Greet,
    /// It asks, and has no effect at all.
    Read,
    /// It changes something.
    Write,
}

/// The reason why a call is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The caller is of another cluster.
    #[error("cluster: this node belongs to cluster {ours}, not to {theirs}")]
    OtherCluster {
        /// This node's.
        ours: Uuid,
        /// The caller's.
        theirs: Uuid,
    },
    /// A newer master has called.
    #[error("epoch: {called} is over, this node has already seen epoch {seen}")]
    Over {
        /// The caller's.
        called: u64,
        /// The newest.
        seen: u64,
    },
    /// Another master has greeted this node in the caller's epoch.
    #[error("epoch: in epoch {epoch} this node accepts the master candidate {ours} as master, not {theirs}")]
    OtherMaster {
        /// That of both.
        epoch: u64,
        /// Whom this node obeys.
        ours: Uuid,
        /// The caller.
        theirs: Uuid,
    },
    /// The caller wants to change something and has not greeted this node in its epoch.
    #[error("epoch: a handshake is required in epoch {called}; this node's last one was in epoch {seen}")]
    NotGreeted {
        /// The caller's.
        called: u64,
        /// The newest of a greeting.
        seen: u64,
    },
    /// A call by network to a node that is in no cluster.
    #[error("cluster: this node is not in a cluster")]
    NoCluster,
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Status {
        if let Refusal::NotGreeted { .. } = refusal {
            // A master takes this for a lost connection: it connects anew, which begins with a greeting, and repeats the call. So
            // the one on this host goes on after `trust-master`.
            return Status::unavailable(refusal.to_string());
        }
        let mut status = Status::failed_precondition(refusal.to_string());
        if let Refusal::Over { seen, .. } = refusal {
            // A master that starts over lost commits (`--accept-loss`) must know what to pass.
            status.metadata_mut().insert(EPOCH_SEEN, seen.into());
        }
        status
    }
}

/// Decides on a call. Gives the membership as it must be on disk before the call goes on.
///
/// # Errors
/// When the call must not be taken.
pub fn check(
    membership: &Membership,
    context: &MasterContext,
    access: Access,
) -> Result<Membership, Refusal> {
    let called = context.epoch;
    if membership.cluster != context.cluster {
        return Err(Refusal::OtherCluster { ours: membership.cluster, theirs: context.cluster });
    }
    if called < membership.epoch_seen {
        return Err(Refusal::Over { called, seen: membership.epoch_seen });
    }
    if let Some((ours, theirs)) = membership.other_master(context) {
        return Err(Refusal::OtherMaster { epoch: called, ours, theirs });
    }
    let mut next = membership.clone();
    match access {
        Access::Greet => {
            let known = membership.master_seen.filter(|_| called == membership.epoch_seen);
            (next.epoch_seen, next.master_seen) = (called, context.master.or(known));
        }
        Access::Read => {}
        // In the first epoch this host's root may tell a node to leave that no master has greeted yet.
        Access::Write if called > membership.epoch_seen.max(EPOCH_FIRST) => {
            return Err(Refusal::NotGreeted { called, seen: membership.epoch_seen });
        }
        // A newer master that acts has decided on its store, be it older (`--accept-loss`): its serial counts from now on.
        Access::Write if called > membership.serial_epoch => {
            next.serial_epoch = called;
            next.serial_seen = context.serial;
        }
        Access::Write => next.serial_seen = membership.serial_seen.max(context.serial),
    }
    Ok(next)
}

/// An error reading or storing the membership.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The file can't be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is damaged, or of a newer release.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A node of release 5759b74 gets its first master key from the CA's certificate.
    #[error("cannot migrate the node's state: {} is not a certificate", .path.display())]
    Ca {
        /// The CA's file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: PkiError,
    },
}

/// An error admitting a call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdmitError {
    /// The rule.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// This host.
    #[error(transparent)]
    Keep(#[from] MembershipError),
}

impl From<AdmitError> for Status {
    fn from(error: AdmitError) -> Status {
        match error {
            AdmitError::Refused(refusal) => refusal.into(),
            AdmitError::Keep(error) => Status::internal(error_chain(&error)),
        }
    }
}

/// What is known now, and how much of it is on disk: states are numbered.
#[derive(Debug)]
struct CachedMembership {
    membership: Option<Membership>,
    number: u64,
    number_written: u64,
    /// What is in `node.json`.
    durable: Option<Membership>,
}

/// The membership in memory and on disk. Calls that come at once share one write.
#[derive(Debug)]
pub struct Memberships {
    path: PathBuf,
    known: Mutex<CachedMembership>,
    /// Held while the file is written.
    file: Mutex<()>,
}

impl Memberships {
    /// Reads the file, if there is one.
    ///
    /// # Errors
    /// When it can't be read or is damaged.
    pub fn open(path: PathBuf) -> Result<Self, MembershipError> {
        let membership = file::read(&path)?;
        let known = Mutex::new(CachedMembership {
            durable: membership.clone(),
            membership,
            number: 0,
            number_written: 0,
        });
        Ok(Memberships { path, known, file: Mutex::new(()) })
    }

    /// Like [`Memberships::open`], but first migrates the file of an older release. The caller holds the node's lock.
    ///
    /// # Errors
    /// When the file can't be read or written, is damaged, or is of a newer release.
    pub fn open_upgraded(path: PathBuf) -> Result<Self, MembershipError> {
        file::upgrade(&path)?;
        Self::open(path)
    }

    /// The membership, if the node is in a cluster.
    pub fn get(&self) -> Option<Membership> {
        lock(&self.known).membership.clone()
    }

    /// Whether [`Memberships::admit`] would take a call and have nothing to write. Does not block.
    pub(crate) fn admits_as_it_is(&self, context: &MasterContext, access: Access) -> bool {
        let known = lock(&self.known);
        let is_unchanged = |now| check(now, context, access).as_ref() == Ok(now);
        known.number_written >= known.number && known.membership.as_ref().is_some_and(is_unchanged)
    }

    /// Takes or refuses a call. What it raises is on disk when this returns; blocks for that.
    ///
    /// A node that is in no cluster takes every call from its own host: the cluster that is being made there must leave
    /// nothing behind if its pre hooks deny it.
    ///
    /// # Errors
    /// When the rule refuses the call, or the disk fails.
    pub fn admit(&self, context: &MasterContext, is_local: bool, access: Access) -> Result<(), AdmitError> {
        let number = {
            let mut known = lock(&self.known);
            let Some(membership) = &known.membership else {
                return if is_local { Ok(()) } else { Err(Refusal::NoCluster.into()) };
            };
            let next = check(membership, context, access)?;
            if next != *membership {
                known.membership = Some(next);
                known.number += 1;
            }
            known.number
        };
        Ok(self.flush(number)?)
    }

    /// Whether a call's epoch is still the newest: for calls that go on for long.
    pub fn is_current(&self, context: &MasterContext) -> bool {
        match &lock(&self.known).membership {
            Some(membership) => {
                membership.cluster == context.cluster
                    && membership.epoch_seen <= context.epoch
                    && membership.other_master(context).is_none()
            }
            None => true,
        }
    }

    /// Keeps the name by which the cluster knows this node, and the master key that the node obeys from now on. Gives
    /// whether that is another one than before.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn take(&self, name: NodeName, master_key: Fingerprint) -> Result<bool, MembershipError> {
        self.change(|membership| {
            let is_new = membership.master_key != master_key;
            (membership.name, membership.master_key) = (name, master_key);
            is_new
        })
    }

    /// Obeys the holder of this key from now on, whatever epoch and serial another master had.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn trust(&self, master_key: Fingerprint) -> Result<(), MembershipError> {
        self.change(|membership| {
            let Membership { cluster, node, name, .. } = membership.clone();
            *membership = Membership::new(cluster, node, name, master_key, None);
        })
    }

    /// Changes the membership, if there is one, and returns when that is on disk.
    fn change<T: Default>(&self, change: impl FnOnce(&mut Membership) -> T) -> Result<T, MembershipError> {
        let (number, answer) = {
            let mut known = lock(&self.known);
            let Some(mut next) = known.membership.clone() else { return Ok(T::default()) };
            let answer = change(&mut next);
            if known.membership.as_ref() != Some(&next) {
                known.membership = Some(next);
                known.number += 1;
            }
            (known.number, answer)
        };
        self.flush(number).map(|()| answer)
    }

    /// Makes the node a member.
    ///
    /// # Errors
    /// When the disk fails; the node is none then.
    pub fn enter(&self, membership: Membership) -> Result<(), MembershipError> {
        let _file = lock(&self.file);
        file::write(&self.path, &membership, None)?;
        self.know(Some(membership));
        Ok(())
    }

    /// The node is no member any more.
    ///
    /// # Errors
    /// When the disk fails; the node still is one then.
    pub fn leave(&self) -> Result<(), MembershipError> {
        let _file = lock(&self.file);
        file::remove(&self.path)?;
        self.know(None);
        Ok(())
    }

    /// Takes in what is on disk.
    fn know(&self, membership: Option<Membership>) {
        let mut known = lock(&self.known);
        let number = known.number + 1;
        let durable = membership.clone();
        *known = CachedMembership { membership, number, number_written: number, durable };
    }

    /// Returns when state `number` is on disk.
    fn flush(&self, number: u64) -> Result<(), MembershipError> {
        if lock(&self.known).number_written >= number {
            return Ok(());
        }
        let _file = lock(&self.file);
        let (membership, newest, durable) = {
            let known = lock(&self.known);
            if known.number_written >= number {
                // Another call's write took this one along.
                return Ok(());
            }
            (known.membership.clone(), known.number, known.durable.clone())
        };
        if let Some(membership) = &membership {
            file::write(&self.path, membership, durable.as_ref())?;
        }
        let mut known = lock(&self.known);
        (known.number_written, known.durable) = (newest, membership);
        Ok(())
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
