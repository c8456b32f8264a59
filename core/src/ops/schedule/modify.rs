//! OP_BACKUP_SCHEDULE_MODIFY: changes a backup schedule. A new retention applies at each instance's next backup.

use serde::{Deserialize, Serialize};

use super::settings::{self, ScheduleSettings};
use crate::{
    locks::Locks,
    model::{
        Cluster,
        backup::{BackupSchedule, TimeOfDay},
    },
    names::ScheduleName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext,
        common::lookup, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleModify {
    pub name: ScheduleName,
    pub settings: ScheduleSettings,
}

impl Operation for ScheduleModify {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_SCHEDULE_MODIFY",
        title: "change of backup schedule",
        action: "modify backup schedule",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-backup schedule modify",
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
        let before = lookup::schedule(given.cluster, &self.name)?;
        if self.settings == ScheduleSettings::default() {
            return Err(Refusal::invalid("nothing to change: specify a setting".to_owned()));
        }
        self.settings.apply(given, &self.name, before)
    }

    fn plan(&self, given: CheckInput<'_>, schedule: &BackupSchedule) -> Plan {
        settings::plan(given.cluster, &self.name, Some(schedule))
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let settings = ScheduleSettings {
            at: TimeOfDay::parse("23:30"),
            instances: Some(vec![examples::instance_name("mail1")]),
            tags: Some(Vec::new()),
            keep_weekly: Some(0),
            ..ScheduleSettings::default()
        };
        vec![(
            examples::with_backups(),
            examples::context(),
            ScheduleModify { name: examples::schedule_name(), settings },
        )]
    }
}
