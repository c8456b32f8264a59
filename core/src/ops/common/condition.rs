//! Conditions that the engine checks again at a job's commit, because no lock protects them.

use serde::{Deserialize, Serialize};

use super::lookup;
use crate::{
    model::{Cluster, NodeMode},
    names::{InstanceName, NodeName},
    ops::Refusal,
};

/// A fact about the configuration on which a plan's edits rely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The node may be declared lost.
    InService(NodeName),
    /// The node has been lost without interruption, so it has received no degrade permit and started no guest.
    StillLost { node: NodeName, since_ms: u64 },
    /// No instance has taken the name of a drill's, which the commit would remove.
    NameIsFree(InstanceName),
    /// The entry that is being restored has not expired.
    InTrash(uuid::Uuid),
}

impl Condition {
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<(), Refusal> {
        let name = match self {
            Condition::InService(name) | Condition::StillLost { node: name, .. } => name,
            Condition::NameIsFree(name) if cluster.instances.contains_key(name) => {
                return Err(Refusal::already_exists(format!("instance {name} was created in the meantime")));
            }
            Condition::NameIsFree(_) => return Ok(()),
            Condition::InTrash(entry) => return cluster.trash_entry(*entry).map(drop),
        };
        let node = lookup::node(cluster, name)?;
        let why = match self {
            Condition::InService(_) if *name == cluster.master => "is the master",
            Condition::InService(_) if node.lost_since_ms().is_some() => "is already marked lost",
            Condition::InService(_) if node.offline => "is marked offline: use gnt-node evacuate",
            Condition::InService(_) if node.mode() == Some(NodeMode::Maintenance) => "is in maintenance",
            Condition::StillLost { since_ms, .. } if node.lost_since_ms() != Some(*since_ms) => {
                "has returned or was modified in the meantime"
            }
            Condition::InService(_)
            | Condition::StillLost { .. }
            | Condition::NameIsFree(_)
            | Condition::InTrash(_) => return Ok(()),
        };
        Err(Refusal::wrong_state(format!("node {name} {why}")))
    }
}
