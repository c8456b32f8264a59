//! OP_BACKUP_SCHEDULE_ADD: defines a regular backup of some instances.

use serde::{Deserialize, Serialize};

use super::settings::{self, ScheduleSettings};
use crate::{
    locks::Locks,
    model::{Cluster, backup::BackupSchedule},
    names::ScheduleName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        examples,
    },
};

/// All schedules are one record.
const SCHEDULES_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleAdd {
    pub name: ScheduleName,
    pub settings: ScheduleSettings,
}

impl Operation for ScheduleAdd {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_SCHEDULE_ADD",
        title: "addition of backup schedule",
        action: "add backup schedule",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup schedule add",
        hooks1: None,
        hooks2: None,
    };
    type Checked = BackupSchedule;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.settings.known_names()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        self.settings.locks()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<BackupSchedule, Refusal> {
        if given.cluster.backup_schedules.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!("backup schedule {} already exists", self.name)));
        }
        if given.cluster.backup_schedules.len() >= SCHEDULES_MAX {
            return Err(Refusal::no_capacity(format!(
                "a cluster can have at most {SCHEDULES_MAX} backup schedules"
            )));
        }
        let node = self
            .settings
            .node
            .clone()
            .ok_or_else(|| Refusal::invalid("specify the node that stores the backups".to_owned()))?;
        self.settings.apply(given, &self.name, &BackupSchedule::new(node, given.context.now_ms))
    }

    fn plan(&self, given: CheckInput<'_>, schedule: &BackupSchedule) -> Plan {
        settings::plan(given.cluster, &self.name, Some(schedule))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let settings = ScheduleSettings {
            node: Some(examples::node_name("node2")),
            instances: Some(vec![examples::instance_name("web1")]),
            ..ScheduleSettings::default()
        };
        vec![(
            examples::cluster(),
            examples::context(),
            ScheduleAdd { name: examples::schedule_name(), settings },
        )]
    }
}
