//! Converts storage pools, volumes and their calls between protobuf and core types.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    calls::{DiskMove, VolumeCall},
    storage::{Pool, PoolKind, PoolName, PoolParams, VolumeInfo, VolumeRef},
};

use super::{WireError, fields, message::Field};
use crate::v1;

impl Field for PoolParams {
    type Wire = BTreeMap<String, String>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        fields::params(field, PoolParams::from_pairs(wire))
    }
    fn write(self) -> Self::Wire {
        self.into_map()
    }
}

impl From<&Pool> for v1::StoragePool {
    fn from(pool: &Pool) -> Self {
        v1::StoragePool {
            name: pool.name.to_string(),
            kind: pool.kind.into(),
            params: pool.params.clone().write(),
        }
    }
}

impl TryFrom<v1::StoragePool> for Pool {
    type Error = WireError;

    fn try_from(wire: v1::StoragePool) -> Result<Self, WireError> {
        let name = PoolName::read("pool.name", wire.name)?;
        if let Some(built_in) = Pool::built_in(&name) {
            return Ok(built_in.clone());
        }
        fields::params(
            "pool",
            Pool::new(
                name,
                PoolKind::read("pool.kind", wire.kind)?,
                Field::read("pool.params", wire.params)?,
            ),
        )
    }
}

impl Field for Arc<VolumeInfo> {
    type Wire = v1::VolumeDetails;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Arc::new(VolumeInfo {
            kind: Field::read(field, wire.kind)?,
            id: fields::params(field, wire.id.try_into())?,
            size_mib: wire.size_mib,
            adopted: wire.adopted,
            origin: Field::read(field, wire.origin)?,
            serial: Field::read(field, wire.serial)?,
            label: wire
                .label
                .map(|label| fields::text(field, label, 255, "expected the name of a disk"))
                .transpose()?,
            params: Field::read(field, wire.params)?,
        }))
    }
    fn write(self) -> Self::Wire {
        let VolumeInfo { kind, id, size_mib, adopted, origin, serial, label, params } =
            Arc::unwrap_or_clone(self);
        v1::VolumeDetails {
            kind: kind.into(),
            id: id.to_string(),
            size_mib,
            adopted,
            origin: origin.into(),
            serial: serial.write(),
            label,
            params: params.write(),
        }
    }
}

impl From<VolumeRef> for v1::Volume {
    fn from(VolumeRef { pool, name, info }: VolumeRef) -> Self {
        v1::Volume { pool: pool.write(), uuid: name.write(), details: info.write() }
    }
}

impl TryFrom<v1::Volume> for VolumeRef {
    type Error = WireError;

    fn try_from(wire: v1::Volume) -> Result<Self, WireError> {
        let pool = PoolName::read("pool", wire.pool)?;
        if !pool.is_built_in() && wire.details.is_none() {
            return Err(WireError::wrong(
                "pool",
                pool.as_str(),
                "expected file or sharedfile, or the volume's details",
            ));
        }
        Ok(VolumeRef {
            pool,
            name: Field::read("disk_uuid", wire.uuid)?,
            info: Field::read("details", wire.details)?,
        })
    }
}

/// Writes a volume for a call that protocol 2 has too: its UUID, and the rest unless that is implied.
pub(super) fn write_disk(volume: VolumeRef) -> (String, Option<v1::Volume>) {
    (volume.name.write(), (volume != volume.name.into()).then(|| volume.into()))
}

pub(super) fn read_disk(uuid: &str, volume: Option<v1::Volume>) -> Result<VolumeRef, WireError> {
    volume.map_or_else(|| Ok(fields::uuid("disk_uuid", uuid)?.into()), TryInto::try_into)
}

pub(super) fn write_volumes(volumes: Vec<VolumeRef>) -> Vec<v1::Volume> {
    volumes.into_iter().map(Into::into).collect()
}

pub(super) fn read_volumes(wire: Vec<v1::Volume>) -> Result<Vec<VolumeRef>, WireError> {
    wire.into_iter().map(TryInto::try_into).collect()
}

fn write_move(DiskMove { instance, volumes }: DiskMove) -> v1::DiskMove {
    let (old_uuids, volumes) =
        volumes.into_iter().map(|(old, new)| (old.write(), v1::Volume::from(new))).unzip();
    v1::DiskMove { instance_uuid: instance.write(), old_uuids, volumes }
}

fn read_move(wire: v1::DiskMove) -> Result<DiskMove, WireError> {
    if wire.old_uuids.len() != wire.volumes.len() {
        return Err(WireError::wrong("old_uuids", &wire.old_uuids.join(","), "expected one for each volume"));
    }
    let old: Vec<_> = Field::read("old_uuids", wire.old_uuids)?;
    Ok(DiskMove {
        instance: Field::read("instance_uuid", wire.instance_uuid)?,
        volumes: old.into_iter().zip(read_volumes(wire.volumes)?).collect(),
    })
}

impl From<VolumeCall> for v1::VolumeCall {
    fn from(call: VolumeCall) -> Self {
        use v1::volume_call::Call as Wire;
        let list = |volumes| v1::Volumes { volumes: write_volumes(volumes) };
        let call = match call {
            VolumeCall::CheckPool { pool } => Wire::CheckPool(pool.write()),
            VolumeCall::Adopt { volumes } => Wire::Adopt(list(volumes)),
            VolumeCall::Disown { volumes } => Wire::Disown(list(volumes)),
            VolumeCall::Activate { volumes } => Wire::Activate(list(volumes)),
            VolumeCall::Locate { volumes } => Wire::Locate(list(volumes)),
            VolumeCall::Deactivate { volumes } => Wire::Deactivate(list(volumes)),
            VolumeCall::Share { volumes } => Wire::Share(list(volumes)),
            VolumeCall::Unshare { volumes } => Wire::Unshare(list(volumes)),
            VolumeCall::Fence { node, volumes } => {
                Wire::Fence(v1::VolumesFence { node: node.write(), volumes: write_volumes(volumes) })
            }
            VolumeCall::MoveStart(it) => Wire::MoveStart(write_move(it)),
            VolumeCall::MoveCommit(it) => Wire::MoveCommit(write_move(it)),
            VolumeCall::MoveAbort(it) => Wire::MoveAbort(write_move(it)),
        };
        v1::VolumeCall { call: Some(call) }
    }
}

impl TryFrom<v1::VolumeCall> for VolumeCall {
    type Error = WireError;

    fn try_from(wire: v1::VolumeCall) -> Result<Self, WireError> {
        use v1::volume_call::Call as Wire;
        Ok(match wire.call.ok_or(WireError::Missing { field: "call" })? {
            Wire::CheckPool(pool) => VolumeCall::CheckPool { pool: Field::read("check_pool", pool)? },
            Wire::Adopt(w) => VolumeCall::Adopt { volumes: read_volumes(w.volumes)? },
            Wire::Disown(w) => VolumeCall::Disown { volumes: read_volumes(w.volumes)? },
            Wire::Activate(w) => VolumeCall::Activate { volumes: read_volumes(w.volumes)? },
            Wire::Locate(w) => VolumeCall::Locate { volumes: read_volumes(w.volumes)? },
            Wire::Deactivate(w) => VolumeCall::Deactivate { volumes: read_volumes(w.volumes)? },
            Wire::Share(w) => VolumeCall::Share { volumes: read_volumes(w.volumes)? },
            Wire::Unshare(w) => VolumeCall::Unshare { volumes: read_volumes(w.volumes)? },
            Wire::Fence(w) => {
                VolumeCall::Fence { node: Field::read("node", w.node)?, volumes: read_volumes(w.volumes)? }
            }
            Wire::MoveStart(w) => VolumeCall::MoveStart(read_move(w)?),
            Wire::MoveCommit(w) => VolumeCall::MoveCommit(read_move(w)?),
            Wire::MoveAbort(w) => VolumeCall::MoveAbort(read_move(w)?),
        })
    }
}
