//! The values that a job records at its submission.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    access::{Caller, ProjectRef},
    calls::Call,
    devices::Mac,
    facts::NodeFacts,
    locks::Locks,
    model::Cluster,
    names::NodeName,
    ops::{Op, PendingAddresses, Precondition},
    storage::VolumeId,
};

/// A host that has requested to join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingNode {
    /// The address that its daemon advertises, else the source address.
    pub ip: IpAddr,
    pub port: u16,
    /// Its daemon runs hooks only.
    pub hooks_only: bool,
}

/// The driver's information about a job at the time its repair is submitted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// The locks that the job had.
    pub locks: Locks,
    /// The calls that its undo should have made.
    pub calls: Vec<Call>,
    /// The job was blocked, and was given up for this repair: that is something done, also where nothing is to be undone.
    pub gave_up: bool,
}

/// Values that the driver generates at submission and records with the job, so that the engine generates none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SubmitContext {
    /// The random value from which the job derives all its UUIDs and MAC addresses.
    pub seed: Uuid,
    /// The host that OP_ADD_NODE names, where it is pending.
    pub pending: Option<PendingNode>,
    /// The cluster that OP_INIT_CLUSTER would make.
    pub new_cluster: Option<Box<Cluster>>,
    /// Wall clock, ms since 1970.
    pub now_ms: u64,
    pub repair: Option<Repair>,
    /// The host facts of the operation's node, if they are known.
    pub node_facts: Option<NodeFacts>,
    /// The nodes that placement must not choose, such as those without the OS definition, with the reasons.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unfit_nodes: BTreeMap<NodeName, String>,
    /// Without effect. Jobs of 0.2.0 have it, and a record with an unknown field is refused.
    #[serde(default, rename = "has_place_hooks", skip_serializing_if = "Option::is_none")]
    pub retired_place_flag: Option<bool>,
    /// The sizes of the volumes that the operation adopts, in MiB.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub adopted_mib: BTreeMap<VolumeId, u64>,
    /// Whether some of those sizes are made up, so that the instance policy must not judge them.
    #[serde(skip)]
    pub has_stand_ins: bool,
    /// Whether the job has yet to pass admission, which supplies the [`AdmissionFacts`](crate::ops::AdmissionFacts).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_admission: bool,
    /// Identifies what the client asked for under its request ID. Jobs from before 0.3.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_digest: Option<Uuid>,
    /// The job's own limit for its copies, in MiB/s. The cluster's applies if it is lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_bandwidth: Option<std::num::NonZeroU32>,
    /// Whether the job and its children delete at once what would go to the trash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub purges: bool,
    /// `None` in jobs from before 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Arc<Caller>>,
    /// The project of its instance, whose members see the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectRef>,
    /// Whether the caller is an operator of that project only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_confined: bool,
    /// Whether it reads the data of another project. Its records name both, so the members of neither see it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spans_projects: bool,
    /// Whether its caller has since lost the right to submit it. It and its children then do not begin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_revoked: bool,
    #[serde(default, skip_serializing_if = "Precondition::is_empty")]
    pub precondition: Precondition,
    /// Set in the dry run of a description's step: the earlier steps, whose effects its check and its hooks see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumes: Option<Vec<Op>>,
    /// Filled in by the engine for each check, and not stored.
    #[serde(skip)]
    pub pending_addresses: PendingAddresses,
    /// The job's reason, likewise.
    #[serde(skip)]
    pub reason: String,
}

impl SubmitContext {
    /// Returns the project to which the job's caller is confined.
    pub fn confined_to(&self) -> Option<&ProjectRef> {
        self.project.as_ref().filter(|_| self.is_confined)
    }

    /// Derives a UUID from the seed. Position 0 is the seed itself.
    pub fn uuid(&self, position: usize) -> Uuid {
        if position == 0 { self.seed } else { Uuid::new_v5(&self.seed, position.to_string().as_bytes()) }
    }

    /// Derives a MAC address with Ganeti's default prefix from the seed.
    pub fn mac(&self, position: usize) -> Mac {
        let [.., d, e, f] = Uuid::new_v5(&self.seed, format!("mac{position}").as_bytes()).into_bytes();
        Mac([0xaa, 0, 0, d, e, f])
    }
}
