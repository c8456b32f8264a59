//! The nodes that the site's scripts have ruled out for an instance, which the balancer must not move it to.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    balance::Move,
    model::{Entry, Model},
    usage::Assignment,
};
use crate::names::NodeName;

/// Node indexes, by role. A veto does not move an instance away from a node that it has.
#[derive(Debug)]
pub(super) struct Vetoes {
    primary: BTreeSet<usize>,
    secondary: BTreeSet<usize>,
}

impl Entry {
    /// Whether the job for a step would be denied.
    #[inline]
    pub(super) fn is_vetoed(&self, from: Assignment, to: Assignment) -> bool {
        self.vetoes.as_ref().is_some_and(|vetoes| {
            (to.primary != from.primary && vetoes.primary.contains(&to.primary))
                || to.secondary.is_some_and(|node| !from.has(node) && vetoes.secondary.contains(&node))
        })
    }
}

impl Model {
    /// Rules out nodes as an instance's new primary, and as its new secondary.
    pub fn veto(&mut self, instance: &str, primary: &[NodeName], secondary: &[NodeName]) {
        let indexes = |nodes: &[NodeName]| {
            nodes.iter().filter_map(|it| self.layout().node_named(it.as_str())).collect()
        };
        let vetoes = Vetoes { primary: indexes(primary), secondary: indexes(secondary) };
        if let Some(entry) = self.entry_mut(instance) {
            entry.vetoes = Some(Arc::new(vetoes));
        }
    }

    /// Whether a step of a plan leads to a node that has been ruled out since.
    pub fn is_vetoed(&self, step: &Move) -> bool {
        let route = self.assignment(&step.from).zip(self.assignment(&step.to));
        self.entry(&step.instance).zip(route).is_some_and(|(entry, (from, to))| entry.is_vetoed(from, to))
    }
}
