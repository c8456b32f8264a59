//! Converts write guards and degrade permits between protobuf and core types.

use muster_core::recovery::{Guard, GuardReport};
use uuid::Uuid;

use super::{WireError, fields};
use crate::v1;

impl From<Guard> for v1::WriteGuard {
    fn from(Guard { generation, run }: Guard) -> Self {
        v1::WriteGuard { generation, run }
    }
}

impl From<v1::WriteGuard> for Guard {
    fn from(v1::WriteGuard { generation, run }: v1::WriteGuard) -> Self {
        Guard { generation, run }
    }
}

impl From<(Uuid, Guard)> for v1::GuardedReplica {
    fn from((replica, guard): (Uuid, Guard)) -> Self {
        v1::GuardedReplica { copy_uuid: replica.to_string(), guard: Some(guard.into()) }
    }
}

impl TryFrom<&v1::GuardedReplica> for (Uuid, Guard) {
    type Error = WireError;

    fn try_from(wire: &v1::GuardedReplica) -> Result<Self, WireError> {
        let guard = wire.guard.ok_or(WireError::Missing { field: "guard" })?;
        Ok((fields::uuid("copy_uuid", &wire.copy_uuid)?, guard.into()))
    }
}

impl From<GuardReport> for v1::GuardReport {
    fn from(GuardReport { instance, replica, guard, wants_permit }: GuardReport) -> Self {
        v1::GuardReport {
            instance_uuid: instance.to_string(),
            replica: Some((replica, guard).into()),
            wants_permit,
        }
    }
}

impl TryFrom<&v1::GuardReport> for GuardReport {
    type Error = WireError;

    fn try_from(wire: &v1::GuardReport) -> Result<Self, WireError> {
        let (replica, guard) =
            wire.replica.as_ref().ok_or(WireError::Missing { field: "replica" })?.try_into()?;
        let instance = fields::uuid("instance_uuid", &wire.instance_uuid)?;
        Ok(GuardReport { instance, replica, guard, wants_permit: wire.wants_permit })
    }
}
