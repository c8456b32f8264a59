//! The law that no plan destroys the last copy of a disk, or switches to one that is missing.

use muster_core::{
    engine::{Input, Outcome},
    ops::Op,
};

use crate::drive::{CallFault, Drive, Faults, JOB, cases};

#[test]
fn no_operation_gives_up_a_copy_for_one_that_is_missing() {
    let (mut runs, mut stopped) = (0, 0);
    // These discard the data on request.
    let keeps_data = |op: &Op| {
        !matches!(
            op,
            Op::InstanceRemove(_)
                | Op::SnapshotRollback(_)
                | Op::InstanceRestore(_)
                | Op::DisksRecreate(_)
                | Op::InstanceReinstall(_)
                | Op::TrashRevert(_)
        )
    };
    for case in cases().into_iter().filter(|case| keeps_data(&case.op)) {
        let mut instances = case.cluster.iter().flat_map(|it| it.instances.values());
        let Some(before) = instances.find(|it| it.name.as_str() == case.op.target()) else { continue };
        for disk in before.disks.iter().filter(|disk| !disk.mirrors.is_empty()) {
            for (node, lost) in disk.volumes(&before.primary) {
                let mut drive = Drive::new(&case, Faults::default());
                let content = drive.world.content(disk.volume.name).unwrap().to_owned();
                drive.world.lose(std::iter::once(lost.name));
                drive.submit(JOB, case.op.clone(), case.context.clone());
                drive.finish();
                let after =
                    drive.engine.cluster().unwrap().instances.values().find(|it| it.uuid == before.uuid);
                let what = format!("{} without its volume on {node}", case.name);
                let after = after.unwrap_or_else(|| {
                    assert_ne!(*lost, disk.volume, "{what}: the instance was handed over");
                    before
                });
                let Some(kept) = after.disks.iter().find(|it| it.id == disk.id) else { continue };
                let has_data = |volume| drive.world.content(volume) == Some(&content);
                assert!(
                    kept.volumes(&after.primary).any(|(_, it)| has_data(it.name)),
                    "{what}: no copy is left"
                );
                assert!(
                    kept.volume.name == disk.volume.name || has_data(kept.volume.name),
                    "{what}: it switched"
                );
                runs += 1;
                stopped += usize::from(*drive.outcome() != Outcome::Success);
            }
        }
    }
    assert!(runs > 100 && stopped > 30, "only {runs} runs, of which {stopped} failed");
}

#[test]
fn no_delayed_deletion_removes_the_last_copy() {
    let mut runs = 0;
    for case in cases() {
        let mut instances = case.cluster.iter().flat_map(|it| it.instances.values());
        let Some(before) = instances.find(|it| it.name.as_str() == case.op.target()) else { continue };
        let plain = Drive::run(&case, Faults::default());
        let after = plain.engine.cluster().and_then(|it| it.instances.get(&before.name));
        for (index, (call, _)) in plain.prepared().plan.cleanups.iter().enumerate() {
            for (disk, kept) in before
                .disks
                .iter()
                .filter_map(|disk| Some((disk, after?.disks.iter().find(|it| it.id == disk.id)?.volume.name)))
            {
                let mut copies = disk.volumes(&before.primary).map(|(_, it)| it.name);
                let Some(old) = copies.find(|it| call.deletes(*it)) else { continue };
                let calls = [(format!("clean-{index}"), CallFault::FailBefore)].into();
                let mut drive = Drive::run(&case, Faults { calls, twice: true, ..Faults::default() });
                if drive.world.content(old).is_none() {
                    continue;
                }
                drive.world.lose(std::iter::once(kept));
                drive.handle(Input::Retry);
                drive.finish();
                assert!(drive.world.content(old).is_some(), "{}: cleanup {index} ran", case.name);
                runs += 1;
            }
        }
    }
    assert!(runs > 10, "only {runs} runs");
}
