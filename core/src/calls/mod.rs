//! Calls that the engine makes to nodes and to the master itself. They are plain values and are executed elsewhere.
//!
//! # Adding a node call
//!
//! 1. Add the variant to its family in this directory, and its arm to the `describe` below it. The compiler
//!    cannot check that arm: give the call's volumes and its [`GuestEffect`].
//! 2. Add its message to the family's `oneof` in `proto/proto`, and run `cargo run -p muster-codegen`.
//! 3. Add a row to the family's `variants!` table in `proto/src/convert`.
//! 4. Execute it in the node daemon, starting from `noded/src/calls.rs`. It must be safe to repeat.
//! 5. Say in `core/src/ops/job/repair.rs` when a repair still wants it: never, unless it is an undo.
//! 6. Model it for the laws, starting from `core/tests/it/world.rs`.
//! 7. Model it for the simulator, in `tests/sim/src/holdings`. A mirror or migration call also needs an arm in
//!    `tests/sim/src/recovery/calls.rs`.
//!
//! Other code reads the [`Description`] and does not list calls.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    certificates::Fingerprint,
    hooks::HooksVersion,
    hypervisor::HypervisorNeeds,
    master_address::MasterAddress,
    names::NodeName,
    os_image::{ImageContent, OsImage},
    spec::GuestSpec,
    storage::{PoolName, VolumeRef, compact},
};

mod adjustment;
mod backup;
mod description;
mod firewall;
mod ganeti;
mod host;
mod hotplug;
mod migration;
mod mirror;
mod node;
mod offsite;
mod os;
mod standby;
mod trash;
mod volume;

pub use adjustment::Adjustment;
pub use backup::{BackupCall, BackupImage, GenerationRef, VolumeCopy};
pub use description::{Description, GuestEffect};
pub use firewall::FirewallCall;
pub use ganeti::{GanetiCall, GanetiRecord, GanetiVolume};
pub use host::HostCall;
pub use hotplug::HotplugChange;
pub use migration::{MigrationCall, MigrationLimits, MigrationOffer, Standby};
pub use mirror::{Guard, MirrorCall, MirrorLink, MirrorStatus, ResyncOffer, Sync};
pub use node::NodeCall;
pub use offsite::{OffsiteCall, RemoteTask};
pub use os::{DumpName, Dumps, OsContext};
pub use standby::{DiskUpdate, StandbyCopy, StandbyDisk};
pub use trash::{TrashCall, TrashData};
pub use volume::{DiskMove, VolumeCall, disk_path_key};

/// The active jobs, as the master reports them in its handshake. A node terminates the hook runs of all other jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AliveJobs {
    pub all: BTreeSet<u64>,
    /// Those among them that have done what they will do, and whose end is being told: nothing else of them may run. The
    /// order to end it may have been lost with the connection, or with the master that gave it.
    pub ending: BTreeSet<u64>,
}

impl AliveJobs {
    /// Adds the jobs whose post runs are in a node's backlog. Such a run may have started before the connection was lost
    /// (hook rule B4).
    #[must_use]
    pub fn with_backlog(mut self, jobs: &[u64]) -> Self {
        for job in jobs {
            self.all.insert(*job);
            self.ending.remove(job);
        }
        self
    }

    /// Whether a run goes on; `tells_of_end` says whether it tells scripts of the job's end.
    pub fn spares(&self, job: u64, tells_of_end: bool) -> bool {
        self.all.contains(&job) && (tells_of_end || !self.ending.contains(&job))
    }
}

/// The location at which a disk image is read or written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "image")]
pub enum CopyEndpoint {
    Disk {
        #[serde(with = "compact")]
        disk: VolumeRef,
    },
    /// A file in an export, staged ones for writing.
    Export {
        export: Uuid,
        name: String,
    },
    Backup(BackupImage),
}

/// A call that the master carries out itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "call")]
pub enum MasterCall {
    /// Copies an image from a node to a node.
    CopyImage {
        /// The node that has it.
        from_node: NodeName,
        from: CopyEndpoint,
        /// The node that gets it.
        to_node: NodeName,
        to: CopyEndpoint,
    },
    /// Copies an uploaded image to a node from any node that has it, unless the node has an intact copy already.
    ImageFetch {
        image: OsImage,
        node: NodeName,
    },
    /// Deletes an uploaded image's file on all online nodes.
    ImageDelete {
        image: OsImage,
    },
    /// Makes the keys of a new cluster: its CA, and the master key.
    CaCreate {
        cluster: Uuid,
    },
    /// Removes the keys of a cluster that did not come to be, or is destroyed.
    CaRemove,
    /// Makes a new CA and a new master key, and has all nodes that answer believe in both CAs. Where that was begun before, goes on.
    CaReplace,
    /// Believes in the new CA alone, if nobody needs the old one any more; else the answer warns.
    CaEnd,
    /// Signs the local node's request and installs the certificate, over its local socket.
    LocalNodeSign {
        node: NodeName,
        uuid: Uuid,
        /// Its addresses, for its data certificate.
        addresses: Vec<std::net::IpAddr>,
        /// What it must be able to run; where it is not, the answer warns.
        hypervisor: HypervisorNeeds,
        /// Where it has scripts of the other version, the answer warns.
        hooks_version: HooksVersion,
    },
    /// The local node leaves (undo of the above, and destroy).
    LocalNodeLeave,
    /// Signs a pending node's request; its waiting daemon collects the certificate.
    PendingSign {
        node: NodeName,
        /// The uuid that it gets.
        uuid: Uuid,
        /// The addresses that it gets, for its data certificate.
        addresses: Vec<std::net::IpAddr>,
    },
    /// Takes a signature back: the node is pending again, without a certificate.
    PendingWithdraw {
        node: NodeName,
    },
    /// Waits (30 s) until the node serves with its new certificate.
    PendingDeliver {
        node: NodeName,
        /// Where its daemon will serve.
        address: std::net::SocketAddr,
        /// What it must be able to run; where it is not, the answer warns.
        hypervisor: HypervisorNeeds,
    },
    /// Makes a node's new key, signs it, installs it.
    CertificateRenew {
        node: NodeName,
    },
    /// Signs a client's request.
    ClientSign {
        uuid: Uuid,
        role: crate::certificates::ClientRole,
        /// Whether it may ask for people who have logged in to it.
        is_gateway: bool,
        /// PKCS#10, DER, hexadecimal.
        csr_hex: String,
    },
    /// Runs the site's command that makes sure that a node is off, as `COMMAND NODE ADDRESS`.
    Fence {
        node: NodeName,
        address: std::net::IpAddr,
        /// The program, an absolute path.
        command: String,
    },
    /// Gives this host the master address, and takes away the one before.
    TakeAddress {
        address: Option<MasterAddress>,
    },
    /// Asks a removed node to forget the cluster.
    NodeLeave {
        node: NodeName,
        address: std::net::SocketAddr,
        uuid: Uuid,
        fingerprints: Vec<Fingerprint>,
    },
    /// Makes another node's master daemon the master. The present one ends with it; the new one is asked the same again, and
    /// answers that it is done.
    HandOver {
        to: NodeName,
    },
    /// The master daemon of a node gets a copy of the configuration, and votes. Where it does already, other members reach it at
    /// this address from now on.
    CandidateAdd {
        node: NodeName,
        uuid: Uuid,
        address: std::net::IpAddr,
    },
    /// The others go on without a node's master daemon, which is not asked.
    CandidateRemove {
        node: NodeName,
        uuid: Uuid,
    },
    /// Observes or services a host.
    Host(HostCall),
    Offsite(OffsiteCall),
    Firewall(FirewallCall),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// To a node's daemon.
    Node(NodeName, NodeCall),
    /// To the master itself.
    Master(MasterCall),
}

/// The key of a migration's pause in a job's result, in milliseconds.
pub const PAUSE_KEY: &str = "paused_ms";
/// The key of the median time of a small write and a flush, in microseconds.
pub const FLUSH_KEY: &str = "flush_us";

/// The output of a call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Output {
    /// The file of an image that was made of a disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub captured: Option<Box<ImageContent>>,
    pub path: Option<String>,
    /// The node that was signed for.
    pub node: Option<NodeName>,
    /// The new certificate's fingerprint.
    pub fingerprint: Option<Fingerprint>,
    /// Values for the job's result: certificates as PEM, the paths of activated disks as `disk/N`, and [`FLUSH_KEY`].
    pub result: BTreeMap<String, String>,
    /// Where copies, or a guest, are awaited: TCP ports by the copy's or the instance's uuid.
    pub ports: BTreeMap<Uuid, u16>,
    /// By the UUID of a replica that is served.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub offers: BTreeMap<Uuid, ResyncOffer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<String>,
    /// What mirrors do, by the copy's uuid.
    pub mirrors: BTreeMap<Uuid, MirrorStatus>,
    /// Replicas that are the same as their disks, which is more than to miss no write; or the volumes of a standby instance
    /// that hold its backup.
    pub same: BTreeSet<Uuid>,
    /// The specification of a running guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<Box<GuestSpec>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration_offer: Option<Box<MigrationOffer>>,
    /// Whether a guest is awaited on several connections.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub multifd: bool,
    /// This node's part of a migration's pause: the source's until the guest has left, and the target's from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_ms: Option<u64>,
    /// Whether the guest of a stop was shut down by its own system. `None` if there was no guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_clean_stop: Option<bool>,
    /// The snapshot or export for which the guest's file systems were frozen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frozen_for: Option<Uuid>,
    /// Whether a staged generation builds on its parent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continues_chain: bool,
    /// Whether a generation that retention would keep is missing or damaged, so that none may be pruned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kept_is_damaged: bool,
    /// The positions of the disks of a published backup that have only zeros.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_disks: Vec<u32>,
    /// The owners whose recorded upload a remote no longer has, by the admin's choice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped_uploads: Vec<Uuid>,
    /// The highest sequence number among the cluster's backups on a remote that it has taken over.
    #[serde(default)]
    pub highest_sequence: u64,
    /// The space that a published generation takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// What the operator should know although the call was carried out.
    // Missing in answers that release 5759b74 journaled.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// Returns [`Output::is_clean_stop`] of the last guest that a job has stopped.
pub(crate) fn is_clean_stop(outputs: &[Output]) -> Option<bool> {
    outputs.iter().rev().find_map(|output| output.is_clean_stop)
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "nearly every answer is the large variant")]
pub enum CallAnswer {
    Done(Output),
    /// Not carried out, or half; the undo removes what is left.
    Failed(String),
    /// No answer.
    NotReached(String),
}

/// A call that destroys something after a commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cleanup {
    pub call: Call,
    /// The same in words, with names that are no longer in the configuration.
    pub what: String,
    /// Tried once and then forgotten, rather than retried until it succeeds.
    pub once: bool,
    /// How often it was tried.
    pub attempts: u32,
    /// Why the last try failed.
    pub last_error: Option<String>,
    /// The disk of which it deletes a copy. A retry first confirms the copy that the disk has by then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_of: Option<Uuid>,
    /// The entry of the trash that holds it back, for as long as that exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trash: Option<Uuid>,
}

impl Cleanup {
    pub fn new(call: Call, what: String, once: bool) -> Self {
        Cleanup { call, what, once, attempts: 0, last_error: None, copy_of: None, trash: None }
    }
}

impl Call {
    /// Fills in what only an earlier step's output knows.
    pub fn fill(&mut self, outputs: &[Output]) {
        match self {
            Call::Node(_, call) => call.fill(outputs),
            Call::Master(MasterCall::Host(HostCall::RunScripts { boot_id, .. })) => {
                *boot_id = outputs.iter().find_map(|output| output.boot_id.clone());
            }
            Call::Master(MasterCall::Offsite(OffsiteCall::RunDrillScripts { env, .. })) => {
                let socket = outputs.last().and_then(|output| output.path.clone());
                *env = env.clone().set("DRILL_AGENT_SOCKET", socket.unwrap_or_default());
            }
            Call::Master(MasterCall::ImageFetch { image, .. }) => image.fill(outputs),
            Call::Master(_) => {}
        }
    }

    /// The call in a few words, for logs and progress.
    pub fn text(&self) -> String {
        match self {
            Call::Node(_, call) => call.describe().text,
            Call::Master(call) => call.text(),
        }
    }

    /// The disk file, export or guest that a node's call is about.
    pub fn file(&self) -> Option<Uuid> {
        match self {
            Call::Node(_, call) => call.object(),
            Call::Master(_) => None,
        }
    }

    /// Whether it deletes this volume.
    pub fn deletes(&self, volume: Uuid) -> bool {
        matches!(self, Call::Node(_, NodeCall::DiskRemove { disk }) if disk.name == volume)
    }

    /// Whether, as a cleanup, it deletes or overwrites a volume or a backup.
    pub fn destroys_data(&self) -> bool {
        matches!(self, Call::Node(_, call) if call.describe().destroys_data)
    }

    /// See [`Description::is_copy`].
    pub fn is_copy(&self) -> bool {
        match self {
            Call::Node(_, call) => call.describe().is_copy,
            Call::Master(call) => {
                matches!(call, MasterCall::CopyImage { .. } | MasterCall::ImageFetch { .. })
            }
        }
    }

    /// Whether it reports progress only while it waits, and then says for what.
    pub fn explains_waits(&self) -> bool {
        match self {
            Call::Node(_, call) => call.describe().explains_waits,
            Call::Master(call) => matches!(call, MasterCall::Host(_)),
        }
    }

    pub fn uses_pool(&self, pool: &PoolName) -> bool {
        matches!(self, Call::Node(_, call) if call.describe().pools().contains(pool))
    }

    /// Whether this call does what that one should have done.
    pub fn repairs(&self, failed: &Call) -> bool {
        match (self, failed) {
            (
                Call::Node(here, NodeCall::GuestStop { instance: stopped, .. }),
                Call::Node(there, NodeCall::GuestStop { instance, .. }),
            ) => here == there && stopped == instance,
            (
                Call::Node(here, NodeCall::GuestStart { guest: started, .. }),
                Call::Node(there, NodeCall::GuestStart { guest, .. }),
            ) => here == there && started.uuid == guest.uuid,
            (Call::Node(..) | Call::Master(_), Call::Node(..) | Call::Master(_)) => self == failed,
        }
    }

    /// Whether this call must not be made after that one failed: a guest is not started while it may still run elsewhere.
    pub fn unsafe_after(&self, failed: &Call) -> bool {
        match (self, failed) {
            (
                Call::Node(here, NodeCall::GuestStart { guest, .. }),
                Call::Node(there, NodeCall::GuestStop { instance, .. }),
            ) => guest.uuid == *instance && here != there,
            (
                Call::Node(_, NodeCall::Ganeti(GanetiCall::Restore { record, .. })),
                Call::Node(_, NodeCall::GuestStop { instance, .. }),
            ) => record.uuid == *instance,
            (
                Call::Node(_, NodeCall::GuestStart { guest, .. }),
                Call::Node(_, NodeCall::Ganeti(GanetiCall::Take { volumes, .. })),
            ) => guest.disks.iter().any(|disk| volumes.iter().any(|it| it.volume == disk.volume)),
            (Call::Node(..) | Call::Master(_), Call::Node(..) | Call::Master(_)) => false,
        }
    }

    /// Whether a cleanup comes after the post scripts, which run on the removed node too.
    pub fn follows_post_hooks(&self) -> bool {
        matches!(self, Call::Master(MasterCall::NodeLeave { .. }))
    }

    /// The node that the call is about, where there is one.
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            Call::Node(node, _) => Some(node),
            Call::Master(call) => match call {
                MasterCall::CopyImage { from_node: node, .. }
                | MasterCall::ImageFetch { node, .. }
                | MasterCall::LocalNodeSign { node, .. }
                | MasterCall::PendingSign { node, .. }
                | MasterCall::PendingWithdraw { node }
                | MasterCall::PendingDeliver { node, .. }
                | MasterCall::CertificateRenew { node }
                | MasterCall::NodeLeave { node, .. }
                | MasterCall::HandOver { to: node }
                | MasterCall::CandidateAdd { node, .. } => Some(node),
                MasterCall::Offsite(call) => Some(call.node()),
                // The node is off, or will be: nothing is asked of it.
                MasterCall::Fence { .. }
                | MasterCall::Firewall(_)
                | MasterCall::Host(_)
                | MasterCall::CandidateRemove { .. }
                | MasterCall::ImageDelete { .. }
                | MasterCall::CaCreate { .. }
                | MasterCall::CaRemove
                | MasterCall::CaReplace
                | MasterCall::CaEnd
                | MasterCall::LocalNodeLeave
                | MasterCall::TakeAddress { .. }
                | MasterCall::ClientSign { .. } => None,
            },
        }
    }
}

impl MasterCall {
    fn text(&self) -> String {
        match self {
            MasterCall::CopyImage { from_node, from, to_node, to } => {
                let what = match (from, to) {
                    (_, CopyEndpoint::Export { name, .. }) => format!("export disk {}", disk_of_image(name)),
                    (CopyEndpoint::Backup(BackupImage::Changes { disk, .. }), CopyEndpoint::Disk { .. }) => {
                        format!("copy disk {}", disk.name)
                    }
                    (CopyEndpoint::Backup(image), _) => image.text(),
                    (CopyEndpoint::Export { name, .. }, _) => {
                        format!("import disk {}", disk_of_image(name))
                    }
                    (CopyEndpoint::Disk { disk }, _) => format!("copy disk {}", disk.name),
                };
                if from_node == to_node { what } else { format!("{what} from {from_node} to {to_node}") }
            }
            MasterCall::ImageFetch { image, .. } => format!("fetch image {}", image.name),
            MasterCall::ImageDelete { image } => format!("delete image {}", image.name),
            MasterCall::CaCreate { .. } => "generate the cluster's keys".to_owned(),
            MasterCall::CaRemove => "remove the cluster's keys".to_owned(),
            MasterCall::CaReplace => "create a new certificate authority".to_owned(),
            MasterCall::CaEnd => "retire the old certificate authority".to_owned(),
            MasterCall::LocalNodeSign { node, .. } => format!("sign certificate of local node {node}"),
            MasterCall::LocalNodeLeave => "clear the local node's cluster membership".to_owned(),
            MasterCall::PendingSign { node, .. } => format!("sign certificate of {node}"),
            MasterCall::PendingWithdraw { node } => format!("withdraw certificate of {node}"),
            MasterCall::PendingDeliver { node, .. } => {
                format!("wait for {node} to start using its certificate")
            }
            MasterCall::CertificateRenew { node } => format!("renew certificate of {node}"),
            MasterCall::Host(call) => call.text(),
            MasterCall::Offsite(call) => call.text(),
            MasterCall::Firewall(call) => call.text(),
            MasterCall::Fence { node, .. } => format!("fence {node}"),
            MasterCall::ClientSign { .. } => "sign client certificate".to_owned(),
            MasterCall::TakeAddress { address: Some(address) } => {
                format!("activate the master address {address}")
            }
            MasterCall::TakeAddress { address: None } => "release the master address".to_owned(),
            MasterCall::NodeLeave { node, .. } => format!("clear the cluster membership of {node}"),
            MasterCall::HandOver { to } => format!("make {to} the master"),
            MasterCall::CandidateAdd { node, address, .. } => {
                format!("make {node} a master candidate at {address}")
            }
            MasterCall::CandidateRemove { node, .. } => {
                format!("remove {node} from the master candidates")
            }
        }
    }
}

/// Returns the disk that an image in an export holds: `sda` for `sda.raw`.
fn disk_of_image(name: &str) -> &str {
    name.split_once('.').map_or(name, |(disk, _)| disk)
}

impl OsImage {
    /// Takes the content that an earlier step has captured.
    pub(crate) fn fill(&mut self, outputs: &[Output]) {
        if let Some(content) = outputs.iter().find_map(|output| output.captured.as_deref()) {
            self.content = content.clone();
        }
    }
}
