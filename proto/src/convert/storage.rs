//! Converts storage pools, volumes and their calls between protobuf and core types.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    calls::{DiskMove, VolumeCall},
    storage::{Pool, PoolKind, PoolName, PoolParams, VolumeInfo, VolumeRef},
};

use super::{
    WireError, fields,
    message::{Field, variants},
};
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

/// A volume in two fields of a call: its UUID, and the rest unless that is implied.
pub(super) mod split_volume {
    use super::{Field, VolumeRef, WireError, fields, v1};

    type Wire = (String, Option<v1::Volume>);

    pub(crate) fn read(field: &'static str, (uuid, volume): Wire) -> Result<VolumeRef, WireError> {
        volume.map_or_else(|| Ok(fields::uuid(field, &uuid)?.into()), TryInto::try_into)
    }

    pub(crate) fn write(volume: VolumeRef) -> Wire {
        (volume.name.write(), (!volume.is_in_storage_dir()).then(|| volume.into()))
    }
}

/// Volumes in a repeated field, whose items are not optional as a single volume is.
pub(super) mod volume_list {
    use super::{VolumeRef, WireError, v1};

    pub(crate) fn read(_field: &'static str, wire: Vec<v1::Volume>) -> Result<Vec<VolumeRef>, WireError> {
        wire.into_iter().map(TryInto::try_into).collect()
    }

    pub(crate) fn write(volumes: Vec<VolumeRef>) -> Vec<v1::Volume> {
        volumes.into_iter().map(Into::into).collect()
    }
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
        volumes: old.into_iter().zip(volume_list::read("volumes", wire.volumes)?).collect(),
    })
}

variants! {
    VolumeCall, call: volume_call::Call;
    Adopt(Volumes) { volumes as volume_list }
    Disown(Volumes) { volumes as volume_list }
    Activate(Volumes) { volumes as volume_list }
    Locate(Volumes) { volumes as volume_list }
    Deactivate(Volumes) { volumes as volume_list }
    Share(Volumes) { volumes as volume_list }
    Unshare(Volumes) { volumes as volume_list }
    Trim(GuestTrim) { instance = instance_uuid, name, check_only }
    VerifyPattern(PatternVerify) { instance = instance_uuid, volume, size_mib, rounds_mib }
    WritePattern(PatternWrite) { instance = instance_uuid, disk = disk_uuid, rounds_mib }
    Fence(VolumesFence) { node, volumes as volume_list };

    CheckPool { pool } => pool.write(),
        wire => VolumeCall::CheckPool { pool: Field::read("check_pool", wire)? };
    MoveStart(disks) => write_move(disks), wire => VolumeCall::MoveStart(read_move(wire)?);
    MoveCommit(disks) => write_move(disks), wire => VolumeCall::MoveCommit(read_move(wire)?);
    MoveAbort(disks) => write_move(disks), wire => VolumeCall::MoveAbort(read_move(wire)?);
}
