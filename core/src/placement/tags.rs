//! The rules that tags express. A cluster tag `KIND:PREFIX` gives a meaning to the tags of instances or nodes that start
//! with `PREFIX`. Those of htools match as in Ganeti: instance tags by the bare prefix, node tags by `PREFIX:`.

use std::collections::BTreeSet;

const EXCLUSION: &str = "htools:iextags:";
const LOCATION: &str = "htools:nlocation:";
const DESIRED_LOCATION: &str = "htools:desiredlocation:";
const MIGRATION: &str = "htools:migration:";
const ALLOW_MIGRATION: &str = "htools:allowmigration:";
const TOGETHER: &str = "muster:together:";
const PREFER_TOGETHER: &str = "muster:prefertogether:";

/// The effect of a tag that several instances share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Affinity {
    /// They need different primary nodes, and prefer different locations.
    Apart,
    /// They need the same primary node.
    Together,
    PreferTogether,
}

/// The tags of a node that placement reads.
#[derive(Debug, Default)]
pub(super) struct NodeTags {
    /// Indexes into [`TagRules::locations`].
    pub(super) locations: Vec<usize>,
    /// The migration tags that the target of a migration must accept.
    pub(super) requires: BTreeSet<String>,
    pub(super) accepts: BTreeSet<String>,
}

/// The prefixes that the cluster's tags declare.
#[derive(Debug)]
pub(super) struct TagRules {
    affinities: Vec<(String, Affinity)>,
    desired: Vec<String>,
    location: Vec<String>,
    migration: Vec<String>,
    /// Pairs of migration tags: a node with the second accepts guests from one with the first.
    allowed: Vec<(String, String)>,
    /// The location tags of all nodes.
    locations: Vec<String>,
}

impl TagRules {
    pub(super) fn new(cluster_tags: &[String]) -> Self {
        let after = |kind: &'static str| {
            cluster_tags.iter().filter_map(move |tag| tag.strip_prefix(kind)).filter(|rest| !rest.is_empty())
        };
        let of_nodes = |kind| after(kind).map(|prefix| format!("{prefix}:")).collect();
        let kinds = [
            (EXCLUSION, Affinity::Apart),
            (TOGETHER, Affinity::Together),
            (PREFER_TOGETHER, Affinity::PreferTogether),
        ];
        let affinities = |(kind, affinity)| after(kind).map(move |prefix| (prefix.to_owned(), affinity));
        let allowed = after(ALLOW_MIGRATION).filter_map(|pair| pair.split_once("::"));
        TagRules {
            affinities: kinds.into_iter().flat_map(affinities).collect(),
            desired: after(DESIRED_LOCATION).map(str::to_owned).collect(),
            location: of_nodes(LOCATION),
            migration: of_nodes(MIGRATION),
            allowed: allowed.map(|(from, to)| (from.to_owned(), to.to_owned())).collect(),
            locations: Vec::new(),
        }
    }

    /// Reads the tags of a node, and numbers its locations.
    pub(super) fn of_node(&mut self, tags: &[String]) -> NodeTags {
        let mut locations = Vec::new();
        for tag in tags.iter().filter(|tag| has_prefix(&self.location, tag)) {
            let known = self.locations.iter().position(|known| known == tag);
            locations.push(known.unwrap_or(self.locations.len()));
            self.locations.extend(known.is_none().then(|| tag.clone()));
        }
        let requires: BTreeSet<String> =
            tags.iter().filter(|tag| has_prefix(&self.migration, tag)).cloned().collect();
        let allowed = self.allowed.iter().filter(|(_, to)| requires.contains(to)).map(|(from, _)| from);
        NodeTags { locations, accepts: requires.iter().chain(allowed).cloned().collect(), requires }
    }

    /// Returns the effect of an instance's tag. Exclusion wins if several prefixes match.
    pub(super) fn affinity(&self, tag: &str) -> Option<Affinity> {
        self.affinities.iter().find(|(prefix, _)| tag.starts_with(prefix)).map(|(_, affinity)| *affinity)
    }

    /// Returns the locations that an instance's tags ask for; `None` for one that no node has.
    pub(super) fn desired(&self, tags: &[String]) -> Vec<Option<usize>> {
        let desired = tags.iter().filter(|tag| has_prefix(&self.desired, tag));
        desired.map(|tag| self.locations.iter().position(|known| known == tag)).collect()
    }
}

fn has_prefix(prefixes: &[String], tag: &str) -> bool {
    prefixes.iter().any(|prefix| tag.starts_with(prefix))
}
