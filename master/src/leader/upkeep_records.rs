//! The records that the master's upkeep keeps outside the configuration.

use muster_core::{
    problems::Finding,
    upkeep::{Calendar, CheckLog, GuardAudit, RemovedOwners},
};
use serde::{Deserialize, Serialize};

use super::events::durable::Durable;
use crate::store::{Records, ValueError, keys};

/// The last scheduled verification.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    pub(crate) at_ms: Option<u64>,
    /// Those of its findings that the monitor of problems cannot find by itself.
    pub(crate) findings: Vec<Finding>,
}

pub(crate) struct UpkeepRecords {
    pub(crate) calendar: Durable<Calendar>,
    pub(crate) checks: Durable<CheckLog>,
    pub(crate) verification: Durable<Verification>,
    pub(crate) guard_audit: Durable<GuardAudit>,
    pub(crate) removed: Durable<RemovedOwners>,
}

impl UpkeepRecords {
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        Ok(UpkeepRecords {
            calendar: Durable::load(records, keys::CALENDAR)?,
            checks: Durable::load(records, keys::CHECKS)?,
            verification: Durable::load(records, keys::VERIFICATION)?,
            guard_audit: Durable::load(records, keys::GUARD_AUDIT)?,
            removed: Durable::load(records, keys::REMOVED_OWNERS)?,
        })
    }

    /// Forgets the records of a destroyed cluster.
    pub(crate) fn clear(&self) {
        self.calendar.clear();
        self.checks.clear();
        self.verification.clear();
        self.guard_audit.clear();
        self.removed.clear();
    }
}
