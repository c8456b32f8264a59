//! OP_BACKUP_SCHEDULE_REMOVE: removes a backup schedule, and keeps its generations.

use serde::{Deserialize, Serialize};

use super::settings;
use crate::{
    locks::{LockName, Locks},
    model::Cluster,
    names::ScheduleName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, common::lookup,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRemove {
    pub name: ScheduleName,
}

impl Operation for ScheduleRemove {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_SCHEDULE_REMOVE",
        title: "removal of backup schedule",
        action: "remove backup schedule",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup schedule remove",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::ClusterParameters)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        lookup::schedule(given.cluster, &self.name).map(drop)
    }

    fn plan(&self, given: CheckInput<'_>, (): &()) -> Plan {
        settings::plan(given.cluster, &self.name, None)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![(
            examples::with_backups(),
            examples::context(),
            ScheduleRemove { name: examples::schedule_name() },
        )]
    }
}
