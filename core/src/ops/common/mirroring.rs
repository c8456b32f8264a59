//! Plan steps for instances with mirrored disks: serving, mirroring and copying replicas, and recording their resulting
//! state.
//!
//! The replica of a running guest is consistent only while its mirror is ready. A guest is therefore started paused,
//! mirroring to its consistent replicas is set up, and then it is resumed. A replica that cannot be mirrored becomes
//! stale and is resynchronized later (OP_INSTANCE_MIRRORS_SYNC).

use std::net::IpAddr;

use uuid::Uuid;

use crate::{
    calls::{Call, MirrorCall, MirrorLink, NodeCall, Sync},
    devices::Device,
    edit::Edit,
    model::{Cluster, CopyState, Instance, Mirror},
    names::NodeName,
    ops::{
        Plan, ReplicaCheck, ReplicaSource,
        common::{lookup, plan_parts, volumes},
    },
    params::Firmware,
    recovery::Guard,
    spec::{GuestSpec, StartParams},
    storage::VolumeRef,
};

/// A disk's replica, with everything that calls need to identify it.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    /// The disk's name or index, for messages.
    pub(crate) label: String,
    /// Its volume on the primary.
    pub(crate) disk: VolumeRef,
    /// The disk's size in MiB.
    pub(crate) size_mib: u64,
    pub(crate) mirror: Mirror,
}

/// An instance's copies that a test of their state lets through.
pub(crate) fn copies(instance: &Instance, wanted: impl Fn(&Mirror) -> bool) -> Vec<Replica> {
    let disks = instance.disks.iter().enumerate();
    let all = disks.flat_map(|(index, disk)| disk.mirrors.iter().map(move |mirror| (index, disk, mirror)));
    let copies = all.filter(|(_, _, mirror)| wanted(mirror)).map(|(index, disk, mirror)| Replica {
        label: disk.label(index),
        disk: disk.volume.clone(),
        size_mib: disk.size_mib,
        mirror: mirror.clone(),
    });
    copies.collect()
}

/// Copies that hold what their disks hold, on a node that can be asked.
pub(crate) fn followers(cluster: &Cluster, instance: &Instance) -> Vec<Replica> {
    copies(instance, |mirror| {
        mirror.state == CopyState::Consistent && lookup::node_online(cluster, &mirror.node).is_ok()
    })
}

/// What is said of copies that do not follow.
pub(crate) fn set_all(instance: &Instance, copies: &[Replica], state: CopyState) -> Vec<Edit> {
    let set =
        |copy: &Replica| Edit::CopySet { instance: instance.name.clone(), mirror: copy.mirror.id, state };
    copies.iter().map(set).collect()
}

/// Where disks are replicated to and from on a node.
pub(crate) fn data_address(cluster: &Cluster, node: &NodeName) -> IpAddr {
    cluster.nodes.get(node).map(|node| node.secondary_ip).expect("instances are on nodes of the cluster")
}

/// Makes the copies' node serve them to the primary; all are on one node.
pub(crate) fn serve(cluster: &Cluster, instance: &Instance, copies: &[Replica]) -> Option<Call> {
    let node = &copies.first()?.mirror.node;
    let is_of_store = |copy: &Uuid| instance.firmware_store().is_some_and(|store| store.has_volume(*copy));
    let call = MirrorCall::Serve {
        copies: copies.iter().map(|copy| (copy.mirror.volume.name, copy.size_mib)).collect(),
        peer: instance.primary.clone(),
        volumes: copies
            .iter()
            .map(|copy| &copy.mirror.volume)
            .filter(|it| !it.is_in_storage_dir())
            .cloned()
            .collect(),
        listen: data_address(cluster, node),
        write_back: uuids(copies).into_iter().filter(is_of_store).collect(),
        guard: Guard::next(cluster, instance),
        resync: false,
        generation: Some(instance.generation),
    };
    Some(Call::Node(node.clone(), NodeCall::Mirror(call)))
}

/// Serves replicas and offers their checksums, so that neither holes nor the data that they have already are sent.
pub(crate) fn serve_for_resync(cluster: &Cluster, instance: &Instance, copies: &[Replica]) -> Option<Call> {
    let mut call = serve(cluster, instance, copies)?;
    if let Call::Node(_, NodeCall::Mirror(MirrorCall::Serve { resync, .. })) = &mut call {
        *resync = true;
    }
    Some(call)
}

/// Makes copies follow their disks; their node serves them already.
pub(crate) fn start(
    cluster: &Cluster,
    instance: &Instance,
    copies: &[Replica],
    sync: Sync,
    wait: bool,
) -> Option<Call> {
    let peer = &copies.first()?.mirror.node;
    let link = |copy: &Replica| MirrorLink {
        disk: copy.disk.name,
        copy: copy.mirror.volume.name,
        port: None,
        offer: None,
    };
    let call = MirrorCall::Start {
        instance: instance.uuid,
        name: instance.name.clone(),
        peer: peer.clone(),
        address: data_address(cluster, peer),
        mirrors: copies.iter().map(link).collect(),
        sync,
        wait,
        guard: Guard::next(cluster, instance),
    };
    Some(Call::Node(instance.primary.clone(), NodeCall::Mirror(call)))
}

pub(super) fn uuids(copies: &[Replica]) -> Vec<Uuid> {
    copies.iter().map(|copy| copy.mirror.volume.name).collect()
}

/// Ends mirrors on the primary.
pub(crate) fn stop(instance: &Instance, copies: &[Replica]) -> Call {
    let call = MirrorCall::Stop { instance: instance.uuid, copies: uuids(copies) };
    Call::Node(instance.primary.clone(), NodeCall::Mirror(call))
}

/// Asks the primary what the mirrors do.
pub(crate) fn check(instance: &Instance, copies: &[Replica]) -> Call {
    let call = MirrorCall::Check { instance: instance.uuid, copies: uuids(copies) };
    Call::Node(instance.primary.clone(), NodeCall::Mirror(call))
}

/// Waits until the mirrors to these replicas are in sync. There is at least one, and all are on one node.
pub(crate) fn await_sync(instance: &Instance, copies: &[Replica]) -> Call {
    let peer = copies[0].mirror.node.clone();
    let call = MirrorCall::Await { instance: instance.uuid, peer, copies: uuids(copies) };
    Call::Node(instance.primary.clone(), NodeCall::Mirror(call))
}

/// Asks the node on which the guest ran last whether these copies are the same as its files.
pub(crate) fn clean(instance: &Instance, copies: &[Replica]) -> Call {
    let call = MirrorCall::Clean { instance: instance.uuid, copies: uuids(copies) };
    Call::Node(instance.primary.clone(), NodeCall::Mirror(call))
}

/// Tells the primary of a guest that is down that these copies are the same as its files.
pub(crate) fn trust(instance: &Instance, copies: &[Replica]) -> Call {
    let disks = copies.iter().map(|copy| copy.disk.name).collect();
    let call = MirrorCall::Trust { instance: instance.uuid, copies: uuids(copies), disks };
    Call::Node(instance.primary.clone(), NodeCall::Mirror(call))
}

/// Asks the primary before the job goes on from these copies. Those that can't be relied on, as when a mirror broke off a
/// moment before, fail it, and the configuration says so.
pub(crate) fn plan_rely(
    plan: Plan,
    cluster: &Cluster,
    instance: &Instance,
    on: &[Replica],
    advice: &str,
) -> Plan {
    if on.is_empty() || !cluster.copies_follow(instance) {
        return plan;
    }
    plan.check_copies(check(instance, on), copy_check(instance, on, ReplicaSource::Primary, advice))
}

pub(crate) fn copy_check(
    instance: &Instance,
    on: &[Replica],
    witness: ReplicaSource,
    advice: &str,
) -> ReplicaCheck {
    let words = |copy: &Replica| format!("the replica of {} on {}", copy.label, copy.mirror.node);
    ReplicaCheck {
        instance: instance.name.clone(),
        copies: on.iter().map(|copy| (copy.mirror.volume.name, words(copy))).collect(),
        known: instance.up,
        witness,
        advice: advice.to_owned(),
    }
}

/// Options for starting a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StartOptions<'a> {
    /// `--force`.
    pub(crate) force: bool,
    /// It is stopped on the way back.
    pub(crate) undone: bool,
    /// Parameters for this start only.
    pub(crate) once: Option<&'a StartParams>,
}

/// Starts a guest whose copies follow where they can. `before` is the instance as it ran last, where that may have been: its
/// primary knows whether the copies are the same as its files; without it they are known to be. The instance is afterwards
/// what [`started`] makes of it.
pub(crate) fn plan_start(
    mut plan: Plan,
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
    how: StartOptions<'_>,
) -> Plan {
    let followers = match cluster.copies_follow(after) {
        true => followers(cluster, &left_behind(cluster, before, after)),
        false => Vec::new(),
    };
    let guest = Box::new(GuestSpec::for_start(cluster, after, how.once.unwrap_or(&StartParams::default())));
    if guest.hv.firmware == Firmware::Uefi && after.template.has_disks() && after.firmware_store().is_none() {
        let name = &after.name;
        plan.warnings.push(format!(
            "{name} has no UEFI variable store, so it loses its boot entries when it stops: add one with gnt-instance \
             modify -H firmware=uefi {name}"
        ));
    }
    let lock_wait_ms = before.map_or(0, |before| plan_parts::lock_wait_ms(cluster, before));
    let switches = switches_volumes(cluster, after);
    // A guest that can be fenced may write only once its node has confirmed that the storage knows its address.
    let paused =
        switches || !followers.is_empty() || after.shared_volumes().any(|volume| volume.kind().fences);
    let call = NodeCall::GuestStart { guest, force: how.force, paused, lock_wait_ms };
    let start_guest = Call::Node(after.primary.clone(), call);
    let stale = set_all(after, &followers, CopyState::Stale);
    let mut sync = Sync::Same;
    if let Some(before) = before.filter(|_| !followers.is_empty()) {
        sync = Sync::Unproven;
        let is_follower = |file: Uuid| {
            followers.iter().any(|copy| file == copy.mirror.volume.name || file == copy.disk.name)
        };
        let pairs = copies(before, |mirror| is_follower(mirror.volume.name));
        plan = plan.optional(clean(before, &pairs), stale.clone());
    }
    if let Some(serve) = serve(cluster, after, &followers) {
        plan = plan.optional(serve, stale.clone());
    }
    plan = if how.undone {
        plan.step(start_guest, plan_parts::guest_stop(after, plan_parts::SHUTDOWN_TIMEOUT_MS))
    } else {
        plan.harmless(start_guest)
    };
    if let Some(mirror) = start(cluster, after, &followers, sync, true) {
        plan = plan.optional(mirror, stale);
    }
    if paused {
        let resume = NodeCall::GuestResume { instance: after.uuid, name: after.name.clone() };
        let (resume, Instance { name, primary, .. }) = (Call::Node(after.primary.clone(), resume), after);
        plan = match switches {
            true => plan.kept(
                resume,
                format!("{name} is on {primary} now: gnt-instance start {name} resumes or starts it"),
            ),
            false => plan.harmless(resume),
        };
    }
    plan
}

/// Whether a guest would write to other volumes than the configured ones. From its first write on, the job must commit: an
/// undo would return to volumes that lack it.
fn switches_volumes(cluster: &Cluster, after: &Instance) -> bool {
    let names = |instance: &Instance| Vec::from_iter(instance.disks.iter().map(|disk| disk.volume.name));
    cluster.hypervisor.writes_to_disks()
        && cluster.instances.get(&after.name).is_some_and(|it| names(it) != names(after))
}

/// The instance once its guest was started by [`plan_start`].
pub(crate) fn started(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Instance {
    let started = Instance { up: true, had_unclean_stop: false, disks_active: false, ..after.clone() };
    if cluster.copies_follow(after) { left_behind(cluster, before, &started) } else { started }
}

/// The instance in its new places while its guest is down.
pub(crate) fn stopped(cluster: &Cluster, before: &Instance, after: &Instance) -> Instance {
    if cluster.copies_follow(after) { left_behind(cluster, Some(before), after) } else { after.clone() }
}

/// The instance once its disks were written to: copies that nobody can make follow are stale.
pub(crate) fn left_behind(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Instance {
    let mut left = after.clone();
    let asked = before.is_none_or(|before| lookup::node_online(cluster, &before.primary).is_ok());
    for copy in left.disks.iter_mut().flat_map(|disk| &mut disk.mirrors) {
        let follows = asked && lookup::node_online(cluster, &copy.node).is_ok();
        if copy.state == CopyState::Consistent && !follows {
            copy.state = CopyState::Stale;
        }
    }
    left
}

/// Ends serving copies that are all on one node.
pub(crate) fn release(copies: &[Replica]) -> Option<Call> {
    let node = &copies.first()?.mirror.node;
    Some(Call::Node(node.clone(), NodeCall::Mirror(MirrorCall::Release { copies: uuids(copies) })))
}

/// After a stop: the copies are what their mirrors were at the guest's end; a mirror may have broken off, or have come in
/// sync, a moment before. `stopped` is what the configuration says of the instance otherwise.
pub(crate) fn plan_stopped(plan: Plan, cluster: &Cluster, instance: &Instance, stopped: Instance) -> Plan {
    let all = copies(instance, |_| true);
    let plan = plan.edit(Edit::InstancePut { instance: Box::new(stopped) });
    if !instance.up || !cluster.copies_follow(instance) || all.is_empty() {
        return plan;
    }
    let consistent = copies(instance, |mirror| mirror.state == CopyState::Consistent);
    plan.optional(check(instance, &all), set_all(instance, &consistent, CopyState::Stale))
        .edit(Edit::CopiesSettle { instance: instance.name.clone(), mirrors: Default::default() })
}

/// Ends serving the copies of a guest that was stopped; where that fails the copy's next use ends it.
pub(crate) fn plan_release(plan: Plan, cluster: &Cluster, instance: &Instance) -> Plan {
    let served = copies(instance, |mirror| lookup::node_online(cluster, &mirror.node).is_ok());
    match served.first() {
        Some(first) if cluster.copies_follow(instance) => {
            let call = NodeCall::Mirror(MirrorCall::Release { copies: uuids(&served) });
            plan.cleanup_once(Call::Node(first.mirror.node.clone(), call))
        }
        Some(_) | None => plan,
    }
}

/// Ends mirrors after the commit that gave their copies up.
pub(crate) fn plan_end(plan: Plan, cluster: &Cluster, instance: &Instance, copies: &[Replica]) -> Plan {
    if !cluster.copies_follow(instance) || copies.is_empty() {
        return plan;
    }
    plan.cleanup(stop(instance, copies))
}

/// Creates the volumes of new replicas of existing disks, and fills those that are to be consistent.
pub(crate) fn plan_added(mut plan: Plan, cluster: &Cluster, instance: &Instance, new: &[Replica]) -> Plan {
    for Replica { mirror, size_mib, .. } in new {
        plan = volumes::plan_create(plan, &mirror.node, &mirror.volume, *size_mib);
    }
    let filled: Vec<Replica> =
        new.iter().filter(|it| it.mirror.state == CopyState::Consistent).cloned().collect();
    plan_fill(plan, cluster, instance, &filled)
}

/// Ends the mirrors of replicas that the commit gives up, and removes their volumes.
pub(crate) fn plan_removed(plan: Plan, cluster: &Cluster, instance: &Instance, old: &[Replica]) -> Plan {
    let removals = old.iter().map(|it| volumes::remove(&it.mirror.node, &it.mirror.volume));
    removals.fold(plan_end(plan, cluster, instance, old), Plan::cleanup)
}

/// Makes new copies hold what their disks hold, beside a guest that may compute.
pub(crate) fn plan_fill(mut plan: Plan, cluster: &Cluster, instance: &Instance, new: &[Replica]) -> Plan {
    if follows_now(cluster, instance) {
        let (serve, start) =
            (serve_for_resync(cluster, instance, new), start(cluster, instance, new, Sync::Full, true));
        if let (Some(serve), Some(start)) = (serve, start) {
            plan = plan.harmless(serve).step(start, stop(instance, new));
        }
        return plan;
    }
    for copy in new {
        plan = plan.harmless(copied(instance, copy));
    }
    plan_trust(plan, cluster, instance, new)
}

/// Brings the replicas of new, empty disks in sync. One that a running guest cannot mirror is stale, and is resynchronized
/// later.
pub(crate) fn plan_empty(plan: Plan, cluster: &Cluster, instance: &Instance, new: &[Replica]) -> Plan {
    if !follows_now(cluster, instance) {
        return plan_trust(plan, cluster, instance, new);
    }
    // A node refuses `Sync::Same` for a guest that is not paused.
    let calls = serve_for_resync(cluster, instance, new).into_iter().chain(start(
        cluster,
        instance,
        new,
        Sync::Full,
        true,
    ));
    calls.fold(plan, |plan, call| plan.optional(call, set_all(instance, new, CopyState::Stale)))
}

/// Notes that copies were made the same as their disks while the guest was down.
pub(crate) fn plan_trust(plan: Plan, cluster: &Cluster, instance: &Instance, same: &[Replica]) -> Plan {
    if !cluster.hypervisor.writes_to_disks() || same.is_empty() {
        return plan;
    }
    plan.harmless(trust(instance, same))
}

/// Copies a disk of a guest that is down to its copy.
pub(crate) fn copied(instance: &Instance, copy: &Replica) -> Call {
    let from = (&instance.primary, volumes::image(&copy.disk));
    plan_parts::copy(from, (&copy.mirror.node, volumes::image(&copy.mirror.volume)))
}

/// Brings copies up to date with what was just written to the disks of a guest that is down; those that can't be reached
/// are stale; so are those on nodes marked offline, as [`left_behind`] says.
pub(crate) fn plan_refresh(mut plan: Plan, cluster: &Cluster, instance: &Instance) -> Plan {
    let reached = followers(cluster, instance);
    for copy in &reached {
        let stale = set_all(instance, std::slice::from_ref(copy), CopyState::Stale);
        plan = plan.optional(copied(instance, copy), stale);
    }
    if cluster.copies_follow(instance) && !reached.is_empty() {
        // Without it they are brought in sync once more at the next start.
        plan = plan.optional(trust(instance, &reached), Vec::new());
    }
    plan
}

/// Whether the guest computes, so that its copies must follow. (One that has no copies yet may get some.)
pub(crate) fn follows_now(cluster: &Cluster, instance: &Instance) -> bool {
    cluster.hypervisor.writes_to_disks() && instance.up
}
