//! Keeps a job within the plan that its client has seen.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    difference::{Difference, listed},
    steps::ChangePlan,
};
use crate::{ops::Refusal, refusal::Reason};

/// The most that the job of a plan may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedChanges {
    /// The fingerprints of the plan's differences. The values themselves can be long, as notes are.
    pub differences: Vec<Uuid>,
    /// Whether the plan stops or restarts a running guest.
    pub restarts: bool,
}

fn fingerprint(Difference { path, current, desired }: &Difference) -> Uuid {
    let text = serde_json::to_vec(&(path, current, desired)).expect("texts can be written as JSON");
    Uuid::new_v5(&Uuid::NAMESPACE_OID, &text)
}

impl ExpectedChanges {
    pub fn of(plan: &ChangePlan) -> Self {
        ExpectedChanges {
            differences: plan.differences.iter().map(fingerprint).collect(),
            restarts: plan.restarts(),
        }
    }

    /// Describes how a later plan goes beyond the expected one.
    fn excess(&self, plan: &ChangePlan) -> Option<String> {
        let new = plan.differences.iter().filter(|it| !self.differences.contains(&fingerprint(it)));
        let paths = listed(new.map(|it| &it.path));
        if !paths.is_empty() {
            return Some(format!("change {paths}"));
        }
        (plan.restarts() && !self.restarts).then(|| "stop or restart the guest".to_owned())
    }
}

impl ChangePlan {
    /// Refuses this plan if it does more than the expected one. It may do less.
    pub(super) fn within(mut self, expected: Option<&ExpectedChanges>) -> Self {
        let Some(excess) = expected.and_then(|it| it.excess(&self)) else { return self };
        let message = format!(
            "it has changed since the plan, which did not show that the job would now {excess}: plan again"
        );
        self.refusal = Some(match self.refusal {
            // Programs rely on this reason for a disk that was added after a harmless plan.
            Some(why) if why.cause.reason == Reason::DataLoss => why.reworded(message),
            Some(_) | None => Refusal::conflict(message),
        });
        self
    }
}
