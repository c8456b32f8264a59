//! Take-overs, as a remote records them.
//!
//! Clusters that were restored from one configuration have the same UUIDs, so only one of them may write. Each take-over adds a
//! *claim*, and the cluster with the newest claim is the writer. A claim names the one that it continues, and how far: whatever
//! was written under that claim afterwards is *superseded*.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Kind, Label};

/// The name under which release 0.3.0 shows a claim.
const NAME: &str = "this-remote-was-taken-over";
/// A claim has one tag for each instance, and an argument of a program has at most 128 KiB.
const TAGS_PER_ARGUMENT: usize = 1000;

/// The highest generation number and the highest sequence number among an owner's backups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) generation: u32,
    pub(super) sequence: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub(super) id: Uuid,
    pub(super) cluster: Uuid,
    /// Above those of all earlier claims.
    pub(super) epoch: u32,
    pub(super) created_ms: u64,
    /// The claim that it continues; `None` for the writer before the first take-over.
    pub(super) parent: Option<Uuid>,
    /// The last backups under that claim which count, by owner.
    pub(super) heads: BTreeMap<Uuid, Head>,
}

impl Claim {
    /// Returns the values for restic's `--tag`.
    ///
    /// To release 0.3.0 they describe a record whose data is gone. It prunes no backup while the remote has one, so an old site
    /// that knows no claims cannot delete its successor's backups.
    pub fn tags(&self) -> Vec<String> {
        let label = Label { created_ms: self.created_ms, ..Label::new(self.cluster, self.id, self.id, NAME) };
        let no_data = Kind::Record("0".repeat(64).try_into().expect("it has the form of an ID"));
        let parent = self.parent.map(|id| format!(",parent={id}")).unwrap_or_default();
        let heads = Vec::from_iter(
            self.heads
                .iter()
                .map(|(owner, head)| format!("head={owner}:{}:{}", head.generation, head.sequence)),
        );
        let mut tags = vec![format!("{},epoch={}{parent}", label.tags(&no_data), self.epoch)];
        tags.extend(heads.chunks(TAGS_PER_ARGUMENT).map(|some| some.join(",")));
        tags
    }

    /// Returns a tag that only claims have.
    pub fn tag() -> String {
        format!("name={NAME}")
    }

    /// Parses the tags of a snapshot with this label, if it is a claim.
    pub(super) fn parse(label: &Label, tags: &[String]) -> Option<Claim> {
        let values = |name: &'static str| tags.iter().filter_map(move |tag| tag.strip_prefix(name));
        let head = |text: &str| {
            let mut parts = text.split(':');
            let owner = parts.next()?.parse().ok()?;
            Some((
                owner,
                Head { generation: parts.next()?.parse().ok()?, sequence: parts.next()?.parse().ok()? },
            ))
        };
        Some(Claim {
            id: label.id,
            cluster: label.cluster,
            epoch: values("epoch=").next()?.parse().ok()?,
            created_ms: label.created_ms,
            parent: values("parent=").next().and_then(|it| it.parse().ok()),
            heads: values("head=").filter_map(head).collect(),
        })
    }
}

/// Returns the newest claim of a cluster. Of two simultaneous ones, the higher ID wins.
pub(super) fn newest(claims: &[Claim], cluster: Uuid) -> Option<&Claim> {
    claims.iter().filter(|it| it.cluster == cluster).max_by_key(|it| (it.epoch, it.id))
}

/// Whether a backup is outside the lineage of its cluster's newest claim.
pub(super) fn is_superseded(claims: &[Claim], label: &Label) -> bool {
    let Some(mut claim) = newest(claims, label.cluster) else { return false };
    if label.claim == Some(claim.id) {
        return false;
    }
    while label.claim != claim.parent {
        match claims.iter().find(|it| Some(it.id) == claim.parent && it.epoch < claim.epoch) {
            Some(parent) => claim = parent,
            None => return true,
        }
    }
    let head = claim.heads.get(&label.owner);
    head.is_none_or(|head| label.generation > head.generation || label.raw_sequence() > head.sequence)
}
