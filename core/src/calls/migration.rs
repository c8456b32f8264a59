//! Node calls for live migration.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, Guard, GuestEffect};
use crate::{
    names::{InstanceName, NodeName},
    spec::GuestSpec,
};

/// The limits of a live migration. A bandwidth of 0 is unlimited, and a downtime of 0 is QEMU's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationLimits {
    pub bandwidth_mib_s: u32,
    pub downtime_ms: u32,
}

/// The source's volumes that become replicas. Their servers start before the pause, and accept no write until
/// [`super::MirrorCall::Serve`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// Each volume with its size in MiB.
    pub copies: Vec<(Uuid, u64)>,
    pub write_back: Vec<Uuid>,
    /// The target.
    pub peer: NodeName,
    pub listen: IpAddr,
    pub guard: Option<Guard>,
}

/// The source's information for the target, beside the guest's specification.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationOffer {
    /// The features of the guest's CPU.
    pub cpu_features: Vec<String>,
    /// Whether its QEMU can send over several connections.
    pub multifd: bool,
    /// The address and the ports of the servers on standby, by replica.
    pub standby_address: Option<IpAddr>,
    pub standby_ports: Vec<(Uuid, u16)>,
    /// Whether their mirrors will have a write guard.
    pub is_guarded: bool,
}

/// A call about live migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "migration")]
pub enum MigrationCall {
    /// Queries the specification of a running guest, into [`super::Output::running`], and makes an offer.
    Machine {
        instance: Uuid,
        name: InstanceName,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        standby: Option<Standby>,
        /// As in [`MigrationLimits`]. It decides whether several connections are offered.
        #[serde(default)]
        bandwidth_mib_s: u32,
    },
    /// Makes a guest that waits for the state of another; the output has its port. Once it has the state it is paused.
    Receive {
        /// Replaced by the output of [`MigrationCall::Machine`]: see [`GuestSpec::continue_from`].
        guest: Box<GuestSpec>,
        /// Filled in from the same output.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offer: Option<MigrationOffer>,
        /// Accepts a guest that has CPU features which this node lacks.
        #[serde(default)]
        ignore_cpu_mismatch: bool,
        /// The only node that may send it.
        peer: NodeName,
        /// The receiving node's address.
        listen: IpAddr,
    },
    /// Sends a guest's state, all but the last; the guest is then paused and its mirrors have ended. Unless
    /// [`MigrationCall::Finish`] follows soon, the node resumes it.
    Send {
        instance: Uuid,
        name: InstanceName,
        /// The node that receives it.
        peer: NodeName,
        address: IpAddr,
        /// Where it is awaited: filled in from the output of [`MigrationCall::Receive`].
        port: Option<u16>,
        /// Whether it is awaited on several connections: filled in from the same output.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        multifd: bool,
        /// That node sees the same disks; else each must have a mirror there that is in sync.
        sees_disks: bool,
        /// The volumes that it sees, if it does not see all.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        shared: Vec<Uuid>,
        #[serde(default)]
        limits: MigrationLimits,
    },
    /// Sends the last of the state; the guest is not here any more.
    Finish { instance: Uuid, name: InstanceName },
    /// The guest goes on here.
    Cancel { instance: Uuid, name: InstanceName },
}

impl MigrationCall {
    pub(super) fn describe(&self) -> Description<'_> {
        match self {
            MigrationCall::Machine { instance, name, .. } => {
                Description::new(format!("query the running parameters of {name}")).about(*instance)
            }
            MigrationCall::Receive { guest, peer, .. } => {
                Description::new(format!("prepare to receive {} from {peer}", guest.name))
                    .about_spec(guest)
                    .affects(guest.uuid, GuestEffect::Start)
            }
            MigrationCall::Send { instance, name, peer, .. } => {
                Description { pauses: true, ..Description::new(format!("send {name} to {peer}")) }
                    .affects(*instance, GuestEffect::Change)
            }
            MigrationCall::Finish { instance, name } => {
                Description::new(format!("finish sending {name}")).affects(*instance, GuestEffect::Stop)
            }
            MigrationCall::Cancel { instance, name } => {
                Description::new(format!("cancel the migration of {name}"))
                    .affects(*instance, GuestEffect::Change)
            }
        }
    }

    pub fn instance(&self) -> Uuid {
        self.describe().object.expect("every migration call is about a guest")
    }
}
