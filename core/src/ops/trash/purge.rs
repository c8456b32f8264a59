//! OP_TRASH_PURGE: ends an entry of the trash, and deletes its data. An offline node does so when it is back.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::common;
use crate::{
    edit::Edit,
    locks::Locks,
    model::{Cluster, TrashEntry},
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashPurge {
    pub entry: Uuid,
}

impl Operation for TrashPurge {
    const ROW: Row = Row {
        op_id: "OP_TRASH_PURGE",
        title: "purge of trash entry",
        action: "purge trash entry",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-trash purge",
        hooks1: None,
        hooks2: None,
    };
    type Checked = TrashEntry;

    fn target(&self) -> String {
        TrashEntry::id_of(self.entry)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        common::lock(self.entry)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<TrashEntry, Refusal> {
        common::confirmed(given.cluster, self.entry).cloned()
    }

    fn plan(&self, given: CheckInput<'_>, entry: &TrashEntry) -> Plan {
        let mut plan = Plan::new().edit(Edit::TrashRemove { entry: entry.uuid });
        for (id, cleanup) in given.cluster.deletions_of(entry) {
            // One that awaits the comparison with its node stays where it is.
            if !given.cluster.unconfirmed.cleanups.contains(id) {
                plan = plan.edit(Edit::CleanupRemove { id: *id }).cleanup(cleanup.call.clone());
            }
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let purge = |(cluster, entry)| (cluster, examples::context(), TrashPurge { entry });
        [examples::trashed_instance("db1"), examples::trashed_backups()].map(purge).into()
    }
}
