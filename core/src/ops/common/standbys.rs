//! The calls and edits about a standby instance that several operations share.

use super::plan_parts;
use crate::{
    calls::{BackupCall, Call, StandbyCopy, StandbyDisk},
    edit::Edit,
    model::{Disk, Instance},
    offsite::{OffsiteChange, StandbyState},
};

/// Describes the disks of a standby instance that its backup has.
pub(crate) fn copy_of(instance: &Instance) -> StandbyCopy {
    let held = |disk: &Disk| {
        let segments = instance.standby.as_ref()?.segments.get(&disk.id)?.clone();
        Some(StandbyDisk { volume: disk.volume.clone(), size_mib: disk.size_mib, segments })
    };
    let disks = instance.disks.iter().filter_map(held).collect();
    StandbyCopy { instance: instance.uuid, generation: instance.generation, disks }
}

/// Returns the call after which the disks hold exactly the recorded backup.
pub(crate) fn settle(instance: &Instance) -> Call {
    plan_parts::backup(&instance.primary, BackupCall::SettleStandby { copy: copy_of(instance) })
}

pub(crate) fn forget(instance: &Instance) -> Call {
    let call = BackupCall::ForgetStandby { instance: instance.uuid, generation: instance.generation };
    plan_parts::backup(&instance.primary, call)
}

/// Keeps the master from creating the standby instance again.
pub(crate) fn end_source(standby: &StandbyState) -> Edit {
    Edit::Offsite { change: OffsiteChange::SourceEnded(standby.remote.clone(), standby.source, true) }
}
