//! Decides what an instance's replicas need by comparing the configuration with the mirror states that the primary
//! reports. Pure.
//!
//! | configuration \ mirror | ready | syncing | broken, or not there |
//! |---|---|---|---|
//! | consistent | in order | settle | settle |
//! | inconsistent | settle | wait | sync |
//! | stale | settle | settle | sync |
//!
//! Settling comes first, because the state in the configuration decides whether a failover is safe.

use muster_core::{
    calls::MirrorStatus,
    model::{Cluster, CopyState, Instance},
    names::NodeName,
};
use muster_proto::v1;
use uuid::Uuid;

use super::observed::{ObservedMirrors, disk_words, mirrors_of};

/// A replica that is not in the expected state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    /// For example `sda` or `disk 2`.
    disk: String,
    node: NodeName,
    copy: Uuid,
    state: CopyState,
    mirror: Option<MirrorStatus>,
    has_unwanted_guard: bool,
}

impl Finding {
    /// In words, as the reason of a job.
    fn words(&self) -> String {
        let copy = format!("the replica of {} on {}", self.disk, self.node);
        match (self.state, self.mirror) {
            (CopyState::Consistent, Some(MirrorStatus::Broken) | None) => format!("{copy} lost sync"),
            (CopyState::Consistent, Some(MirrorStatus::Ready)) if self.has_unwanted_guard => {
                format!("{copy} no longer needs a write guard")
            }
            (CopyState::Consistent, Some(MirrorStatus::Ready)) => format!("{copy} needs a write guard"),
            (_, Some(MirrorStatus::Syncing)) => format!("{copy} is being overwritten"),
            (_, Some(MirrorStatus::Ready)) => format!("{copy} is in sync"),
            (CopyState::Inconsistent | CopyState::Stale, Some(MirrorStatus::Broken) | None) => {
                format!("{copy} is out of sync")
            }
        }
    }
}

/// All findings in words.
pub(super) fn reason(findings: &[Finding]) -> String {
    let words: Vec<String> = findings.iter().map(Finding::words).collect();
    words.join("; ")
}

/// The action that an instance's replicas need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Nothing: all follow.
    InOrder,
    /// Nothing for now: they are being brought in sync.
    Syncing,
    /// The configuration is to say what these mirrors do.
    Settle(Vec<Finding>),
    /// These are to be copied anew.
    Sync {
        /// The node that has them.
        node: NodeName,
        behind: Vec<Finding>,
    },
}

/// Looks at an instance that is wanted up, and whose guest runs on its primary with these mirrors, or had them when it ended
/// there by itself.
pub(super) fn decide(instance: &Instance, mirrors: &ObservedMirrors) -> Verdict {
    let (mut differ, mut behind, mut syncing) = (Vec::new(), Vec::new(), false);
    let disks = instance.disks.iter().enumerate();
    let copies = disks.flat_map(|(index, disk)| disk.mirrors.iter().map(move |copy| (index, disk, copy)));
    for (index, disk, copy) in copies {
        let mirror = mirrors.get(&copy.volume.name).map(|seen| seen.status);
        let list = match (copy.state, mirror) {
            (CopyState::Consistent, Some(MirrorStatus::Ready)) => continue,
            (CopyState::Inconsistent, Some(MirrorStatus::Syncing)) => {
                syncing = true;
                continue;
            }
            (CopyState::Consistent, Some(MirrorStatus::Syncing | MirrorStatus::Broken) | None)
            | (CopyState::Inconsistent | CopyState::Stale, Some(MirrorStatus::Ready))
            | (CopyState::Stale, Some(MirrorStatus::Syncing)) => &mut differ,
            (CopyState::Inconsistent | CopyState::Stale, Some(MirrorStatus::Broken) | None) => &mut behind,
        };
        let (node, state) = (copy.node.clone(), copy.state);
        list.push(Finding {
            disk: disk_words(index, disk),
            node,
            copy: copy.volume.name,
            state,
            mirror,
            has_unwanted_guard: false,
        });
    }
    if !differ.is_empty() {
        return Verdict::Settle(differ);
    }
    match behind.first().map(|first| first.node.clone()) {
        Some(node) => Verdict::Sync { node, behind },
        None if syncing => Verdict::Syncing,
        None => Verdict::InOrder,
    }
}

/// Looks at the write guards of an instance whose replicas are in order. A mirror gets or loses its guard by being restarted.
pub(super) fn decide_guards(cluster: &Cluster, instance: &Instance, primary: &v1::NodeState) -> Verdict {
    let (wants_guard, mut behind) = (cluster.wants_guard(instance), Vec::new());
    for (index, disk) in instance.disks.iter().enumerate() {
        for replica in
            disk.mirrors.iter().filter(|replica| instance.guard_of(replica).is_some() != wants_guard)
        {
            let (node, copy, state) = (replica.node.clone(), replica.volume.name, replica.state);
            // One that the primary has just reported is about to be recorded.
            let mut reported = primary.guards.iter().flat_map(|it| &it.replica);
            if wants_guard && reported.any(|it| it.copy_uuid == copy.to_string()) {
                continue;
            }
            let (disk, mirror) = (disk_words(index, disk), Some(MirrorStatus::Ready));
            behind.push(Finding { disk, node, copy, state, mirror, has_unwanted_guard: !wants_guard });
        }
    }
    behind
        .first()
        .map(|first| first.node.clone())
        .map_or(Verdict::InOrder, |node| Verdict::Sync { node, behind })
}

/// Returns the reason for a settle job, if the configuration differs from the mirrors that this guest has or last had.
pub(crate) fn settle_reason(
    cluster: &Cluster,
    instance: &Instance,
    guest: &v1::GuestState,
) -> Option<String> {
    match cluster.copies_follow(instance).then(|| decide(instance, &mirrors_of(guest)))? {
        Verdict::Settle(findings) => Some(reason(&findings)),
        Verdict::InOrder | Verdict::Syncing | Verdict::Sync { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;
    use crate::leader::guests::mirrors::observed::ObservedMirror;

    const READY: Option<MirrorStatus> = Some(MirrorStatus::Ready);
    const SYNCING: Option<MirrorStatus> = Some(MirrorStatus::Syncing);
    const BROKEN: Option<MirrorStatus> = Some(MirrorStatus::Broken);

    /// The verdict on `mail1`, whose disks have these copies, in a word with its reason.
    fn verdict(copies: [(CopyState, Option<MirrorStatus>); 2]) -> (&'static str, String) {
        let cluster = examples::in_sync("mail1");
        let mut mail = cluster.instances.values().find(|mail| mail.name.as_str() == "mail1").unwrap().clone();
        let mut mirrors = ObservedMirrors::new();
        for (disk, (state, status)) in mail.disks.iter_mut().zip(copies) {
            disk.mirrors[0].state = state;
            mirrors.extend(
                status.map(|status| (disk.mirrors[0].volume.name, ObservedMirror { status, percent: None })),
            );
        }
        match decide(&mail, &mirrors) {
            Verdict::InOrder => ("in order", String::new()),
            Verdict::Syncing => ("syncing", String::new()),
            Verdict::Settle(findings) => ("settle", reason(&findings)),
            Verdict::Sync { node, behind } => {
                assert_eq!(node.as_str(), "node3");
                ("sync", reason(&behind))
            }
        }
    }

    #[test]
    fn one_copy_in_every_state() {
        use CopyState::{Consistent, Inconsistent, Stale};
        for (state, mirror, word, words) in [
            (Consistent, READY, "in order", ""),
            (Consistent, SYNCING, "settle", "the replica of sda on node3 is being overwritten"),
            (Consistent, BROKEN, "settle", "the replica of sda on node3 lost sync"),
            (Consistent, None, "settle", "the replica of sda on node3 lost sync"),
            (Inconsistent, READY, "settle", "the replica of sda on node3 is in sync"),
            (Inconsistent, SYNCING, "syncing", ""),
            (Inconsistent, BROKEN, "sync", "the replica of sda on node3 is out of sync"),
            (Inconsistent, None, "sync", "the replica of sda on node3 is out of sync"),
            (Stale, READY, "settle", "the replica of sda on node3 is in sync"),
            (Stale, SYNCING, "settle", "the replica of sda on node3 is being overwritten"),
            (Stale, BROKEN, "sync", "the replica of sda on node3 is out of sync"),
            (Stale, None, "sync", "the replica of sda on node3 is out of sync"),
        ] {
            let found = verdict([(state, mirror), (Consistent, READY)]);
            assert_eq!(found, (word, words.to_owned()), "{state:?} {mirror:?}");
        }
    }

    #[test]
    fn settling_comes_before_copying_and_copying_before_waiting() {
        use CopyState::{Consistent, Inconsistent, Stale};
        for (first, second, word, words) in [
            ((Consistent, BROKEN), (Stale, BROKEN), "settle", "the replica of sda on node3 lost sync"),
            (
                (Consistent, BROKEN),
                (Inconsistent, READY),
                "settle",
                "the replica of sda on node3 lost sync; the replica of sdb on node3 is in sync",
            ),
            ((Inconsistent, SYNCING), (Stale, None), "sync", "the replica of sdb on node3 is out of sync"),
            ((Inconsistent, SYNCING), (Consistent, READY), "syncing", ""),
            ((Consistent, READY), (Consistent, READY), "in order", ""),
        ] {
            assert_eq!(verdict([first, second]), (word, words.to_owned()), "{first:?} {second:?}");
        }
    }
}
