//! The parts of workflow operations.

use muster_core::ops::{BalanceStep, ClusterBalance, InstanceReinstall, InstanceWhileStopped, Op};

use super::{Field, Message, WireError};
use crate::v1::{self, instance_while_stopped::Job, operation::Operation};

impl Field for BalanceStep {
    type Wire = v1::BalanceStep;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(BalanceStep {
            instance: Field::read("steps.instance", wire.instance)?,
            from_primary: Field::read("steps.from_primary", wire.from_primary)?,
            from_secondary: Field::read("steps.from_secondary", wire.from_secondary)?,
            primary: Field::read("steps.primary", wire.primary)?,
            secondary: Field::read("steps.secondary", wire.secondary)?,
            batch: wire.batch,
        })
    }
    fn write(self) -> Self::Wire {
        v1::BalanceStep {
            instance: self.instance.write(),
            from_primary: self.from_primary.write(),
            from_secondary: self.from_secondary.write(),
            primary: self.primary.write(),
            secondary: self.secondary.write(),
            copied_mib: 0,
            batch: self.batch,
        }
    }
}

impl TryFrom<&v1::BalancePlan> for ClusterBalance {
    type Error = WireError;
    fn try_from(plan: &v1::BalancePlan) -> Result<Self, WireError> {
        Message::read(v1::ClusterBalance { steps: plan.steps.clone() })
    }
}

impl Field for InstanceReinstall {
    type Wire = Option<v1::InstanceReinstall>;
    fn read(field: &'static str, wire: Option<v1::InstanceReinstall>) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }
    fn write(self) -> Option<v1::InstanceReinstall> {
        Some(Message::write(self))
    }
}

impl TryFrom<v1::InstanceReinstall> for InstanceReinstall {
    type Error = WireError;
    fn try_from(wire: v1::InstanceReinstall) -> Result<Self, WireError> {
        Message::read(wire)
    }
}

impl Message for InstanceWhileStopped {
    type Wire = v1::InstanceWhileStopped;
    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Self::new(match wire.job.ok_or(WireError::Missing { field: "job" })? {
            Job::SnapshotRollback(job) => Op::SnapshotRollback(Message::read(job)?),
            Job::InstanceRestore(job) => Op::InstanceRestore(Message::read(job)?),
            Job::OsCapture(job) => Op::OsCapture(Message::read(job)?),
        }))
    }
    fn write(self) -> Self::Wire {
        v1::Operation::from(*self.job).operation.and_then(Self::Wire::around).unwrap_or_default()
    }
}

impl v1::InstanceWhileStopped {
    /// Returns the workflow for an operation that needs a stopped guest; `None` for any other.
    pub fn around(operation: Operation) -> Option<Self> {
        let job = if let Operation::SnapshotRollback(job) = operation {
            Job::SnapshotRollback(job)
        } else if let Operation::InstanceRestore(job) = operation {
            Job::InstanceRestore(job)
        } else if let Operation::OsCapture(job) = operation {
            Job::OsCapture(job)
        } else {
            return None;
        };
        Some(Self { job: Some(job) })
    }
}
