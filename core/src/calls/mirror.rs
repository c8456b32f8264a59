//! Node calls for disk mirroring.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, GuestEffect};
use crate::{
    names::{InstanceName, NodeName},
    storage::VolumeRef,
};

/// The current status of a mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorStatus {
    /// The copy does not hold everything yet.
    Syncing,
    /// Each write is on the copy before the guest hears that it is done.
    Ready,
    /// The copy misses writes.
    Broken,
}

/// The method by which a replica is synchronized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sync {
    /// Both files are known to be the same and the guest does not compute: nothing is copied.
    Same,
    /// [`Sync::Same`] once the output of [`MirrorCall::Clean`] has said so; until then a node refuses it.
    Unproven,
    /// The replica may differ anywhere. The whole disk is copied, unless its server offers a [`ResyncOffer::checksum_port`].
    Full,
}

/// A disk's file and the replica to which it is mirrored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorLink {
    /// Names the file on the primary.
    pub disk: Uuid,
    /// Names the file on the peer.
    pub copy: Uuid,
    /// Where the peer serves it: filled in from the output of [`MirrorCall::Serve`].
    pub port: Option<u16>,
    /// Filled in from the same output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<ResyncOffer>,
}

/// The information from a replica's node with which a resync can skip unchanged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncOffer {
    /// Changes when anything but a mirror writes to the replica. A dirty bitmap is valid for one lineage.
    pub lineage: Uuid,
    /// The port at which the node sends the replica's checksums, if it was served for a resync.
    pub checksum_port: Option<u16>,
}

/// A call about mirrors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "mirror")]
pub enum MirrorCall {
    /// Serves copies to one peer; the output has their ports.
    Serve {
        /// Each file with its size in MiB.
        copies: Vec<(Uuid, u64)>,
        /// Those of them that are not files of the built-in pool `file`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        volumes: Vec<VolumeRef>,
        /// The only node that may write them.
        peer: NodeName,
        /// The serving node's address.
        listen: IpAddr,
        /// The replicas whose writes are not flushed one by one. These are UEFI variable stores: OVMF writes them byte by
        /// byte, thousands of times in each boot.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        write_back: Vec<Uuid>,
        /// Records failed writes from this run on, for [`MirrorCall::Revoke`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        guard: Option<Guard>,
        /// Offers the replicas' checksums to the peer.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        resync: bool,
        /// The instance's generation on the peer. The node refuses to have a newer copy overwritten.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        generation: Option<u64>,
    },
    /// Ends serving.
    Release { copies: Vec<Uuid> },
    /// Asks whether the copies are the same as their disks: the guest ended in good order with its mirrors ready on this
    /// node, or runs here and they are. The output has those as the same; the call fails unless all are.
    Clean {
        instance: Uuid,
        /// Names the files on the peer.
        copies: Vec<Uuid>,
    },
    /// Notes that the copies are the same as their disks: somebody made them so while the guest was down.
    Trust {
        instance: Uuid,
        /// Names the files on the peer.
        copies: Vec<Uuid>,
        /// Names the disks' files here, in the order of the copies.
        disks: Vec<Uuid>,
    },
    /// Makes copies follow the disks of a guest that is up.
    Start {
        instance: Uuid,
        name: InstanceName,
        /// The node that serves the copies.
        peer: NodeName,
        address: IpAddr,
        mirrors: Vec<MirrorLink>,
        sync: Sync,
        /// The call ends when all copies hold everything, rather than when copying has begun.
        wait: bool,
        /// The write guard that the node takes on once a replica is in sync.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        guard: Option<Guard>,
    },
    /// Ends mirrors: the copies do not follow any more.
    Stop {
        instance: Uuid,
        /// Names the files on the peer.
        copies: Vec<Uuid>,
    },
    /// Asks what mirrors do, or did when their guest ended: a copy whose mirror was ready has every write that the guest
    /// was told is safe. The output has it. A mirror that is not there is broken; of a guest that is not known here the
    /// output has only the copies of which something is known.
    Check {
        instance: Uuid,
        /// Names the files on the peer.
        copies: Vec<Uuid>,
    },
    /// Waits until running mirrors are in sync. Fails if one breaks, and leaves them running if it is canceled.
    Await { instance: Uuid, peer: NodeName, copies: Vec<Uuid> },
    /// Asks the node that serves copies whether it has served them to their peer until now: what has not been served, the
    /// guest went on without. The output has those as ready, and all others as broken.
    Served {
        copies: Vec<Uuid>,
        /// The only node that may write them.
        peer: NodeName,
    },
    /// Stops serving replicas to a lost primary. The output has a replica as ready if it was served without a failed write
    /// from the start of that run until now, and as broken otherwise.
    Revoke { copies: Vec<(Uuid, Guard)>, peer: NodeName },
}

impl MirrorCall {
    pub(super) fn describe(&self) -> Description<'_> {
        match self {
            MirrorCall::Serve { copies, volumes, peer, .. } => {
                Description::new(format!("serve replicas to {peer}"))
                    .about(copies.first().map(|(copy, _)| *copy))
                    .using(volumes)
            }
            MirrorCall::Release { copies } => {
                Description::new("stop serving replicas").about(copies.first().copied())
            }
            MirrorCall::Clean { instance, .. } => {
                Description::new("check that replicas are in sync").about(*instance)
            }
            MirrorCall::Trust { instance, .. } => Description::new("mark replicas in sync").about(*instance),
            MirrorCall::Start { instance, name, peer, sync, .. } => {
                let text = match sync {
                    Sync::Same | Sync::Unproven => format!("start the mirror to {peer} of {name}"),
                    Sync::Full => format!("copy the disks of {name} to {peer} and mirror them"),
                };
                Description::new(text)
                    .affects(*instance, GuestEffect::Change)
                    .destructive()
                    .copying(*sync == Sync::Full)
            }
            MirrorCall::Revoke { copies, peer } => {
                Description::new(format!("revoke {peer}'s access to the replicas"))
                    .about(copies.first().map(|(copy, _)| *copy))
            }
            MirrorCall::Stop { instance, .. } => {
                Description::new("stop mirroring").affects(*instance, GuestEffect::Change)
            }
            MirrorCall::Check { instance, .. } => Description::new("check mirror status").about(*instance),
            MirrorCall::Await { instance, peer, .. } => {
                Description::new(format!("wait for the resync to {peer}"))
                    .affects(*instance, GuestEffect::Copy)
                    .copying(true)
            }
            MirrorCall::Served { copies, peer } => {
                Description::new(format!("check that replicas are still served to {peer}"))
                    .about(copies.first().copied())
            }
        }
    }
}

/// The identity of one run of a guarded mirror. Later runs compare as greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guard {
    /// The instance's generation.
    pub generation: u64,
    pub run: u64,
}
