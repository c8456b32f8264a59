//! The effects of a job: what its plan does to instances, to their data and to the cluster.
//!
//! [`JobEffects::of`] derives them from the plan's edits and calls, and never sees the request. Hooks, delete protection, the
//! instance policy, project rules, quotas and summaries all read the result, so none of them lists operations.
//!
//! `calls` and `edits` match every call and edit without a wildcard, so a new one does not compile until it is classified.
//! The law in `core/tests/it/effects.rs` compares the effects of every operation with what it really did.

mod calls;
mod data;
mod edits;
mod firewall;
mod guests;
mod identities;
mod inherited;
mod instances;
mod kind;
mod location;
mod narrowing;
pub(crate) mod objects;
mod services;
mod summary;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc};

pub(in crate::ops) use self::narrowing::narrows;
use self::{calls::Action, instances::Involved};
pub use self::{
    instances::InstanceChange,
    kind::EffectKind,
    location::{DataKind, DataLocation},
    objects::ObjectChange,
    summary::EffectSummary,
};
use crate::{firewall::Rule, model::Cluster, ops::Plan};

/// One thing that a job does. It has an instance, another object, or data.
#[derive(Debug, Clone, PartialEq)]
pub struct JobEffect {
    pub kind: EffectKind,
    /// The instance that it concerns; for a copy into an instance, the one that receives the data.
    pub instance: Option<Arc<InstanceChange>>,
    /// The object that it changes, unless that is an instance or data.
    pub object: Option<ObjectChange>,
    /// The data that is copied, sent or destroyed.
    pub source: Option<DataLocation>,
    pub destination: Option<DataLocation>,
    /// The firewall rules that begin to apply.
    pub opens: BTreeSet<Rule>,
    /// Whether somebody may do more afterwards.
    pub widens_access: bool,
    /// An imperative phrase for people, such as `rename web1 to web2`.
    pub text: String,
}

impl JobEffect {
    pub fn new(kind: EffectKind, text: String) -> Self {
        JobEffect {
            kind,
            instance: None,
            object: None,
            source: None,
            destination: None,
            opens: BTreeSet::new(),
            widens_access: false,
            text,
        }
    }

    pub fn of_object(kind: EffectKind, object: ObjectChange) -> Self {
        let text = object.text();
        JobEffect { object: Some(object), ..JobEffect::new(kind, text) }
    }

    fn on(instance: &Arc<InstanceChange>, kind: EffectKind, text: String) -> Self {
        JobEffect { instance: Some(Arc::clone(instance)), ..JobEffect::new(kind, text) }
    }
}

/// All effects of a plan.
#[derive(Debug, Clone, Default)]
pub struct JobEffects {
    /// In the order of [`EffectKind::ALL`].
    pub list: Vec<JobEffect>,
    /// The configuration after the commit; `None` if the plan destroys the cluster.
    pub after: Option<Cluster>,
    /// The instances whose records the plan edits.
    edited: Vec<Arc<InstanceChange>>,
    /// The instances that only inherit a change.
    inheriting: Vec<Arc<InstanceChange>>,
    /// Whether the job submits others, which have effects of their own.
    has_follow_ups: bool,
}

impl JobEffects {
    /// Derives the effects of a plan that was made for this configuration.
    pub fn of(cluster: &Cluster, plan: &Plan) -> Self {
        let mut after = Some(cluster.clone());
        for edit in &plan.edits {
            edit.clone().apply(&mut after);
        }
        let last = after.as_ref().unwrap_or(cluster);
        let steps = plan.steps.iter().map(|step| &step.call);
        let calls = Vec::from_iter(steps.chain(plan.cleanups.iter().map(|(call, _)| call)));
        let actions: Vec<Action<'_>> = calls.iter().copied().flat_map(calls::actions).collect();
        let involved = Involved::find(cluster, last, plan, &actions);
        let inheriting = inherited::changes(cluster, last, plan, &involved);

        let mut list = Vec::new();
        for change in involved.edited().chain(&inheriting) {
            list.extend(instances::effects(cluster, last, change));
        }
        list.extend(data::effects(cluster, plan, &involved, &actions, &list));
        list.extend(guests::effects(&involved, &actions, &list));
        list.extend(edits::effects(cluster, after.as_ref(), plan));
        // The effects on guests must not depend on these.
        for change in involved.edited().chain(&inheriting) {
            list.extend(firewall::on_instance(cluster, last, change));
            list.extend(instances::redundancy(cluster, change));
        }
        list.extend(plan.edits.iter().filter_map(|edit| firewall::of_edit(cluster, last, edit)));
        list.extend(services::effects(cluster, last, &calls, &list));
        list.sort_by_key(|effect| effect.kind);
        let edited = involved.edited().cloned().collect();
        JobEffects { list, after, edited, inheriting, has_follow_ups: !plan.follow_ups.is_empty() }
    }

    pub fn kinds(&self) -> BTreeSet<EffectKind> {
        self.list.iter().map(|effect| effect.kind).collect()
    }

    /// Whether the job only reads, or records what it has found.
    pub fn changes_nothing(&self) -> bool {
        self.list.is_empty() && !self.has_follow_ups
    }

    /// Iterates over the instances whose records the plan creates, changes or removes.
    pub fn edited(&self) -> impl Iterator<Item = &InstanceChange> {
        self.edited.iter().map(|change| &**change)
    }

    /// Iterates over the instances that change only because a default or a network does.
    pub fn inheriting(&self) -> impl Iterator<Item = &InstanceChange> {
        self.inheriting.iter().map(|change| &**change)
    }

    /// Iterates over the effects of one kind on an instance.
    pub fn on<'a>(
        &'a self,
        change: &InstanceChange,
        kind: EffectKind,
    ) -> impl Iterator<Item = &'a JobEffect> {
        let uuid = change.latest().uuid;
        let is_about =
            move |effect: &JobEffect| effect.instance.as_ref().is_some_and(|it| it.latest().uuid == uuid);
        self.list.iter().filter(move |effect| effect.kind == kind && is_about(effect))
    }
}
