//! The plan that an operation would have now, without locks, hooks or a search for nodes.

use std::collections::BTreeMap;

use crate::{
    model::Instance,
    ops::{CheckInput, Op, Plan, Refusal, SubmitContext, Survey},
    storage::VolumeId,
};

/// The predicted result of an operation.
#[derive(Debug, Clone)]
pub enum Preview {
    /// Its nodes are named or proposed.
    Planned(Box<Plan>),
    /// Its nodes are still to be chosen. This is its instance, on arbitrary candidates.
    Unplaced(Box<Instance>),
}

impl Preview {
    /// Checks and plans an operation.
    ///
    /// # Errors
    /// If a job would be refused now.
    pub fn of(op: &Op, given: CheckInput<'_>) -> Result<Self, Refusal> {
        let context = &given.context.with_stand_ins(op.adopted());
        let given = CheckInput { context, ..given };
        let is_proposal = op.placement().is_some_and(|options| options.is_proposal);
        Ok(match op.open_roles(given.cluster).filter(|_| !is_proposal) {
            Some(roles) => {
                Preview::Unplaced(Box::new(Survey::of(op, roles, given, &BTreeMap::new())?.instance))
            }
            None => Preview::Planned(Box::new(op.plan(given)?)),
        })
    }

    pub fn plan(&self) -> Option<&Plan> {
        match self {
            Preview::Planned(plan) => Some(plan),
            Preview::Unplaced(_) => None,
        }
    }

    /// Returns the instance that the operation would commit.
    pub fn instance(&self) -> Option<&Instance> {
        match self {
            Preview::Planned(plan) => plan.claim(),
            Preview::Unplaced(instance) => Some(instance),
        }
    }
}

impl SubmitContext {
    /// Makes up the sizes of adopted volumes that no node has been asked about.
    pub(in crate::ops) fn with_stand_ins(&self, adopted: Vec<&VolumeId>) -> Self {
        let mut context = self.clone();
        for id in adopted.into_iter().filter(|id| !self.adopted_mib.contains_key(*id)) {
            context.adopted_mib.insert(id.clone(), 1);
            context.has_stand_ins = true;
        }
        context
    }
}
