//! Converts node calls between protobuf and core types.

use muster_core::{
    calls::{CallAnswer, CopyEndpoint, FLUSH_KEY, MirrorStatus, NodeCall, Output, disk_path_key},
    devices::{DISKS_MAX, VOLUMES_MAX},
    model::Export,
    spec::DiskSpec,
    text::visible_line,
};
use uuid::Uuid;

use super::{
    WireError, fields,
    message::{Field, variants},
    mirror,
    storage::split_volume,
};
use crate::v1;

/// Most warnings of one call that are kept, and their length. They are stored with the job, whatever the node sends.
const WARNINGS_MAX: usize = 32;
const WARNING_CHARS_MAX: usize = 4096;

fn read_create(wire: v1::DiskCreate) -> Result<NodeCall, WireError> {
    Ok(NodeCall::DiskCreate {
        disk: fields::uuid("disk_uuid", &wire.disk_uuid)?,
        size_mib: wire.size_mib,
        pool: Field::read("disk_template", wire.disk_template)?,
        info: Field::read("details", wire.details)?,
    })
}

impl Field for DiskSpec {
    type Wire = Option<v1::GuestDisk>;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        wire.ok_or(WireError::Missing { field })?.try_into()
    }
    fn write(self) -> Self::Wire {
        Some(self.into())
    }
}

/// A disk and its snapshot.
impl Field for (Uuid, Uuid) {
    type Wire = v1::DiskSnapshot;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let snapshot = Field::read("disks.snapshot_uuid", wire.snapshot_uuid)?;
        Ok((Field::read("disks.disk_uuid", wire.disk_uuid)?, snapshot))
    }
    fn write(self) -> Self::Wire {
        v1::DiskSnapshot { disk_uuid: self.0.write(), snapshot_uuid: self.1.write() }
    }
}

variants! {
    NodeCall, call: node_call::Call;
    DiskRemove(DiskRemove) { disk = disk_uuid + volume as split_volume }
    DiskAbsent(DiskAbsent) { disk = disk_uuid + volume as split_volume }
    DiskPresent(DiskPresent) { disk = disk_uuid + volume as split_volume, expected }
    DiskResize(DiskResize) { disk = disk_uuid + volume as split_volume, size_mib }
    DiskOpen(DiskOpen) { instance = instance_uuid, name, disk }
    DiskClose(DiskClose) { instance = instance_uuid, name, disk = disk_uuid }
    DisksSnapshot(DisksSnapshot) { instance = instance_uuid, name, disks }
    Hotplug(Hotplug) { instance = instance_uuid, name, change }
    GuestStart(GuestStart) { guest, force, paused, lock_wait_ms }
    GuestResume(GuestResume) { instance = instance_uuid, name }
    GuestStop(GuestStop) { instance = instance_uuid, name, timeout_ms, never_forces }
    GuestReboot(GuestReboot) { instance = instance_uuid, name, timeout_ms }
    OsCreate(OsCreate) { guest, reinstall, context }
    OsRename(OsRename) { guest, old_name, context }
    OsVerify(OsVerify) { os, params, context }
    ImagePublish(ImagePublish) { upload = upload_uuid, image }
    ImageCapture(ImageCapture) { instance = instance_uuid, disk, image }
    ImageRemove(ImageRemove) { image = image_uuid }
    ExportStage(ExportStage) { export = export_uuid }
    ExportPublish(ExportPublish) { export = export_uuid, manifest }
    ExportRemove(ExportRemove) { export = export_uuid }
    ExportCheck(ExportCheck) { export = export_uuid };

    DiskCreate { disk, size_mib, pool, info } => v1::DiskCreate {
        disk_uuid: disk.write(), size_mib, disk_template: pool.write(), details: info.write()
    }, wire => read_create(wire)?;
    Mirror(call) => call.into(), wire => NodeCall::Mirror(wire.try_into()?);
    Migration(call) => call.into(), wire => NodeCall::Migration(wire.try_into()?);
    Volume(call) => call.into(), wire => NodeCall::Volume(wire.try_into()?);
    Backup(call) => call.into(), wire => NodeCall::Backup(wire.try_into()?);
    Ganeti(call) => call.into(), wire => NodeCall::Ganeti(wire.try_into()?);
    Trash(call) => call.into(), wire => NodeCall::Trash(wire.try_into()?);
}

impl From<CopyEndpoint> for v1::ImageRef {
    fn from(image: CopyEndpoint) -> Self {
        use v1::image_ref::Image as Wire;
        let (image, volume) = match image {
            CopyEndpoint::Backup(image) => (Wire::Backup(image.into()), None),
            CopyEndpoint::Disk { disk } => {
                let (uuid, volume) = split_volume::write(disk);
                (Wire::DiskUuid(uuid), volume)
            }
            CopyEndpoint::Export { export, name } => {
                (Wire::Export(v1::ExportImage { export_uuid: export.to_string(), name }), None)
            }
        };
        v1::ImageRef { image: Some(image), volume }
    }
}

impl TryFrom<v1::ImageRef> for CopyEndpoint {
    type Error = WireError;

    fn try_from(wire: v1::ImageRef) -> Result<Self, WireError> {
        use v1::image_ref::Image as Wire;
        Ok(match wire.image.ok_or(WireError::Missing { field: "image" })? {
            Wire::DiskUuid(disk) => {
                CopyEndpoint::Disk { disk: split_volume::read("disk_uuid", (disk, wire.volume))? }
            }
            Wire::Backup(w) => CopyEndpoint::Backup(w.try_into()?),
            Wire::Export(w) => {
                let export = fields::uuid("export_uuid", &w.export_uuid)?;
                // A file name of ours and nothing else: it becomes part of a path on the node.
                if !(0..VOLUMES_MAX).any(|index| Export::image(index) == w.name) {
                    return Err(WireError::wrong("name", &w.name, "expected sda.raw to sdq.raw"));
                }
                CopyEndpoint::Export { export, name: w.name }
            }
        })
    }
}

impl From<Output> for v1::Output {
    fn from(output: Output) -> Self {
        // All else is made by calls that the master carries out itself.
        let mirror =
            |(copy, status): (Uuid, MirrorStatus)| (copy.to_string(), v1::MirrorStatus::from(status).into());
        v1::Output {
            path: output.path.unwrap_or_default(),
            ports: output.ports.into_iter().map(|(uuid, port)| (uuid.to_string(), port.into())).collect(),
            offers: output.offers.into_iter().map(|(uuid, offer)| (uuid.to_string(), offer.into())).collect(),
            mirrors: output.mirrors.into_iter().map(mirror).collect(),
            same_uuids: output.same.iter().map(Uuid::to_string).collect(),
            running: output.running.map(|spec| (*spec).into()),
            disk_paths: (0..).map_while(|index| output.result.get(&disk_path_key(index)).cloned()).collect(),
            flush_us: output.result.get(FLUSH_KEY).and_then(|text| text.parse().ok()),
            warnings: output.warnings,
            frozen_for: output.frozen_for.write(),
            continues_chain: output.continues_chain,
            kept_is_damaged: output.kept_is_damaged,
            empty_disks: output.empty_disks,
            dropped_uploads: output.dropped_uploads.write(),
            highest_sequence: output.highest_sequence,
            stored_bytes: output.stored_bytes,
            migration_offer: output.migration_offer.map(|offer| (*offer).write()),
            multifd: output.multifd,
            is_clean_stop: output.is_clean_stop,
            paused_ms: output.paused_ms,
            captured: output.captured.map(|content| (*content).into()),
        }
    }
}

impl TryFrom<v1::Output> for Output {
    type Error = WireError;

    fn try_from(wire: v1::Output) -> Result<Self, WireError> {
        let cut = |text: &String| text.chars().take(WARNING_CHARS_MAX).collect();
        Ok(Output {
            path: Some(wire.path).filter(|path| !path.is_empty()),
            ports: mirror::by_uuid("ports", &wire.ports, mirror::output_port)?,
            offers: mirror::by_uuid("offers", &wire.offers, TryInto::try_into)?,
            mirrors: mirror::by_uuid("mirrors", &wire.mirrors, |status| {
                mirror::mirror_status("mirrors", status)
            })?,
            same: wire
                .same_uuids
                .iter()
                .map(|text| fields::uuid("same_uuids", text))
                .collect::<Result<_, _>>()?,
            running: wire.running.map(|spec| spec.try_into().map(Box::new)).transpose()?,
            result: (0..DISKS_MAX)
                .map(disk_path_key)
                .zip(wire.disk_paths.iter().map(|path| cut(&visible_line(path))))
                .chain(wire.flush_us.map(|time| (FLUSH_KEY.to_owned(), time.to_string())))
                .collect(),
            frozen_for: Field::read("frozen_for", wire.frozen_for)?,
            continues_chain: wire.continues_chain,
            captured: wire.captured.map(|content| content.try_into().map(Box::new)).transpose()?,
            kept_is_damaged: wire.kept_is_damaged,
            empty_disks: Field::read("empty_disks", wire.empty_disks)?,
            dropped_uploads: wire
                .dropped_uploads
                .into_iter()
                .map(|it| Field::read("dropped_uploads", it))
                .collect::<Result<_, _>>()?,
            highest_sequence: wire.highest_sequence,
            stored_bytes: wire.stored_bytes,
            migration_offer: wire
                .migration_offer
                .map(|it| Field::read("migration_offer", it).map(Box::new))
                .transpose()?,
            multifd: wire.multifd,
            is_clean_stop: wire.is_clean_stop,
            paused_ms: wire.paused_ms,
            warnings: wire.warnings.iter().take(WARNINGS_MAX).map(cut).collect(),
            ..Output::default()
        })
    }
}

impl TryFrom<v1::Answer> for CallAnswer {
    type Error = WireError;

    fn try_from(wire: v1::Answer) -> Result<Self, WireError> {
        use v1::answer::Answer as Wire;
        Ok(match wire.answer.ok_or(WireError::Missing { field: "answer" })? {
            Wire::Done(output) => CallAnswer::Done(output.try_into()?),
            Wire::Failed(why) => CallAnswer::Failed(why),
            // What it may have done is undone: undoing what was not done is fine.
            Wire::Lost(_) => CallAnswer::Failed(
                "the node's daemon was restarted during the call: the outcome is unknown".to_owned(),
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        calls::{Call, MasterCall},
        ops::{CheckInput, JobFacts, Op, StepKind, all_examples, examples},
        spec::GuestSpec,
    };

    use super::*;

    /// All calls that the examples' plans hold.
    fn calls() -> Vec<Call> {
        let mut calls = Vec::new();
        for (cluster, context, op) in all_examples() {
            let local =
                if let Op::MasterFailover(op) = &op { op.new_master.clone() } else { cluster.master.clone() };
            let job = JobFacts::example(1);
            let plan = op
                .prepare(
                    CheckInput {
                        cluster: &cluster,
                        context: &context,
                        local: &local,
                        undone: &[],
                        hosts: None,
                    },
                    &job,
                )
                .unwrap()
                .plan;
            for step in plan.steps {
                calls.push(step.call);
                if let StepKind::Undoable { undo } = step.kind {
                    calls.push(undo);
                }
            }
            calls.extend(plan.cleanups.into_iter().map(|(call, _)| call));
        }
        calls
    }

    #[test]
    fn every_call_and_image_survives_the_wire() {
        let mut kinds = std::collections::BTreeSet::new();
        // Only jobs of earlier releases have it.
        let (instance, name) =
            (uuid::Uuid::from_u128(1), muster_core::names::InstanceName::parse("web1").unwrap());
        let old = NodeCall::DisksSnapshot { instance, name, disks: Vec::new() };
        let node = muster_core::names::NodeName::parse("node1").unwrap();
        for call in calls().into_iter().chain([Call::Node(node, old)]) {
            match call {
                Call::Node(_, call) => {
                    let wire = v1::NodeCall::from(call.clone());
                    kinds.insert(format!("{wire:?}").split(['(', '{']).nth(2).unwrap().to_owned());
                    assert_eq!(NodeCall::try_from(wire), Ok(call));
                }
                Call::Master(MasterCall::CopyImage { from, to, .. }) => {
                    for image in [from, to] {
                        assert_eq!(CopyEndpoint::try_from(v1::ImageRef::from(image.clone())), Ok(image));
                    }
                }
                Call::Master(_) => {}
            }
        }
        assert_eq!(kinds.len(), 29, "the examples hold every kind: {kinds:?}");
    }

    #[test]
    fn outputs_and_answers() {
        let cluster = examples::cluster();
        let output = Output {
            path: Some("/srv/export/1".to_owned()),
            ports: [(Uuid::nil(), 4711)].into(),
            mirrors: [(Uuid::nil(), MirrorStatus::Broken), (Uuid::max(), MirrorStatus::Ready)].into(),
            same: [Uuid::max()].into(),
            warnings: vec!["the receiving QEMU said: no".to_owned()],
            running: cluster.instances.values().next().map(|it| Box::new(GuestSpec::of(&cluster, it))),
            ..Output::default()
        };
        assert_eq!(Output::try_from(v1::Output::from(output.clone())), Ok(output.clone()));
        assert_eq!(Output::try_from(v1::Output::from(Output::default())), Ok(Output::default()));
        let wrong = v1::Output { ports: [("x".to_owned(), 1)].into(), ..v1::Output::default() };
        assert!(Output::try_from(wrong).is_err());
        let wrong = v1::Output { ports: [(Uuid::nil().to_string(), 70_000)].into(), ..v1::Output::default() };
        assert!(Output::try_from(wrong).is_err());
        let endless = v1::Output { warnings: vec!["x".repeat(5000); 40], ..v1::Output::default() };
        assert_eq!(
            Output::try_from(endless).unwrap().warnings,
            vec!["x".repeat(WARNING_CHARS_MAX); WARNINGS_MAX]
        );
        let answer = |answer| CallAnswer::try_from(v1::Answer { answer });
        assert_eq!(answer(None), Err(WireError::Missing { field: "answer" }));
        let done = answer(Some(v1::answer::Answer::Done(output.clone().into())));
        assert_eq!(done, Ok(CallAnswer::Done(output)));
        let lost = answer(Some(v1::answer::Answer::Lost(v1::ExecuteGoing {})));
        assert!(matches!(lost, Ok(CallAnswer::Failed(_))));
    }

    #[test]
    fn an_image_name_is_no_path() {
        for name in ["", "../sda.raw", "/etc/passwd", "sda.raw/..", "sds.raw"] {
            let export =
                v1::ExportImage { export_uuid: uuid::Uuid::nil().to_string(), name: name.to_owned() };
            let wire = v1::ImageRef { image: Some(v1::image_ref::Image::Export(export)), volume: None };
            assert!(CopyEndpoint::try_from(wire).is_err(), "{name}");
        }
    }
}
