//! OP_INSTANCE_FAILOVER: stops an instance and restarts it from its replicas on the secondary node, which swaps roles
//! with the primary. An instance on shared storage can fail over to any node.

mod recovery;

use serde::{Deserialize, Serialize};

use crate::{
    calls::Call,
    devices::Device,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Disk, Instance, Mirror},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, Condition, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, PlacementOptions,
        Plan, Properties, Refusal, RequiredRole, Rescue, Row,
        common::{
            guest, hooks, lookup,
            mirroring::{self, Replica, StartOptions},
            offline_primary, plan_parts, trash, volumes,
        },
        examples,
        node::fencing::{self, OldPrimary},
    },
};

/// What can be done where the copies miss writes.
const ADVICE: &str = "wait until it is in sync again, or use it anyway with --ignore-consistency";

/// The operation that fails over an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceFailover {
    pub instance: InstanceName,
    /// Where it goes; for one that has no secondary, as it can go to any node.
    pub node: Option<NodeName>,
    /// Goes on from copies that miss writes.
    pub ignore_consistency: bool,
    /// The operator has made sure that the old primary, which is marked offline, runs the guest no more.
    pub fenced: bool,
    /// Limit of a clean shutdown in seconds; 0 forces at once; default 120.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout_s: Option<u32>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    /// Makes it an automatic recovery, which is refused unless the instance is up with this generation on a lost node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover_generation: Option<u64>,
}

impl InstanceFailover {
    /// Returns a failover without options.
    pub fn new(instance: InstanceName) -> Self {
        InstanceFailover {
            instance,
            node: None,
            ignore_consistency: false,
            fenced: false,
            shutdown_timeout_s: None,
            placement: PlacementOptions::default(),
            recover_generation: None,
        }
    }
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    pub(super) after: Instance,
    /// Second copies of a disk on the new primary, which have no use there.
    spare: Vec<Mirror>,
    old_primary: OldPrimary,
    storage_fence: Option<Call>,
    /// Set for an automatic recovery.
    recovery: Option<Condition>,
    warning: Option<String>,
}

/// Marks the replicas stale for which an offline primary has a degrade permit. A late answer of that node may have recorded
/// them as consistent again.
fn with_permits(cluster: &Cluster, instance: &Instance) -> Instance {
    let mut marked = instance.clone();
    if instance.up
        && cluster.wants_guard(instance)
        && lookup::node_online(cluster, &instance.primary).is_err()
    {
        let replicas = marked.disks.iter_mut().flat_map(|disk| &mut disk.mirrors);
        for replica in replicas.filter(|it| it.state == CopyState::Consistent && instance.has_permit_for(it))
        {
            replica.state = CopyState::Stale;
        }
    }
    marked
}

/// The disk after the change of places, and the copies that are left over.
fn check_disk(
    op: &InstanceFailover,
    instance: &Instance,
    index: usize,
) -> Result<(Disk, Vec<Mirror>), Refusal> {
    let disk = &instance.disks[index];
    let name = disk.label(index);
    let mut copies = disk.mirrors.clone();
    copies.sort_by_key(|copy| copy.state);
    let mut copies = copies.into_iter();
    let Some(taken) = copies.next() else {
        return Err(Refusal::wrong_state(format!(
            "disk {name} of {} has no replica: add a mirror first",
            instance.name
        )));
    };
    if taken.state != CopyState::Consistent && !op.ignore_consistency {
        return Err(Refusal::wrong_state(format!(
            "the replica of {name} on {} is {} and is missing writes (--ignore-consistency uses it anyway)",
            taken.node,
            taken.state.as_str()
        )));
    }
    // Two equal files are equal the other way round too; of two that differ, the old primary's is the one left behind.
    let state = match taken.state {
        CopyState::Consistent => CopyState::Consistent,
        CopyState::Stale | CopyState::Inconsistent => CopyState::Stale,
    };
    let old = Mirror {
        id: taken.id,
        node: instance.primary.clone(),
        volume: disk.volume.clone(),
        state,
        guard: None,
    };
    Ok((Disk { volume: taken.volume, mirrors: vec![old], ..disk.clone() }, copies.collect()))
}

/// The copies that the guest goes on from, and that hold everything as far as the configuration says.
fn relied_on(op: &InstanceFailover, before: &Instance, after: &Instance) -> Vec<Replica> {
    if op.ignore_consistency {
        return Vec::new();
    }
    mirroring::copies(before, |copy| after.disks.iter().any(|disk| disk.volume == copy.volume))
}

impl Operation for InstanceFailover {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_FAILOVER",
        title: "failover of",
        action: "fail over",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance failover",
        hooks1: Some(HookRow::both("instance-failover", "OP_INSTANCE_FAILOVER", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::new(
            "instance-failover",
            "OP_INSTANCE_FAILOVER",
            "the master and the new primary node",
            hooks::MOVED,
        )),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        std::iter::once(KnownName::Instance(&mut self.instance))
            .chain(self.node.as_mut().map(KnownName::Node))
            .collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        self.placement.open_target(cluster, &self.instance, self.node.as_ref())
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, _secondary: Option<NodeName>) {
        self.node = primary;
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties {
            rescue: self.recover_generation.map(|_| Rescue::Recovery),
            waives_policy: true,
            ..Properties::default()
        }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        plan_parts::lock_next_primary(locks, self.node.as_ref())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        let before = with_permits(given.cluster, lookup::instance(given.cluster, &self.instance)?);
        let recovery = self.recover_generation.map(|_| recovery::check(self, given, &before)).transpose()?;
        let new_primary = plan_parts::next_primary(given.cluster, &before, self.node.as_ref())?;
        let warning = plan_parts::may_take_over(given.cluster, &before, &new_primary)?;
        let old_primary =
            fencing::check_old_primary(given.cluster, &before, self.fenced || recovery.is_some())?;
        let storage_fence = fencing::storage_fence(given.cluster, &before, &new_primary)?;
        let generation = before.generation + 1;
        let mut after = Instance { primary: new_primary, generation, ..before.clone() };
        let mut spare = Vec::new();
        if before.template.has_copies() {
            for (index, disk) in after.disks.iter_mut().enumerate().filter(|(_, disk)| disk.is_local()) {
                let (turned, left) = check_disk(self, &before, index)?;
                *disk = turned;
                spare.extend(left);
            }
        }
        // A recovery has conditions of its own.
        if !matches!(old_primary, OldPrimary::Stops) && recovery.is_none() {
            offline_primary::check(given, &before, &relied_on(self, &before, &after))?;
        }
        if after.up {
            guest::check(given.cluster, &after)?;
        }
        Ok(Checked { before, after, spare, old_primary, storage_fence, recovery, warning })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, &checked.before)
                .at(plan_parts::instance_nodes_and(given, &checked.before, &checked.after.primary))
                .with(
                    Env::new()
                        .set("OLD_PRIMARY", checked.before.primary.as_str())
                        .set("NEW_PRIMARY", checked.after.primary.as_str())
                        .flag("IGNORE_CONSISTENCY", self.ignore_consistency),
                ),
            HooksVersion::V2 => {
                let own = Env::new()
                    .boolean("IGNORE_CONSISTENCY", self.ignore_consistency)
                    .set(
                        "SHUTDOWN_TIMEOUT",
                        hooks::seconds(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s)),
                    )
                    .boolean("FAILOVER_CLEANUP", false);
                let mut hooks = hooks::turned(given, &checked.before, &checked.after.primary).with(own);
                // The old primary is not asked: often it is the reason of the failover.
                hooks.nodes.pre = vec![given.cluster.master.clone(), checked.after.primary.clone()];
                hooks
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, after, spare, old_primary, storage_fence, recovery, warning } = checked;
        let mut plan = Plan::new();
        plan.trash.given_up = trash::diverged(given.cluster, before, after, self.ignore_consistency);
        if matches!(old_primary, OldPrimary::Stops) && recovery.is_none() {
            plan = volumes::plan_share(plan, before, after);
        }
        plan = volumes::plan_sees(plan, before, after);
        plan.warnings.extend(warning.clone());
        for copy in spare {
            plan = plan.cleanup(volumes::remove(&copy.node, &copy.volume));
        }
        let on = relied_on(self, before, after);
        if recovery.is_some() {
            let plan =
                recovery::plan(Plan { condition: recovery.clone(), ..plan }, given, before, after, &on);
            return storage_fence.iter().cloned().fold(plan, Plan::harmless);
        }
        match old_primary {
            // A primary that does not answer fails the failover, lest the guest runs twice.
            OldPrimary::Stops => {
                let rely = |plan| mirroring::plan_rely(plan, given.cluster, before, &on, ADVICE);
                if before.up {
                    // Nothing is stopped in vain.
                    plan = rely(plan);
                }
                plan = plan_parts::plan_stop(
                    plan,
                    given.cluster,
                    before,
                    plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s),
                );
                // A mirror may break off while the guest shuts down; then the guest goes on where it was.
                plan = rely(plan);
            }
            // It can't be asked: the new one is, before anything is done, and once nothing is written any more.
            OldPrimary::Fence { address, command } => {
                plan = offline_primary::plan_precheck(plan, given, before, &on);
                plan = fencing::plan_fence(plan, before, *address, command);
                plan = offline_primary::plan_rely(plan, given, before, &on);
            }
            OldPrimary::Gone => plan = offline_primary::plan_rely(plan, given, before, &on),
        }
        plan = storage_fence.iter().cloned().fold(plan, Plan::harmless);
        // Nobody can say any more what an offline primary's file holds.
        let mut turned = mirroring::stopped(given.cluster, before, after);
        if after.up {
            plan = plan_parts::plan_elsewhere(plan, given, after);
            let how = StartOptions { force: false, undone: true, once: None };
            plan = mirroring::plan_start(plan, given.cluster, Some(before), after, how);
            turned = mirroring::started(given.cluster, Some(before), after);
        }
        plan.edit(Edit::InstancePut { instance: Box::new(turned) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let failover = |cluster: Cluster, name: &str, ignore_consistency: bool| {
            let instance = examples::instance_name(name);
            let op = InstanceFailover { ignore_consistency, ..InstanceFailover::new(instance) };
            (cluster, examples::context(), op)
        };
        let (cluster, context, mut anywhere) = failover(examples::cluster(), "null1", false);
        anywhere.node = Some(examples::node_name("node3"));
        let lost = examples::lost("mail1");
        let recovery = InstanceFailover::recovery(&lost.instances[&examples::instance_name("mail1")]);
        vec![
            failover(examples::cluster(), "mail1", true),
            failover(examples::cluster(), "db1", false),
            failover(examples::offline("node2"), "mail1", true),
            failover(examples::second_copy("mail1"), "mail1", true),
            failover(examples::in_sync("mail1"), "mail1", false),
            failover(examples::fenced("mail1"), "mail1", false),
            (cluster, context.clone(), anywhere.clone()),
            (
                examples::shared(true),
                context,
                InstanceFailover { instance: examples::instance_name("web1"), ..anywhere },
            ),
            (lost, examples::context(), recovery),
            (
                examples::ceph_on_offline_node(),
                examples::context(),
                InstanceFailover {
                    node: Some(examples::node_name("node3")),
                    ..InstanceFailover::new(examples::instance_name("web1"))
                },
            ),
            failover(examples::guarded("mail1"), "mail1", false),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &Cluster, name: &str, text: &str) {
        let op = InstanceFailover::new(examples::instance_name(name));
        examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        let mut cluster = examples::cluster();
        check(&cluster, "mail2", "there is no instance mail2");
        check(&cluster, "web1", "the disks of web1 are not mirrored (template file) and exist only on node1");
        check(&cluster, "mail1", "the replica of sda on node3 is stale");
        check(&examples::offline("node3"), "db1", "node node3 is marked offline");
        let mut unfenced = examples::fenced("mail1");
        unfenced.fence_command = None;
        check(
            &unfenced,
            "mail1",
            "node node2 is marked offline, and its guests may still be running: set a fence",
        );
        let db1 = cluster.instances.get_mut(&examples::instance_name("db1")).unwrap();
        db1.disks[0].mirrors.clear();
        check(&cluster, "db1", "db1 has no secondary node");
    }

    #[test]
    fn what_any_node_can_run_goes_to_the_one_that_is_named() {
        let (cluster, context, op) = InstanceFailover::examples().remove(6);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let steps: Vec<String> = plan.steps.iter().map(|step| step.call.text()).collect();
        assert_eq!(steps, ["stop null1", "start null1"]);
        let [Edit::InstancePut { instance: after }] = &plan.edits[..] else { panic!("one edit") };
        let before = &cluster.instances[&op.instance];
        assert_eq!((after.primary.as_str(), after.generation), ("node3", before.generation + 1));
        let check = |cluster: &Cluster, name: &str, node: Option<&str>, text: &str| {
            let (instance, node) = (examples::instance_name(name), node.map(examples::node_name));
            let op = InstanceFailover { instance, node, ..op.clone() };
            examples::refused(&op, cluster, &context, &cluster.master, text);
        };
        check(
            &cluster,
            "null1",
            None,
            "null1 has no secondary node and can run on any node: specify one with -n NODE",
        );
        check(&cluster, "null1", Some("node1"), "null1 is already on node node1");
        check(&cluster, "null1", Some("node9"), "there is no node node9");
        check(&examples::drained("node3"), "null1", Some("node3"), "node node3 is drained");
        check(&cluster, "db1", Some("node2"), "the replicas of db1 are on node3, not on node2");
        // Two guests on one disk would destroy it.
        let mut away = examples::shared(true);
        away.nodes.get_mut(&examples::node_name("node1")).unwrap().offline = true;
        check(
            &away,
            "web1",
            Some("node3"),
            "node node1 is marked offline, and its guests may still be running",
        );
    }

    #[test]
    fn an_offline_primary_is_fenced_by_the_sites_command_or_by_the_operator() {
        let steps = |cluster: &Cluster, fenced: bool| -> Vec<String> {
            let instance = examples::instance_name("mail1");
            let op = InstanceFailover { fenced, ..InstanceFailover::new(instance) };
            let prepared = examples::prepared(&op, cluster, &examples::context(), &cluster.master);
            prepared.plan.steps.iter().map(|step| step.call.text()).collect()
        };
        let cluster = examples::fenced("mail1");
        let ask = "check that replicas are still served to node2";
        assert_eq!(steps(&cluster, false), [ask, "fence node2", ask, "start mail1", "resume mail1"]);
        assert_eq!(steps(&cluster, true), [ask, "start mail1", "resume mail1"]);
        let mut down = cluster;
        down.instances.get_mut(&examples::instance_name("mail1")).unwrap().up = false;
        assert_eq!(
            steps(&down, true),
            Vec::<String>::new(),
            "its copies are what they were when it was stopped"
        );
    }

    #[test]
    fn the_primary_is_asked_what_its_mirrors_do_before_and_after_its_guest_is_stopped() {
        let steps = |cluster: &Cluster, ignore_consistency: bool| -> Vec<String> {
            let instance = examples::instance_name("mail1");
            let op = InstanceFailover { ignore_consistency, ..InstanceFailover::new(instance) };
            let prepared = examples::prepared(&op, cluster, &examples::context(), &cluster.master);
            prepared.plan.steps.iter().take(3).map(|step| step.call.text()).collect()
        };
        let ask = "check mirror status";
        let mut cluster = examples::in_sync("mail1");
        assert_eq!(steps(&cluster, false), [ask, "stop mail1", ask]);
        assert_eq!(steps(&cluster, true)[0], "stop mail1");
        cluster.instances.get_mut(&examples::instance_name("mail1")).unwrap().up = false;
        assert_eq!(steps(&cluster, false), ["stop mail1", ask]);
    }

    #[test]
    fn the_nodes_and_their_files_change_places() {
        for (cluster, context, op) in InstanceFailover::examples() {
            let before = cluster.instances[&op.instance].clone();
            if !before.template.has_copies() {
                continue;
            }
            let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
            let [Edit::InstancePut { instance: after }] = &prepared.plan.edits[..] else {
                panic!("one edit")
            };
            let left_behind = cluster.nodes[&before.primary].offline;
            assert_eq!(after.generation, before.generation + 1);
            assert_eq!(after.primary, before.secondaries()[0]);
            assert_eq!(after.secondaries(), std::slice::from_ref(&before.primary));
            for (new, old) in after.disks.iter().zip(&before.disks) {
                assert_eq!(new.volume, old.mirrors[0].volume);
                if prepared.plan.trash.has_volume(&old.volume) {
                    assert!(
                        !new.has_volume(old.volume.name) && new.mirrors[0].state == CopyState::Inconsistent
                    );
                    continue;
                }
                assert_eq!(new.mirrors[0].volume, old.volume);
                assert_eq!(new.mirrors[0].id, old.mirrors[0].id);
                let expected = if left_behind { CopyState::Stale } else { old.mirrors[0].state };
                assert_eq!(new.mirrors[0].state, expected);
            }
        }
    }
}
