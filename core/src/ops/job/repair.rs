//! OP_JOB_REPAIR: retries the failed undo steps of a finished job, if they are still needed.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::{
        BackupCall, Call, GanetiCall, HotplugChange, MasterCall, MigrationCall, MirrorCall, NodeCall,
        TrashCall, VolumeCall,
    },
    locks::{LockName, Locks},
    model::{Cluster, Instance, Unconfirmed},
    names::NodeName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, Repair, RequiredRole, Row,
        common::plan_parts::guest_start, examples,
    },
    spec::{GuestSpec, NicSpec},
    storage::VolumeRef,
};

/// The operation that retries the undo calls of a failed job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRepair {
    pub job: u64,
}

/// Refuses to repeat a failed undo on an unconfirmed instance: only its configuration says whether that is still wanted.
fn check_confirmed(cluster: &Cluster, locks: &Locks) -> Result<(), Refusal> {
    let is_locked =
        |it: &Instance| locks.iter().any(|(name, _)| name == LockName::Instance(&it.name).to_string());
    let mut unconfirmed = cluster.instances.values().filter(|it| cluster.is_unconfirmed(it));
    if unconfirmed.any(is_locked) {
        Err(Refusal::wrong_state(Unconfirmed::REASON.to_owned()))
    } else {
        Ok(())
    }
}

/// Whether the configuration of today still wants an undo of then.
fn is_wanted(cluster: &Cluster, call: &Call) -> bool {
    let node_is_there = call.node().is_none_or(|node| cluster.nodes.contains_key(node));
    node_is_there
        && match call {
            Call::Node(node, call) => node_call_is_wanted(cluster, node, call),
            Call::Master(MasterCall::PendingWithdraw { node }) => !cluster.nodes.contains_key(node),
            Call::Master(MasterCall::CandidateRemove { node, uuid }) => !is_candidate(cluster, node, *uuid),
            Call::Master(MasterCall::CandidateAdd { node, uuid, address }) => {
                is_candidate(cluster, node, *uuid) && cluster.nodes[node].primary_ip == *address
            }
            Call::Master(MasterCall::TakeAddress { address }) => cluster.master_address == *address,
            Call::Master(_) => true,
        }
}

/// Returns the start that replaces a recorded one, if the instance's disks have changed since.
fn current_start(cluster: &Cluster, call: &Call) -> Option<Call> {
    let Call::Node(_, NodeCall::GuestStart { guest, force, .. }) = call else { return None };
    let instance = cluster.instances.values().find(|instance| instance.uuid == guest.uuid)?;
    let current = GuestSpec::of(cluster, instance);
    let is_same =
        current.disks.iter().map(|disk| &disk.volume).eq(guest.disks.iter().map(|disk| &disk.volume));
    (!is_same).then(|| guest_start(cluster, instance, *force))
}

fn is_candidate(cluster: &Cluster, node: &NodeName, uuid: Uuid) -> bool {
    cluster.nodes.get(node).is_some_and(|node| node.uuid == uuid && node.master_candidate)
}

fn is_configured(cluster: &Cluster, volume: &VolumeRef) -> bool {
    let mut all = cluster.instances.values().flat_map(|instance| instance.owned_volumes());
    all.any(|(_, it)| it.name == volume.name || (it.is_adopted() && it.id() == volume.id()))
}

fn volume_call_is_wanted(cluster: &Cluster, node: &NodeName, call: &VolumeCall) -> bool {
    let owner = |volumes: &[VolumeRef]| {
        cluster.primaries_on(node).find(|it| it.volumes().any(|(_, own)| volumes.contains(own)))
    };
    match call {
        VolumeCall::Disown { volumes } => !volumes.iter().any(|volume| is_configured(cluster, volume)),
        VolumeCall::Unshare { volumes } => owner(volumes).is_some_and(|it| it.up),
        VolumeCall::Deactivate { volumes } => owner(volumes).is_some_and(|it| !it.up && !it.disks_active),
        VolumeCall::MoveAbort(_) => true,
        VolumeCall::CheckPool { .. }
        | VolumeCall::Adopt { .. }
        | VolumeCall::Activate { .. }
        | VolumeCall::Locate { .. }
        | VolumeCall::Share { .. }
        | VolumeCall::Fence { .. }
        | VolumeCall::MoveStart(_)
        | VolumeCall::Trim { .. }
        | VolumeCall::VerifyPattern { .. }
        | VolumeCall::WritePattern { .. }
        | VolumeCall::MoveCommit(_) => false,
    }
}

/// The undo of an import applies only while Ganeti has the instance, and that of a return only while Muster has it.
fn ganeti_call_is_wanted(cluster: &Cluster, call: &GanetiCall) -> bool {
    let description = call.describe();
    let is_imported = cluster.instances.values().any(|it| Some(it.uuid) == description.object)
        || description.volumes.iter().any(|it| is_configured(cluster, it));
    is_imported == matches!(call, GanetiCall::Take { .. })
}

fn node_call_is_wanted(cluster: &Cluster, node: &NodeName, call: &NodeCall) -> bool {
    let runs_here = |uuid| {
        cluster
            .instances
            .values()
            .any(|instance| instance.uuid == uuid && instance.primary == *node && instance.up)
    };
    match call {
        NodeCall::GuestStart { guest, .. } => runs_here(guest.uuid),
        NodeCall::GuestStop { instance, .. } => !runs_here(*instance),
        NodeCall::DiskOpen { instance, disk, .. } => {
            let mut disks = cluster.primaries_on(node).flat_map(|instance| &instance.disks);
            runs_here(*instance) && disks.any(|of| of.volume == disk.volume)
        }
        NodeCall::Hotplug { instance, change, .. } => {
            let mut own = cluster.primaries_on(node).filter(|it| it.uuid == *instance && it.up);
            own.any(|own| match change {
                HotplugChange::PlugDisk { disk } => own.disks.iter().any(|of| of.volume == disk.volume),
                HotplugChange::PlugNic { nic, .. } => {
                    own.nics.iter().any(|of| NicSpec::of(cluster, own, of).as_ref() == Some(nic))
                }
                HotplugChange::UnplugDisk { .. }
                | HotplugChange::GrowDisk { .. }
                | HotplugChange::Adjust { .. }
                | HotplugChange::UnplugNic { .. } => false,
            })
        }
        // The leftover of a failed job may have been adopted since.
        NodeCall::DiskRemove { disk } => !is_configured(cluster, disk),
        NodeCall::DiskClose { disk, .. } => !is_configured(cluster, &(*disk).into()),
        NodeCall::Volume(call) => volume_call_is_wanted(cluster, node, call),
        NodeCall::Backup(BackupCall::Prune { names, .. }) => {
            !cluster.exports.values().any(|it| it.generation_name().is_some_and(|name| names.contains(&name)))
        }
        NodeCall::Backup(call) => !call.copies().iter().any(|copy| is_configured(cluster, &copy.to)),
        NodeCall::Ganeti(call) => ganeti_call_is_wanted(cluster, call),
        NodeCall::Trash(TrashCall::Keep { data }) => cluster.trash.contains_key(&data.entry),
        NodeCall::ExportRemove { export } => !cluster.exports.contains_key(export),
        NodeCall::ImageRemove { image } => cluster.images.values().all(|known| known.uuid != *image),
        NodeCall::DiskResize { disk, size_mib } => {
            let mut disks = cluster.instances.values().flat_map(|instance| &instance.disks);
            disks.any(|of| of.has_volume(disk.name) && of.size_mib == *size_mib)
        }
        NodeCall::OsRename { guest, .. } => cluster
            .instances
            .get(&guest.name)
            .is_some_and(|instance| instance.uuid == guest.uuid && !instance.up),
        // Who does not migrate any more is primary again, and runs; a guest that nobody awaits was stopped.
        NodeCall::Migration(MigrationCall::Cancel { instance, .. }) => runs_here(*instance),
        NodeCall::Mirror(MirrorCall::Stop { copies, .. }) => {
            let mirrors = cluster.instances.values().flat_map(|instance| &instance.disks);
            let mut mirrors = mirrors.flat_map(|disk| &disk.mirrors);
            !mirrors.any(|mirror| copies.contains(&mirror.volume.name))
        }
        NodeCall::Mirror(_)
        | NodeCall::Trash(TrashCall::Reclaim { .. })
        | NodeCall::Migration(_)
        | NodeCall::GuestResume { .. }
        | NodeCall::ExportCheck { .. }
        | NodeCall::DisksSnapshot { .. }
        | NodeCall::DiskCreate { .. }
        | NodeCall::DiskAbsent { .. }
        | NodeCall::DiskPresent { .. }
        | NodeCall::OsCreate { .. }
        | NodeCall::OsVerify { .. }
        | NodeCall::ImagePublish { .. }
        | NodeCall::ImageCapture { .. }
        | NodeCall::GuestReboot { .. }
        | NodeCall::ExportStage { .. }
        | NodeCall::ExportPublish { .. } => false,
    }
}

impl Operation for JobRepair {
    const ROW: Row = Row {
        op_id: "OP_JOB_REPAIR",
        title: "repair of job",
        action: "repair job",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Operator,
        command: "gnt-job repair",
        hooks1: None,
        hooks2: None,
    };
    /// What is to be done, and what need not be done any more.
    type Checked = (Vec<Call>, Vec<Call>);

    fn target(&self) -> String {
        self.job.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { repairs: Some(self.job), ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        // Those of the job that is repaired take their place: only the driver knows them.
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(Vec<Call>, Vec<Call>), Refusal> {
        let nothing = || Refusal::wrong_state(format!("job {} has nothing to repair", self.job));
        let repair =
            given.context.repair.as_ref().filter(|repair| repair.gave_up || !repair.calls.is_empty());
        let repair = repair.ok_or_else(nothing)?;
        check_confirmed(given.cluster, &repair.locks)?;
        let calls = repair.calls.iter().cloned();
        let (mut wanted, mut settled): (Vec<Call>, Vec<Call>) =
            calls.partition(|call| is_wanted(given.cluster, call));
        for call in &mut wanted {
            if let Some(current) = current_start(given.cluster, call) {
                settled.push(std::mem::replace(call, current));
            }
        }
        Ok((wanted, settled))
    }

    fn plan(&self, _given: CheckInput<'_>, (wanted, settled): &Self::Checked) -> Plan {
        let plan = Plan { settled: settled.clone(), ..Plan::new() };
        wanted.iter().fold(plan, |plan, call| plan.harmless(call.clone()))
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let instance = examples::cluster()
            .instances
            .values()
            .next()
            .cloned()
            .expect("the example cluster has instances");
        let here = instance.primary.clone();
        let elsewhere =
            examples::cluster().nodes.keys().find(|node| **node != here).cloned().expect("it has nodes");
        let stop = |node: &NodeName| {
            let (instance, name) = (instance.uuid, instance.name.clone());
            Call::Node(
                node.clone(),
                NodeCall::GuestStop { instance, name, timeout_ms: 1000, never_forces: false },
            )
        };
        let remove = |disk| Call::Node(here.clone(), NodeCall::DiskRemove { disk });
        let gone = Call::Node(
            examples::node_name("node9"),
            NodeCall::DiskRemove { disk: uuid::Uuid::from_u128(77).into() },
        );
        let calls = vec![stop(&elsewhere), remove(uuid::Uuid::from_u128(78).into()), gone];
        let repair = Repair {
            locks: Locks::within_cluster().exclusive(LockName::Instance(&instance.name)),
            calls,
            gave_up: false,
        };
        let context = crate::ops::SubmitContext { repair: Some(repair), ..examples::context() };
        vec![(examples::cluster(), context, JobRepair { job: 1 })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::Instance,
        ops::common::{plan_parts, volumes},
    };

    fn repaired(cluster: &Cluster, calls: Vec<Call>) -> (Vec<Call>, Vec<Call>) {
        let repair = Repair { locks: Locks::within_cluster(), calls, gave_up: false };
        let context = crate::ops::SubmitContext { repair: Some(repair), ..examples::context() };
        let given =
            CheckInput { cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
        JobRepair { job: 1 }.check(given).unwrap()
    }

    #[test]
    fn only_what_is_still_wanted_is_done() {
        let mut cluster = examples::cluster();
        let name = cluster.instances.keys().next().unwrap().clone();
        cluster.instances.get_mut(&name).unwrap().up = true;
        let instance: &Instance = &cluster.instances[&name];
        let (start, stop) =
            (plan_parts::guest_start(&cluster, instance, false), plan_parts::guest_stop(instance, 1000));
        let own_disk = instance.disks[0].volume.name;
        let remove = volumes::remove(&instance.primary, &own_disk.into());
        let calls = vec![start.clone(), stop.clone(), remove.clone()];
        assert_eq!(
            repaired(&cluster, calls.clone()),
            (vec![start.clone()], vec![stop.clone(), remove.clone()])
        );
        cluster.instances.get_mut(&name).unwrap().up = false;
        assert_eq!(
            repaired(&cluster, calls.clone()),
            (vec![stop.clone()], vec![start.clone(), remove.clone()])
        );
        cluster.instances.remove(&name);
        assert_eq!(repaired(&cluster, calls), (vec![stop, remove], vec![start]));
    }

    #[test]
    fn giving_up_a_blocked_job_that_left_nothing_is_a_repair() {
        let cluster = examples::cluster();
        let repair = Repair { gave_up: true, ..Repair::default() };
        let context = crate::ops::SubmitContext { repair: Some(repair), ..examples::context() };
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        assert_eq!(JobRepair { job: 1 }.check(given).unwrap(), (Vec::new(), Vec::new()));
    }

    #[test]
    fn a_job_that_left_nothing_undone_is_refused() {
        let cluster = examples::cluster();
        let text = "job 1 has nothing to repair";
        examples::refused(&JobRepair { job: 1 }, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn a_recorded_start_is_replaced_when_the_disks_have_changed() {
        let mut cluster = examples::cluster();
        let name = crate::names::InstanceName::parse("web1").unwrap();
        let recorded = guest_start(&cluster, &cluster.instances[&name], false);
        assert_eq!(current_start(&cluster, &recorded), None);
        cluster.instances.get_mut(&name).unwrap().disks.pop();
        let current = guest_start(&cluster, &cluster.instances[&name], false);
        assert_eq!(current_start(&cluster, &recorded), Some(current));
    }
}
