//! The loss of a replica is committed at once, and no running job's commit reverts it.

use muster_core::{
    calls::{Call, CopyEndpoint, MasterCall},
    engine::{Input, ReplicaLoss},
    model::{Cluster, CopyState, Instance},
};
use uuid::Uuid;

use crate::drive::{Drive, Faults, JOB, cases};

fn state(drive: &Drive, volume: Uuid) -> Option<CopyState> {
    let mut replicas = drive.engine.cluster()?.instances.values().flat_map(Instance::replicas);
    replicas.find(|it| it.volume.name == volume).map(|it| it.state)
}

/// Returns the configuration without the losses of the replicas that the plan overwrites. An interrupted copy may have
/// damaged those.
pub(crate) fn without_losses(drive: &Drive) -> Option<Cluster> {
    let mut cluster = drive.engine.cluster()?.clone();
    for step in
        drive.job().prepared().iter().flat_map(|it| it.plan.steps.iter().take(drive.job().steps_begun))
    {
        let Call::Master(MasterCall::CopyImage { to: CopyEndpoint::Disk { disk }, .. }) = &step.call else {
            continue;
        };
        if state(drive, disk.name) == Some(CopyState::Stale) {
            cluster.serial -= 1;
            cluster.instances.update(|instance| {
                let replicas = instance.disks.iter_mut().flat_map(|it| &mut it.mirrors);
                replicas.filter(|it| it.volume == *disk).for_each(|it| it.state = CopyState::Consistent);
            });
        }
    }
    Some(cluster)
}

#[test]
fn no_commit_reverts_the_loss_of_a_replica() {
    let mut kept = 0;
    for case in cases() {
        let mut instances = case.cluster.iter().flat_map(|it| it.instances.values());
        let Some(instance) = instances.find(|it| it.name.as_str() == case.op.target()) else { continue };
        let Some(replica) = instance.replicas().find(|it| it.state == CopyState::Consistent) else {
            continue;
        };
        let volume = replica.volume.name;
        for effects in 0.. {
            let mut drive = Drive::new(&case, Faults::default());
            drive.submit(JOB, case.op.clone(), case.context.clone());
            if !(0..effects).all(|_| drive.perform_one()) || drive.job().committed {
                break;
            }
            drive.handle(Input::ReplicasLost(vec![ReplicaLoss::new(instance, volume, CopyState::Stale)]));
            assert_eq!(state(&drive, volume), Some(CopyState::Stale), "{}", case.name);
            // The fact must also survive a restart of the master.
            drive.recover();
            drive.finish();
            assert_ne!(state(&drive, volume), Some(CopyState::Consistent), "{} after {effects}", case.name);
            kept += usize::from(state(&drive, volume).is_some());
        }
    }
    assert!(kept > 50, "only {kept} runs kept the replica");
}
