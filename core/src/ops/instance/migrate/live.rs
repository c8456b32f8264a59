//! The steps of a live migration. Each disk is shared with the target, or mirrored to it: to its replica, or to a new volume.

use crate::{
    calls::{
        Call, FirewallCall, MasterCall, MigrationCall, MigrationLimits, MirrorCall, NodeCall, Standby, Sync,
        VolumeCall,
    },
    edit::Edit,
    model::{Cluster, CopyState, Instance},
    names::NodeName,
    ops::{
        Plan,
        common::{
            mirroring::{self, Replica},
            plan_parts, volumes,
        },
    },
    spec::GuestSpec,
};

/// The advice for a replica that misses writes.
const ADVICE: &str = "wait until it is in sync again";

fn on(node: &NodeName, call: MigrationCall) -> Call {
    Call::Node(node.clone(), NodeCall::Migration(call))
}

pub(super) fn plan(
    cluster: &Cluster,
    before: &Instance,
    after: &Instance,
    ignore_cpu_mismatch: bool,
) -> Plan {
    let (source, target, instance, name) =
        (&before.primary, &after.primary, before.uuid, before.name.clone());
    let (mut plan, mirrored) = plan_mirrors(cluster, before, after);
    let (hv, address, mut shared) =
        (cluster.hv_of(before), mirroring::data_address(cluster, target), volumes::kept(before, after));
    let receive = MigrationCall::Receive {
        guest: Box::new(GuestSpec::of(cluster, after)),
        offer: None,
        ignore_cpu_mismatch,
        peer: source.clone(),
        listen: address,
    };
    let send = MigrationCall::Send {
        instance,
        name: name.clone(),
        peer: target.clone(),
        address,
        port: None,
        multifd: false,
        sees_disks: mirrored.is_empty(),
        shared: shared.iter().filter(|_| !mirrored.is_empty()).map(|volume| volume.name).collect(),
        limits: MigrationLimits {
            bandwidth_mib_s: hv.migration_bandwidth.0,
            downtime_ms: hv.migration_downtime.0,
        },
    };
    // The files of the built-in pool have no attachment.
    shared.retain(|volume| !volume.pool.is_built_in());
    let on_shared = |node, action: fn(_) -> VolumeCall| volumes::call(node, action(shared.clone()));
    let unshare = |node| on_shared(node, |volumes| VolumeCall::Unshare { volumes });
    if !shared.is_empty() {
        plan = plan.step(on_shared(source, |volumes| VolumeCall::Share { volumes }), unshare(source));
    }
    plan = plan_source(plan, cluster, before, after)
        .step(on(target, receive), plan_parts::guest_stop(after, 0))
        .step(on(source, send), on(source, MigrationCall::Cancel { instance, name: name.clone() }));
    plan = copy_connections(cluster, before, target).into_iter().fold(plan, Plan::harmless);
    // The mirrors have ended; the volumes are the new guest's now.
    plan = mirroring::release(&mirrored).into_iter().fold(plan, Plan::harmless);
    plan = plan.last(on(source, MigrationCall::Finish { instance, name }));
    plan = plan_resume(plan, cluster, after, mirroring::clean(before, &mirrored));
    if !shared.is_empty() {
        plan = plan
            .attempt(
                on_shared(source, |volumes| VolumeCall::Deactivate { volumes }),
                "the node will retry".to_owned(),
            )
            .attempt(unshare(target), "the guest runs with shared access".to_owned());
    }
    let old = volumes::moved(before, after).into_iter().map(|(old, _)| volumes::remove(source, &old.volume));
    old.fold(plan.edit(Edit::InstancePut { instance: Box::new(after.clone()) }), Plan::cleanup)
}

/// Returns the call that keeps the target's firewall from dropping the replies of open connections.
fn copy_connections(cluster: &Cluster, instance: &Instance, target: &NodeName) -> Option<Call> {
    let filtered = instance.nics.iter().filter(|nic| !cluster.enforced_groups(instance, nic).is_empty());
    let nics = Vec::from_iter(filtered.map(|nic| nic.id));
    if nics.is_empty() {
        return None;
    }
    let (name, from, to) = (instance.name.clone(), instance.primary.clone(), target.clone());
    Some(Call::Master(MasterCall::Firewall(FirewallCall::CopyConnections { name, nics, from, to })))
}

/// Asks for the machine that the guest runs on, because the configured one might not take its state. The servers of its
/// new replicas start too, which shortens the pause.
fn plan_source(plan: Plan, cluster: &Cluster, before: &Instance, after: &Instance) -> Plan {
    let (new, bandwidth_mib_s) =
        (mirroring::copies(after, |_| true), cluster.hv_of(before).migration_bandwidth.0);
    let machine = |standby| {
        on(
            &before.primary,
            MigrationCall::Machine {
                instance: before.uuid,
                name: before.name.clone(),
                standby,
                bandwidth_mib_s,
            },
        )
    };
    match (mirroring::serve(cluster, after, &new), mirroring::release(&new)) {
        (
            Some(Call::Node(
                _,
                NodeCall::Mirror(MirrorCall::Serve { copies, write_back, peer, listen, guard, .. }),
            )),
            Some(release),
        ) => plan.step(machine(Some(Standby { copies, write_back, peer, listen, guard })), release),
        _ => plan.harmless(machine(None)),
    }
}

/// Resumes the guest on the target, once its new replicas follow or have failed to. `clean` proves them identical.
fn plan_resume(mut plan: Plan, cluster: &Cluster, after: &Instance, clean: Call) -> Plan {
    let (name, target, new) = (after.name.clone(), &after.primary, mirroring::copies(after, |_| true));
    let stale = mirroring::set_all(after, &new, CopyState::Stale);
    if let (Some(serve), Some(start)) =
        (mirroring::serve(cluster, after, &new), mirroring::start(cluster, after, &new, Sync::Unproven, true))
    {
        plan = plan.optional(clean, stale.clone()).optional(serve, stale.clone()).optional(start, stale);
    }
    // There is no way back: a guest that does not go on is where the configuration says, and is started there.
    let advice = format!("{name} is on {target} now: gnt-instance start {name} resumes or starts it");
    plan.kept(Call::Node(target.clone(), NodeCall::GuestResume { instance: after.uuid, name }), advice)
}

/// Ensures that the target has every write to the disks that it does not share, and returns their replicas.
fn plan_mirrors(cluster: &Cluster, before: &Instance, after: &Instance) -> (Plan, Vec<Replica>) {
    let (moved, mut mirrored) = (volumes::moved(before, after), before.clone());
    for (old, new) in &moved {
        let replica =
            plan_parts::new_mirror(&mut mirrored, &after.primary, new.volume.clone(), CopyState::Consistent);
        mirrored
            .disks
            .iter_mut()
            .filter(|disk| disk.id == old.id)
            .for_each(|disk| disk.mirrors.push(replica.clone()));
    }
    let replicas = mirroring::copies(&mirrored, |_| true);
    if moved.is_empty() {
        return (mirroring::plan_rely(Plan::new(), cluster, before, &replicas, ADVICE), replicas);
    }
    let mut plan = mirroring::plan_added(Plan::new(), cluster, &mirrored, &replicas);
    // No recovery uses these replicas, so the guest must not wait for them.
    for step in &mut plan.steps {
        if let Call::Node(
            _,
            NodeCall::Mirror(MirrorCall::Serve { guard, .. } | MirrorCall::Start { guard, .. }),
        ) = &mut step.call
        {
            *guard = None;
        }
    }
    (plan, replicas)
}
