//! Tells the operations that only take rights away. Neither a drained nor a team's full queue refuses those.

use crate::{
    locks::{LockName, Locks},
    model::Cluster,
    ops::{CheckInput, Op, SubmitContext, common::effects::narrows},
};

impl Op {
    /// Whether it changes projects, users, tokens or grants.
    pub(crate) fn manages_access(&self) -> bool {
        self.locks().conflicts(&Locks::default().exclusive(LockName::Access))
    }

    /// Whether it gives nobody a right that they lack in this configuration.
    pub fn only_reduces_rights(&self, cluster: &Cluster) -> bool {
        if self.properties().revokes {
            return true;
        }
        if !self.manages_access() {
            return false;
        }
        let given = CheckInput {
            cluster,
            context: &SubmitContext::default(),
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        self.own_plan(given).is_ok_and(|plan| plan.edits.iter().all(|edit| narrows(cluster, edit)))
    }
}
