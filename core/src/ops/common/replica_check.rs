//! Checks of the replicas that a job relies on: the job queries the primary for their mirror status before it
//! continues.
//!
//! The configuration records a broken mirror only after its node has reported it to the master. That takes a moment,
//! and does not happen while either is down. A job that is about to boot from a replica cannot wait for it. If the
//! primary cannot be queried, the node that holds the replicas at least reports whether it has served them without
//! interruption.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{MirrorStatus, Output},
    edit::Edit,
    model::{Cluster, CopyState},
    names::InstanceName,
};

/// The node that is queried for the status of replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaSource {
    /// The node that sees the writes.
    #[default]
    Primary,
    /// The node that serves the copies.
    Server,
}

/// A check that replicas are in sync with their disks, or were when their guest stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCheck {
    pub instance: InstanceName,
    /// By the copy's uuid: which it is, in words.
    pub copies: BTreeMap<Uuid, String>,
    /// The guest was up: its node must know all of them. One that was down may have been down since before that node had it,
    /// and then the configuration is all that there is.
    pub known: bool,
    pub witness: ReplicaSource,
    /// What can be done about it.
    pub advice: String,
}

impl ReplicaCheck {
    /// Corrects a secondary's answer. It cannot know of a permit or a loss that was committed since the job was planned.
    pub(crate) fn with_recorded_losses(&self, told: &Output, cluster: Option<&Cluster>) -> Output {
        let mut told = told.clone();
        if self.witness == ReplicaSource::Server
            && let Some(instance) = cluster.and_then(|cluster| cluster.instances.get(&self.instance))
        {
            let lost = instance.replicas().filter(|replica| replica.state != CopyState::Consistent);
            told.mirrors.extend(lost.map(|replica| (replica.volume.name, MirrorStatus::Broken)));
        }
        told
    }

    /// Why the job can't go on, in words, and what the configuration is to say.
    pub(crate) fn refuses(&self, told: &Output) -> Option<(String, Edit)> {
        let wrong = self.copies.iter().filter_map(|(copy, name)| {
            let what = match told.mirrors.get(copy) {
                Some(MirrorStatus::Ready) => return None,
                Some(MirrorStatus::Broken | MirrorStatus::Syncing) | None
                    if self.witness == ReplicaSource::Server =>
                {
                    "may be out of sync: it is no longer served to the old primary, or a write to it has failed"
                }
                Some(MirrorStatus::Broken) => "is out of sync: its mirror failed",
                Some(MirrorStatus::Syncing) => "is still being synchronized",
                None if self.known => "has no mirror known to the primary node",
                None => return None,
            };
            Some((*copy, format!("{name} {what}")))
        });
        let wrong: BTreeMap<Uuid, String> = wrong.collect();
        if wrong.is_empty() {
            return None;
        }
        let status = |copy: &Uuid| told.mirrors.get(copy).copied().unwrap_or(MirrorStatus::Broken);
        let mirrors = wrong.keys().map(|copy| (*copy, status(copy))).collect();
        let words: Vec<String> = wrong.into_values().collect();
        let message = format!("{} ({})", words.join("; "), self.advice);
        Some((message, Edit::CopiesSettle { instance: self.instance.clone(), mirrors }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_in_sync_is_relied_on() {
        let (one, two) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let refused = |known: bool, mirrors: &[(Uuid, MirrorStatus)]| {
            let check = ReplicaCheck {
                instance: InstanceName::parse("web1").unwrap(),
                copies: [(one, "one".to_owned()), (two, "two".to_owned())].into(),
                known,
                witness: ReplicaSource::Primary,
                advice: "wait".to_owned(),
            };
            let told = Output { mirrors: mirrors.iter().copied().collect(), ..Output::default() };
            let (message, edit) = check.refuses(&told)?;
            let Edit::CopiesSettle { mirrors, .. } = edit else { panic!("{edit:?}") };
            Some((message, mirrors.into_iter().collect::<Vec<_>>()))
        };
        use MirrorStatus::{Broken, Ready, Syncing};
        assert_eq!(refused(true, &[(one, Ready), (two, Ready)]), None);
        assert_eq!(refused(false, &[(one, Ready)]), None);
        let missing = "two has no mirror known to the primary node (wait)".to_owned();
        assert_eq!(refused(true, &[(one, Ready)]), Some((missing, vec![(two, Broken)])));
        let both = "one is still being synchronized; two is out of sync: its mirror failed (wait)".to_owned();
        let states = vec![(one, Syncing), (two, Broken)];
        assert_eq!(refused(false, &states), Some((both, states)));
    }
}
