//! Converts snapshots, backup generations and schedules between protobuf and core types.

use std::collections::BTreeMap;

use muster_core::{
    calls::{
        BackupCall, BackupImage, DiskUpdate, DumpName, Dumps, GenerationRef, StandbyCopy, StandbyDisk,
        VolumeCopy,
    },
    devices::VOLUMES_MAX,
    model::{
        Cluster, Export, Snapshot,
        backup::{BackupSchedule, Generation},
    },
    node_access::FilePath,
    ops::{BackupExport, ScheduleSettings, SnapshotRollback},
    storage::VolumeRef,
};

use super::{
    WireError,
    message::{Field, Message, structs, variants, write_list},
    offsite::list as messages,
};
use crate::v1;

impl Field for VolumeRef {
    type Wire = Option<v1::Volume>;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }

    fn write(self) -> Self::Wire {
        Some(self.into())
    }
}

impl Field for VolumeCopy {
    type Wire = v1::VolumeCopy;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(VolumeCopy {
            from: Field::read(field, wire.from)?,
            to: Field::read(field, wire.to)?,
            size_mib: wire.size_mib,
        })
    }

    fn write(self) -> Self::Wire {
        v1::VolumeCopy { from: self.from.write(), to: self.to.write(), size_mib: self.size_mib }
    }
}

impl Field for GenerationRef {
    type Wire = v1::GenerationRef;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(GenerationRef {
            directory: Field::read(field, wire.directory)?,
            name: Field::read(field, wire.name)?,
        })
    }

    fn write(self) -> Self::Wire {
        v1::GenerationRef { directory: self.directory.write(), name: self.name.write() }
    }
}

impl Field for DumpName {
    type Wire = String;

    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        DumpName::parse(&wire)
            .ok_or_else(|| WireError::wrong(field, &wire, "expected a file name without a directory"))
    }

    fn write(self) -> String {
        self.as_str().to_owned()
    }
}

impl Field for Dumps {
    type Wire = v1::Dumps;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Dumps {
            path: Field::read(field, wire.path)?,
            roots: Field::read(field, wire.roots)?,
            files: Field::read(field, wire.files)?,
        })
    }

    fn write(self) -> Self::Wire {
        v1::Dumps { path: self.path.write(), roots: self.roots.write(), files: self.files.write() }
    }
}

/// The index of a disk, or of a store after the last one.
impl Field for usize {
    type Wire = u32;

    fn read(field: &'static str, wire: u32) -> Result<Self, WireError> {
        usize::try_from(wire)
            .ok()
            .filter(|it| *it < VOLUMES_MAX)
            .ok_or_else(|| WireError::wrong(field, &wire.to_string(), "expected 0 to 16"))
    }

    fn write(self) -> u32 {
        u32::try_from(self).unwrap_or(u32::MAX)
    }
}

variants! {
    BackupCall, call: backup_call::Call;
    Snapshot { instance, snapshot, copies }
    Restore { instance, copies }
    Discard { instance, copies }
    Capture { instance, export, volumes, since, tracked }
    Release { instance }
    Stage { directory, name, parent }
    Publish { directory, name, manifest, kept }
    Prune { directory, names }
    Verify { directory, names }
    Remote { remote, task }
    AwaitAgent { instance, timeout_ms }
    DropLogs { instance }
    StageUpdate { copy, remote, snapshot, updates as messages }
    SettleStandby { copy }
    ForgetStandby { instance, generation }
}

structs! {
    DiskUpdate = DiskUpdate { volume, index, size_mib, segments }
    StandbyCopy = StandbyCopy { instance, generation, disks as messages }
    StandbyDisk = StandbyDisk { volume, size_mib, segments }
}

variants! {
    BackupImage, image: backup_image::Image;
    Layer { directory, name, index, size_mib, parent_mib }
    Checksums { directory, name, index, size_mib, parent_mib }
    Baseline { instance, volume }
    Changes { instance, disk, size_mib, parent_mib }
    External { path, roots, name, index, size_mib }
    Dump { path, roots, file, index, exported_mib, size_mib }
    Remote { remote, snapshot, index, size_mib, segments }
}

impl Message for BackupExport {
    type Wire = v1::BackupExport;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let v1::BackupExport {
            instance,
            node,
            no_shutdown,
            shutdown_timeout_s,
            force_stop,
            incremental,
            keep,
            schedule,
            remote,
        } = wire;
        let op = BackupExport::new(Field::read("instance", instance)?, Field::read("node", node)?);
        let schedule = Field::read("schedule", schedule)?;
        Ok(BackupExport {
            no_shutdown,
            shutdown_timeout_s,
            force_stop,
            incremental,
            keep,
            schedule,
            remote: Field::read("remote", remote)?,
            ..op
        })
    }

    fn write(self) -> Self::Wire {
        let BackupExport { no_shutdown, shutdown_timeout_s, force_stop, incremental, keep, .. } = self;
        let (instance, node, schedule) = (self.instance.write(), self.node.write(), self.schedule.write());
        v1::BackupExport {
            instance,
            node,
            no_shutdown,
            shutdown_timeout_s,
            force_stop,
            incremental,
            keep,
            schedule,
            remote: self.remote.write(),
        }
    }
}

impl Message for SnapshotRollback {
    type Wire = v1::SnapshotRollback;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let op =
            SnapshotRollback::new(Field::read("instance", wire.instance)?, Field::read("name", wire.name)?);
        Ok(SnapshotRollback { placement: Field::read("placement", wire.placement)?, ..op })
    }

    fn write(self) -> Self::Wire {
        v1::SnapshotRollback {
            instance: self.instance.write(),
            name: self.name.write(),
            placement: self.placement.write(),
        }
    }
}

mod list {
    pub(super) use crate::convert::message::{read_list as read, write_list as write};
}

structs! {
    ScheduleSettings = ScheduleSettings {
        node, at, instances as list, tags as list, keep_daily, keep_weekly, parallel, window_ms, time_zone, every_ms,
        keep_last, remote, drill_every_ms, drill_node, drill_pool, drill_timeout_ms, projects as list, locked
    }
}

pub fn schedule_settings(cluster: &Cluster, schedule: &BackupSchedule) -> v1::ScheduleSettings {
    let drills = schedule.drills.as_ref();
    let projects = cluster.projects().filter(|it| schedule.is_offered_to(it.uuid));
    v1::ScheduleSettings {
        node: Some(schedule.node.to_string()),
        at: Some(schedule.at.into()),
        instances: write_list(Some(schedule.instance_names(cluster).into_iter().cloned().collect())),
        tags: Some(v1::TextList { items: schedule.tags.to_texts() }),
        keep_daily: Some(schedule.keep_daily),
        keep_weekly: Some(schedule.keep_weekly),
        parallel: Some(schedule.parallel),
        window_ms: Some(schedule.window_ms),
        time_zone: Some(schedule.time_zone.clone().into()),
        every_ms: Some(schedule.period_ms()),
        keep_last: Some(schedule.retention().last),
        remote: schedule.remote.clone().write(),
        drill_every_ms: drills.map(|it| it.every_ms),
        drill_node: drills.and_then(|it| it.node.clone()).write(),
        drill_pool: drills.and_then(|it| it.pool.clone()).write(),
        drill_timeout_ms: drills.and_then(|it| it.timeout_ms),
        projects: write_list(Some(projects.map(|it| it.name.clone()).collect())),
        locked: Some(schedule.is_locked()),
    }
}

/// Reads the path and the roots of a request.
///
/// # Errors
/// If one of them is not an absolute path.
pub fn manifest_paths(request: v1::ReadManifestRequest) -> Result<(FilePath, Vec<FilePath>), WireError> {
    Ok((Field::read("path", request.path)?, Field::read("roots", request.roots)?))
}

/// Describes exports, with the present names of their owners.
pub fn export_infos<'a>(cluster: &Cluster, exports: impl Iterator<Item = &'a Export>) -> Vec<v1::ExportInfo> {
    let owners = BTreeMap::from_iter(cluster.instances.values().map(|it| (Some(it.uuid), it)));
    let exports = Vec::from_iter(exports);
    let sequences = muster_core::model::backup::sequences(exports.iter().copied());
    let info = |export: &Export| {
        let owner = owners.get(&export.owner);
        let project = export.project.or(owner.map(|it| it.project));
        v1::ExportInfo {
            owner: owner.map(|it| it.name.to_string()),
            project: project.map_or("", |it| cluster.project_name(it)).to_owned(),
            sequence: sequences[&export.uuid],
            ..super::query::export_info(export)
        }
    };
    exports.into_iter().map(info).collect()
}

pub(super) fn generation_info(export: &Export) -> Option<v1::GenerationInfo> {
    let Generation { number, is_incremental, stored_bytes, ref schedule, .. } =
        *export.generation.as_ref()?;
    let (schedule, name) = (schedule.clone().write(), export.generation_name()?.into());
    Some(v1::GenerationInfo { number, incremental: is_incremental, stored_bytes, schedule, name })
}

pub(super) fn snapshot_info(snapshot: &Snapshot) -> v1::SnapshotInfo {
    v1::SnapshotInfo {
        name: snapshot.name.to_string(),
        uuid: snapshot.uuid.to_string(),
        created_ms: snapshot.created_ms,
        consistency: snapshot.consistency.as_str().to_owned(),
        node: snapshot.local_node().map(ToString::to_string),
        size_mib: snapshot.disks.iter().map(|disk| disk.size_mib).sum(),
        volumes: snapshot
            .disks
            .iter()
            .map(|disk| format!("{}/{}", disk.volume.pool, disk.volume.id()))
            .collect(),
    }
}
