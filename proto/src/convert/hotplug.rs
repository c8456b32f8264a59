//! Converts the changes of a running guest's devices between protobuf and core types.

use muster_core::{
    calls::{Adjustment, HotplugChange},
    params::{DiskParams, Params},
    spec::Medium,
};

use super::{WireError, fields, message::Field};
use crate::v1::{self, hotplug::Change};

impl Field for HotplugChange {
    type Wire = Option<Change>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let adjust = |adjustment| HotplugChange::Adjust { adjustment };
        Ok(match wire.ok_or(WireError::Missing { field })? {
            Change::DiskLimits(v1::DiskLimits { disk_uuid, params }) => adjust(Adjustment::DiskLimits {
                disk: fields::uuid("disk_limits.disk_uuid", &disk_uuid)?,
                params: fields::params("disk_limits.params", DiskParams::from_map(&params))?,
            }),
            Change::Cdrom(medium) => adjust(Adjustment::Cdrom(Field::read("cdrom", medium)?)),
            Change::Vcpus(count) => adjust(Adjustment::Vcpus(count)),
            Change::MemoryMib(mib) => adjust(Adjustment::Memory(mib)),
            Change::BalloonMib(mib) => adjust(Adjustment::Balloon(mib)),
            Change::PlugDisk(disk) => HotplugChange::PlugDisk { disk: Box::new(disk.try_into()?) },
            Change::UnplugDisk(volume) => {
                HotplugChange::UnplugDisk { volume: fields::uuid("unplug_disk", &volume)? }
            }
            Change::GrowDisk(v1::DiskResize { disk_uuid, size_mib, .. }) => {
                HotplugChange::GrowDisk { volume: fields::uuid("grow_disk.disk_uuid", &disk_uuid)?, size_mib }
            }
            Change::PlugNic(v1::PlugNic { index, nic }) => HotplugChange::PlugNic {
                index: usize::try_from(index).unwrap_or(usize::MAX),
                nic: Box::new(nic.ok_or(WireError::Missing { field: "plug_nic.nic" })?.try_into()?),
            },
            Change::UnplugNic(nic) => HotplugChange::UnplugNic { nic: fields::uuid("unplug_nic", &nic)? },
        })
    }
    fn write(self) -> Self::Wire {
        Some(match self {
            HotplugChange::PlugDisk { disk } => Change::PlugDisk((*disk).into()),
            HotplugChange::UnplugDisk { volume } => Change::UnplugDisk(volume.to_string()),
            HotplugChange::GrowDisk { volume, size_mib } => {
                Change::GrowDisk(v1::DiskResize { volume: None, disk_uuid: volume.to_string(), size_mib })
            }
            HotplugChange::PlugNic { index, nic } => Change::PlugNic(v1::PlugNic {
                index: u32::try_from(index).unwrap_or(u32::MAX),
                nic: Some((*nic).into()),
            }),
            HotplugChange::UnplugNic { nic } => Change::UnplugNic(nic.to_string()),
            HotplugChange::Adjust { adjustment } => match adjustment {
                Adjustment::Cdrom(medium) => Change::Cdrom(medium.write()),
                Adjustment::Vcpus(count) => Change::Vcpus(count),
                Adjustment::Memory(mib) => Change::MemoryMib(mib),
                Adjustment::Balloon(mib) => Change::BalloonMib(mib),
                Adjustment::DiskLimits { disk, params } => Change::DiskLimits(v1::DiskLimits {
                    disk_uuid: disk.to_string(),
                    params: params.to_map(),
                }),
            },
        })
    }
}

impl Field for Medium {
    type Wire = v1::GuestMedium;

    fn read(
        field: &'static str,
        v1::GuestMedium { is_second_drive, image, image_uuid }: Self::Wire,
    ) -> Result<Self, WireError> {
        let image = if image.is_empty() {
            None
        } else {
            Some((fields::os(field, &image)?, fields::uuid(field, &image_uuid)?))
        };
        Ok(Medium { is_second_drive, image })
    }

    fn write(self) -> Self::Wire {
        let (image, image_uuid) =
            self.image.map(|(name, uuid)| (name.into(), uuid.to_string())).unwrap_or_default();
        v1::GuestMedium { is_second_drive: self.is_second_drive, image, image_uuid }
    }
}
