//! Converts volume labels between protobuf and core types.

use muster_core::storage::{ExpectedDisk, VolumeLabel, VolumeOwner, VolumeUse};
use uuid::Uuid;

use super::{WireError, message::Field};
use crate::v1::{self, volume_use::Kind};

impl From<VolumeUse> for v1::VolumeUse {
    fn from(last_use: VolumeUse) -> Self {
        let kind = match last_use {
            VolumeUse::Unknown => None,
            VolumeUse::Replica { generation } => Some(Kind::ReplicaGeneration(generation)),
            VolumeUse::Primary { generation } => Some(Kind::PrimaryGeneration(generation)),
            VolumeUse::Host => Some(Kind::Host(true)),
        };
        v1::VolumeUse { kind }
    }
}

impl From<v1::VolumeUse> for VolumeUse {
    fn from(wire: v1::VolumeUse) -> Self {
        match wire.kind {
            None => VolumeUse::Unknown,
            Some(Kind::ReplicaGeneration(generation)) => VolumeUse::Replica { generation },
            Some(Kind::PrimaryGeneration(generation)) => VolumeUse::Primary { generation },
            Some(Kind::Host(_)) => VolumeUse::Host,
        }
    }
}

impl Field for ExpectedDisk {
    type Wire = v1::ExpectedDisk;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(ExpectedDisk {
            instance: Field::read("expected.instance_uuid", wire.instance_uuid)?,
            disk: Field::read("expected.disk_uuid", wire.disk_uuid)?,
            size_mib: wire.size_mib,
            generation: wire.generation,
            relabel: wire.relabel.map(Into::into),
        })
    }
    fn write(self) -> Self::Wire {
        let ExpectedDisk { instance, disk, size_mib, generation, relabel } = self;
        let (instance_uuid, disk_uuid) = (instance.write(), disk.write());
        v1::ExpectedDisk { instance_uuid, disk_uuid, size_mib, generation, relabel: relabel.map(Into::into) }
    }
}

impl From<(Uuid, VolumeLabel)> for v1::VolumeLabel {
    fn from((volume, VolumeLabel { owner, size_mib, last_use }): (Uuid, VolumeLabel)) -> Self {
        v1::VolumeLabel {
            volume_uuid: volume.write(),
            instance_uuid: owner.as_ref().map(|it| it.instance.write()).unwrap_or_default(),
            disk_uuid: owner.as_ref().map(|it| it.disk.write()).unwrap_or_default(),
            volume: owner.map(|it| it.volume.into()),
            size_mib,
            last_use: Some(last_use.into()),
        }
    }
}

impl TryFrom<v1::VolumeLabel> for (Uuid, VolumeLabel) {
    type Error = WireError;

    fn try_from(wire: v1::VolumeLabel) -> Result<Self, WireError> {
        let owner = match wire.volume {
            Some(volume) => Some(VolumeOwner {
                instance: Field::read("instance_uuid", wire.instance_uuid)?,
                disk: Field::read("disk_uuid", wire.disk_uuid)?,
                volume: volume.try_into()?,
            }),
            None => None,
        };
        let label = VolumeLabel {
            owner,
            size_mib: wire.size_mib,
            last_use: wire.last_use.unwrap_or_default().into(),
        };
        Ok((Field::read("volume_uuid", wire.volume_uuid)?, label))
    }
}
