//! Converts node calls between protobuf and core types.

use muster_core::{
    calls::{CallAnswer, Image, MirrorStatus, NodeCall, Output, disk_path_key},
    devices::{DISKS_MAX, PoolName},
    model::Export,
    names::InstanceName,
    spec::DiskSpec,
    storage::VolumeRef,
    text::visible_line,
};
use uuid::Uuid;

use super::{
    WireError, fields, guest, hotplug,
    label::{read_present, write_present},
    message::Field,
    mirror, os,
    storage::{read_disk, write_disk},
};
use crate::v1;

/// Most warnings of one call that are kept, and their length. They are stored with the job, whatever the node sends.
const WARNINGS_MAX: usize = 32;
const WARNING_CHARS_MAX: usize = 4096;

fn read_create(wire: v1::DiskCreate) -> Result<NodeCall, WireError> {
    // A master of protocol 2 sends a disk template instead of a pool.
    let pool = match wire.details {
        Some(_) => Field::read("disk_template", wire.disk_template)?,
        None => PoolName::built_in(fields::disk_template("disk_template", &wire.disk_template)?),
    };
    Ok(NodeCall::DiskCreate {
        disk: fields::uuid("disk_uuid", &wire.disk_uuid)?,
        size_mib: wire.size_mib,
        pool,
        info: Field::read("details", wire.details)?,
    })
}

fn with_disk<T>(disk: VolumeRef, message: impl FnOnce(String, Option<v1::Volume>) -> T) -> T {
    let (uuid, volume) = write_disk(disk);
    message(uuid, volume)
}

fn write_open(instance: Uuid, name: InstanceName, disk: DiskSpec) -> v1::DiskOpen {
    v1::DiskOpen { instance_uuid: instance.to_string(), name: name.into(), disk: Some(disk.into()) }
}

fn write_stop(instance: Uuid, name: InstanceName, timeout_ms: u64) -> v1::GuestStop {
    v1::GuestStop { instance_uuid: instance.to_string(), name: name.into(), timeout_ms }
}

fn write_snapshot(instance: Uuid, name: InstanceName, disks: Vec<(Uuid, Uuid)>) -> v1::DisksSnapshot {
    let disk = |(disk, snapshot): (Uuid, Uuid)| v1::DiskSnapshot {
        disk_uuid: disk.to_string(),
        snapshot_uuid: snapshot.to_string(),
    };
    let disks = disks.into_iter().map(disk).collect();
    v1::DisksSnapshot { instance_uuid: instance.to_string(), name: name.into(), disks }
}

fn read_snapshot(wire: &v1::DisksSnapshot) -> Result<NodeCall, WireError> {
    let disk = |disk: &v1::DiskSnapshot| -> Result<(Uuid, Uuid), WireError> {
        let snapshot = fields::uuid("disks.snapshot_uuid", &disk.snapshot_uuid)?;
        Ok((fields::uuid("disks.disk_uuid", &disk.disk_uuid)?, snapshot))
    };
    Ok(NodeCall::DisksSnapshot {
        instance: fields::uuid("instance_uuid", &wire.instance_uuid)?,
        name: fields::instance("name", &wire.name)?,
        disks: wire.disks.iter().map(disk).collect::<Result<_, _>>()?,
    })
}

impl From<NodeCall> for v1::NodeCall {
    #[expect(clippy::too_many_lines, reason = "an arm for each call")]
    fn from(call: NodeCall) -> Self {
        use v1::node_call::Call as Wire;
        let call = match call {
            NodeCall::DiskCreate { disk, size_mib, pool, info } => Wire::DiskCreate(v1::DiskCreate {
                disk_uuid: disk.to_string(),
                size_mib,
                disk_template: pool.to_string(),
                details: info.write(),
            }),
            NodeCall::DiskRemove { disk } => {
                Wire::DiskRemove(with_disk(disk, |disk_uuid, volume| v1::DiskRemove { disk_uuid, volume }))
            }
            NodeCall::DiskAbsent { disk } => {
                Wire::DiskAbsent(with_disk(disk, |disk_uuid, volume| v1::DiskAbsent { disk_uuid, volume }))
            }
            NodeCall::DiskPresent { disk, expected } => Wire::DiskPresent(write_present(disk, expected)),
            NodeCall::DiskOpen { instance, name, disk } => Wire::DiskOpen(write_open(instance, name, disk)),
            NodeCall::DiskClose { instance, name, disk } => Wire::DiskClose(v1::DiskClose {
                instance_uuid: instance.to_string(),
                name: name.into(),
                disk_uuid: disk.to_string(),
            }),
            NodeCall::Hotplug { instance, name, change } => {
                Wire::Hotplug(hotplug::write(instance, name, change))
            }
            NodeCall::GuestStart { guest, force, paused, lock_wait_ms } => {
                Wire::GuestStart(v1::GuestStart { guest: Some((*guest).into()), force, paused, lock_wait_ms })
            }
            NodeCall::GuestResume { instance, name } => {
                Wire::GuestResume(v1::GuestResume { instance_uuid: instance.to_string(), name: name.into() })
            }
            NodeCall::GuestStop { instance, name, timeout_ms } => {
                Wire::GuestStop(write_stop(instance, name, timeout_ms))
            }
            NodeCall::GuestReboot { instance, name, timeout_ms } => Wire::GuestReboot(v1::GuestReboot {
                instance_uuid: instance.to_string(),
                name: name.into(),
                timeout_ms,
            }),
            NodeCall::OsCreate { guest, reinstall, context } => {
                Wire::OsCreate(os::write_create(*guest, reinstall, context))
            }
            NodeCall::OsRename { guest, old_name, context } => {
                Wire::OsRename(os::write_rename(*guest, old_name, context))
            }
            NodeCall::OsVerify { os, params, context } => {
                Wire::OsVerify(os::write_verify(os, &params, context))
            }
            NodeCall::ImagePublish { upload, image } => Wire::ImagePublish(os::write_publish(upload, image)),
            NodeCall::ImageRemove { image } => {
                Wire::ImageRemove(v1::ImageRemove { image_uuid: image.to_string() })
            }
            NodeCall::DiskResize { disk, size_mib } => {
                Wire::DiskResize(with_disk(disk, |disk_uuid, volume| v1::DiskResize {
                    disk_uuid,
                    size_mib,
                    volume,
                }))
            }
            NodeCall::ExportStage { export } => {
                Wire::ExportStage(v1::ExportStage { export_uuid: export.to_string() })
            }
            NodeCall::ExportPublish { export, manifest } => {
                Wire::ExportPublish(v1::ExportPublish { export_uuid: export.to_string(), manifest })
            }
            NodeCall::ExportRemove { export } => {
                Wire::ExportRemove(v1::ExportRemove { export_uuid: export.to_string() })
            }
            NodeCall::ExportCheck { export } => {
                Wire::ExportCheck(v1::ExportCheck { export_uuid: export.to_string() })
            }
            NodeCall::DisksSnapshot { instance, name, disks } => {
                Wire::DisksSnapshot(write_snapshot(instance, name, disks))
            }
            NodeCall::Mirror(call) => Wire::Mirror(call.into()),
            NodeCall::Migration(call) => Wire::Migration(call.into()),
            NodeCall::Volume(call) => Wire::Volume(call.into()),
            NodeCall::Backup(call) => Wire::Backup(call.into()),
            NodeCall::Ganeti(call) => Wire::Ganeti(call.into()),
        };
        v1::NodeCall { call: Some(call) }
    }
}

impl TryFrom<v1::NodeCall> for NodeCall {
    type Error = WireError;

    fn try_from(wire: v1::NodeCall) -> Result<Self, WireError> {
        use v1::node_call::Call as Wire;
        Ok(match wire.call.ok_or(WireError::Missing { field: "call" })? {
            Wire::DiskCreate(w) => read_create(w)?,
            Wire::DiskRemove(w) => NodeCall::DiskRemove { disk: read_disk(&w.disk_uuid, w.volume)? },
            Wire::DiskAbsent(w) => NodeCall::DiskAbsent { disk: read_disk(&w.disk_uuid, w.volume)? },
            Wire::DiskPresent(w) => read_present(w)?,
            Wire::DiskOpen(w) => NodeCall::DiskOpen {
                instance: fields::uuid("instance_uuid", &w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                disk: w.disk.ok_or(WireError::Missing { field: "disk" })?.try_into()?,
            },
            Wire::DiskClose(w) => NodeCall::DiskClose {
                instance: fields::uuid("instance_uuid", &w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                disk: fields::uuid("disk_uuid", &w.disk_uuid)?,
            },
            Wire::Hotplug(w) => hotplug::read(w)?,
            Wire::GuestStart(v1::GuestStart { guest, force, paused, lock_wait_ms }) => {
                NodeCall::GuestStart { guest: guest::required(guest)?, force, paused, lock_wait_ms }
            }
            Wire::GuestResume(w) => NodeCall::GuestResume {
                instance: fields::uuid("instance_uuid", &w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
            },
            Wire::GuestStop(w) => NodeCall::GuestStop {
                instance: fields::uuid("instance_uuid", &w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                timeout_ms: w.timeout_ms,
            },
            Wire::GuestReboot(w) => NodeCall::GuestReboot {
                instance: fields::uuid("instance_uuid", &w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                timeout_ms: w.timeout_ms,
            },
            Wire::OsCreate(w) => os::read_create(w)?,
            Wire::OsRename(w) => os::read_rename(w)?,
            Wire::OsVerify(w) => os::read_verify(w)?,
            Wire::ImagePublish(w) => os::read_publish(w)?,
            Wire::ImageRemove(w) => {
                NodeCall::ImageRemove { image: fields::uuid("image_uuid", &w.image_uuid)? }
            }
            Wire::DiskResize(w) => {
                NodeCall::DiskResize { disk: read_disk(&w.disk_uuid, w.volume)?, size_mib: w.size_mib }
            }
            Wire::ExportStage(w) => {
                NodeCall::ExportStage { export: fields::uuid("export_uuid", &w.export_uuid)? }
            }
            Wire::ExportPublish(w) => NodeCall::ExportPublish {
                export: fields::uuid("export_uuid", &w.export_uuid)?,
                manifest: w.manifest,
            },
            Wire::ExportRemove(w) => {
                NodeCall::ExportRemove { export: fields::uuid("export_uuid", &w.export_uuid)? }
            }
            Wire::ExportCheck(w) => {
                NodeCall::ExportCheck { export: fields::uuid("export_uuid", &w.export_uuid)? }
            }
            Wire::DisksSnapshot(w) => read_snapshot(&w)?,
            Wire::Mirror(w) => NodeCall::Mirror(w.try_into()?),
            Wire::Migration(w) => NodeCall::Migration(w.try_into()?),
            Wire::Volume(w) => NodeCall::Volume(w.try_into()?),
            Wire::Backup(w) => NodeCall::Backup(w.try_into()?),
            Wire::Ganeti(w) => NodeCall::Ganeti(w.try_into()?),
        })
    }
}

impl From<Image> for v1::ImageRef {
    fn from(image: Image) -> Self {
        use v1::image_ref::Image as Wire;
        let (image, volume) = match image {
            Image::Backup(image) => (Wire::Backup(image.into()), None),
            Image::Disk { disk } => with_disk(disk, |uuid, volume| (Wire::DiskUuid(uuid), volume)),
            Image::Export { export, name } => {
                (Wire::Export(v1::ExportImage { export_uuid: export.to_string(), name }), None)
            }
        };
        v1::ImageRef { image: Some(image), volume }
    }
}

impl TryFrom<v1::ImageRef> for Image {
    type Error = WireError;

    fn try_from(wire: v1::ImageRef) -> Result<Self, WireError> {
        use v1::image_ref::Image as Wire;
        Ok(match wire.image.ok_or(WireError::Missing { field: "image" })? {
            Wire::DiskUuid(disk) => Image::Disk { disk: read_disk(&disk, wire.volume)? },
            Wire::Backup(w) => Image::Backup(w.try_into()?),
            Wire::Export(w) => {
                let export = fields::uuid("export_uuid", &w.export_uuid)?;
                // A file name of ours and nothing else: it becomes part of a path on the node.
                if !(0..=DISKS_MAX).any(|index| Export::image(index) == w.name) {
                    return Err(WireError::wrong("name", &w.name, "expected sda.raw to sdq.raw"));
                }
                Image::Export { export, name: w.name }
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
            machines: output
                .running
                .iter()
                .map(|spec| (spec.uuid.to_string(), guest::protocol2::machine(spec)))
                .collect(),
            running: output.running.map(|spec| (*spec).into()),
            disk_paths: (0..).map_while(|index| output.result.get(&disk_path_key(index)).cloned()).collect(),
            warnings: output.warnings,
            frozen_for: output.frozen_for.write(),
            continues_chain: output.continues_chain,
            kept_is_damaged: output.kept_is_damaged,
            stored_bytes: output.stored_bytes,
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
                .collect(),
            frozen_for: Field::read("frozen_for", wire.frozen_for)?,
            continues_chain: wire.continues_chain,
            kept_is_damaged: wire.kept_is_damaged,
            stored_bytes: wire.stored_bytes,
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
            let job = JobFacts { id: 1, user: "root", reason: "", dry_run: false };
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
        for call in calls() {
            match call {
                Call::Node(_, call) => {
                    let wire = v1::NodeCall::from(call.clone());
                    kinds.insert(format!("{wire:?}").split(['(', '{']).nth(2).unwrap().to_owned());
                    assert_eq!(NodeCall::try_from(wire), Ok(call));
                }
                Call::Master(MasterCall::CopyImage { from, to, .. }) => {
                    for image in [from, to] {
                        assert_eq!(Image::try_from(v1::ImageRef::from(image.clone())), Ok(image));
                    }
                }
                Call::Master(_) => {}
            }
        }
        assert_eq!(kinds.len(), 27, "the examples hold every kind: {kinds:?}");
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
        for name in ["", "../sda.raw", "/etc/passwd", "sda.raw/..", "sdr.raw"] {
            let export =
                v1::ExportImage { export_uuid: uuid::Uuid::nil().to_string(), name: name.to_owned() };
            let wire = v1::ImageRef { image: Some(v1::image_ref::Image::Export(export)), volume: None };
            assert!(Image::try_from(wire).is_err(), "{name}");
        }
    }
}
