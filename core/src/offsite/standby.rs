//! Standby instances: stopped copies of another cluster's instances, which follow their backups on a remote.
//!
//! The *source* is the instance in the other cluster. An *offer* is the backup that its standby instance should have.
//! `docs/internals/adr/0029-standby-instances.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Listing, Remote, Segments};
use crate::{
    backup_state::State,
    hooks::timestamp,
    names::{InstanceName, NetworkName, ProjectName, RemoteName},
    params::{BeParams, HvParams, Overrides},
    storage::PoolName,
    text::duration,
};

/// The settings with which a cluster follows a remote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    /// The time between two listings of the remote.
    pub every_ms: u64,
    /// Older data is a problem.
    pub max_age_ms: u64,
    /// The sources that get a standby instance; empty for all.
    pub instances: BTreeSet<InstanceName>,
    /// The pool of the disks whose own is not mapped; by default the one of the same name.
    pub pool: Option<PoolName>,
    /// From the names in the other cluster to those in this one.
    pub pools: BTreeMap<PoolName, PoolName>,
    pub networks: BTreeMap<NetworkName, NetworkName>,
    pub projects: BTreeMap<ProjectName, ProjectName>,
    /// Parameters that replace those of every source.
    pub hv: Overrides<HvParams>,
    pub be: Overrides<BeParams>,
}

impl Default for Following {
    fn default() -> Self {
        Following {
            every_ms: 600_000,
            // A daily backup may fail once.
            max_age_ms: 50 * 3_600_000,
            instances: BTreeSet::new(),
            pool: None,
            pools: BTreeMap::new(),
            networks: BTreeMap::new(),
            projects: BTreeMap::new(),
            hv: Overrides::default(),
            be: Overrides::default(),
        }
    }
}

/// The backup that a standby instance holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyState {
    pub remote: RemoteName,
    /// The UUID of the source.
    pub source: Uuid,
    pub backup: Uuid,
    pub generation: u32,
    pub sequence: u64,
    /// The time of the backup, or that of its arrival if the source's clock was ahead.
    pub data_ms: u64,
    /// Whether the source's guest was down during the backup.
    pub did_shutdown: bool,
    /// The content of each disk, by its UUID.
    pub segments: BTreeMap<Uuid, Segments>,
    /// Whether its node has confirmed that all changes are written. Otherwise they are staged there.
    pub is_applied: bool,
    /// When an update last compared it with the remote.
    pub checked_ms: u64,
}

/// Describes the data of a backup, such as `generation 7 from 2027-01-03T02:00:00Z, 3 h old`.
fn describe_data(generation: u32, data_ms: u64, now_ms: u64) -> String {
    let time = timestamp(data_ms / 1000 * 1000).replace(".000", "");
    format!(
        "generation {generation} from {time}, {} old",
        duration(now_ms.saturating_sub(data_ms) / 1000 * 1000)
    )
}

impl StandbyState {
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.data_ms)
    }

    pub fn describe(&self, now_ms: u64) -> String {
        describe_data(self.generation, self.data_ms, now_ms)
    }
}

/// The newest sound backup of a source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub source: Uuid,
    /// The name that the source had at the time.
    pub name: InstanceName,
    pub backup: Uuid,
    pub generation: u32,
    pub sequence: u64,
    pub created_ms: u64,
    /// The source's backups from a cluster that had lost the remote.
    pub superseded: Vec<Uuid>,
    /// Names a newer backup, and why that is not offered.
    pub passed_over: Option<String>,
}

impl Offer {
    /// Whether a standby instance must change to it. One that is ahead of the remote keeps its data.
    pub fn replaces(&self, held: &StandbyState) -> bool {
        self.backup != held.backup
            && (self.sequence > held.sequence || self.superseded.contains(&held.backup))
    }

    pub fn describe(&self, now_ms: u64) -> String {
        describe_data(self.generation, self.created_ms, now_ms)
    }
}

impl Listing {
    /// Returns the offer of each source, by its UUID. A cluster does not follow its `own` backups.
    pub fn offers(&self, own: Uuid) -> BTreeMap<Uuid, Offer> {
        let foreign = self.backups.iter().filter(|it| it.data.is_some() && it.label.cluster != own);
        let mut offers = BTreeMap::new();
        // A blank disk must not overwrite the only copy that has the data.
        for backup in foreign.clone().filter(|it| !it.is_superseded && it.label.state == State::Sound) {
            let label = &backup.label;
            let Ok(name) = InstanceName::parse(&label.name) else { continue };
            let offer = Offer {
                source: label.owner,
                name,
                backup: label.id,
                generation: label.generation,
                sequence: backup.sequence,
                created_ms: label.created_ms,
                superseded: Vec::new(),
                passed_over: None,
            };
            offers.insert(label.owner, offer);
        }

        let mut faulty = Vec::new();
        for backup in foreign {
            if !backup.is_superseded {
                faulty.extend(backup.label.state.fault().map(|fault| (&backup.label, fault)));
            } else if let Some(offer) = offers.get_mut(&backup.label.owner) {
                offer.superseded.push(backup.label.id);
            }
        }
        faulty.extend(self.broken.iter().map(|label| (label, "has lost its data")));
        faulty.extend(self.unrecorded.iter().map(|label| (label, "is not completely uploaded")));
        for (label, fault) in faulty {
            if let Some(offer) = offers.get_mut(&label.owner)
                && label.raw_sequence() > offer.sequence
            {
                offer.passed_over = Some(format!("generation {} is newer, but {fault}", label.generation));
            }
        }
        offers
    }
}

/// The decision about a source that has no standby instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interest {
    Wanted,
    /// Its newest backup is beyond the limit. The backups of a removed instance stay on a remote for good.
    TooOld,
    /// It is not selected, or its standby instance was promoted or removed.
    None,
}

impl Remote {
    pub fn following(&self) -> Option<&Following> {
        self.state.following.as_deref()
    }

    pub fn interest_in(&self, offer: &Offer, now_ms: u64) -> Interest {
        let Some(following) = self.following() else { return Interest::None };
        let is_named = following.instances.contains(&offer.name);
        if self.state.ended_sources.contains(&offer.source) || !(is_named || following.instances.is_empty()) {
            Interest::None
        } else if now_ms.saturating_sub(offer.created_ms) > following.max_age_ms {
            Interest::TooOld
        } else {
            Interest::Wanted
        }
    }
}
