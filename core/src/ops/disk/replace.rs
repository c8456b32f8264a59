//! OP_INSTANCE_REPLACE_DISKS: rebuilds the replicas of all mirrored disks, on the same node or another one, or rebuilds
//! the disks on the primary. The old files are removed once the new ones are complete.

use serde::{Deserialize, Serialize};

use crate::{
    calls::Call,
    devices::Device,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, MirrorsSync, ObjectKind, OpenRoles, Operation,
        PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row,
        common::{
            allocation, hooks, lookup,
            mirroring::{self, Replica},
            plan_parts, volumes,
        },
        examples,
    },
    storage::VolumeRef,
};

/// What can be done where the copies miss writes.
const ADVICE: &str = "the primary's own disks are more up to date";

/// The operation that replaces an instance's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisksReplace {
    pub instance: InstanceName,
    /// Default: the current secondary.
    pub new_secondary: Option<NodeName>,
    /// The primary's files are made anew, from the copies, instead of the copies.
    pub on_primary: bool,
    /// Repairs only the replicas that are not in sync: stale ones of a running guest by a resync, and
    /// others with new files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

impl DisksReplace {
    /// Returns the replacement of all replicas, on their present node.
    pub fn new(instance: InstanceName) -> Self {
        let placement = PlacementOptions::default();
        DisksReplace { instance, new_secondary: None, on_primary: false, auto: false, placement }
    }

    /// Returns the repair of the replicas that are not in sync.
    pub fn auto(instance: InstanceName) -> Self {
        DisksReplace { auto: true, ..DisksReplace::new(instance) }
    }
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    old_secondary: NodeName,
    new_secondary: NodeName,
    files: Files,
}

/// Which files come and go.
#[derive(Debug)]
struct Files {
    after: Instance,
    /// New files with their nodes and sizes in MiB.
    made: Vec<(NodeName, VolumeRef, u64)>,
    /// The new copies of the instance as it is afterwards.
    new_copies: Vec<Replica>,
    /// Calls that fill new files of the primary.
    from_copies: Vec<Call>,
    /// Old files with their nodes.
    replaced: Vec<(NodeName, VolumeRef)>,
}

/// The copies that the operation selects are made anew on this node.
fn new_copies(op: &DisksReplace, given: CheckInput<'_>, before: &Instance, node: &NodeName) -> Files {
    let mut after = before.clone();
    let (mut made, mut replaced) = (Vec::new(), Vec::new());
    let mut disks = std::mem::take(&mut after.disks);
    for (index, disk) in disks.iter_mut().enumerate() {
        for old in disk.mirrors.iter_mut().filter(|old| !op.auto || old.state != CopyState::Consistent) {
            let uuid = plan_parts::fresh_uuid(given, plan_parts::FILES + made.len());
            let new = plan_parts::new_mirror(
                &mut after,
                node,
                disk.volume.sibling(given.cluster.uuid, uuid, index),
                CopyState::Consistent,
            );
            made.push((node.clone(), new.volume.clone(), disk.size_mib));
            let old = std::mem::replace(old, new);
            replaced.push((old.node, old.volume));
        }
    }
    after.disks = disks;
    let new_copies =
        mirroring::copies(&after, |mirror| made.iter().any(|(_, volume, _)| *volume == mirror.volume));
    Files { after, made, new_copies, from_copies: Vec::new(), replaced }
}

/// Every file of the primary is made anew from its copy, which holds everything; the guest is down.
fn check_primary(op: &DisksReplace, given: CheckInput<'_>, before: &Instance) -> Result<Files, Refusal> {
    if op.new_secondary.is_some() {
        return Err(Refusal::invalid(
            "specify a new secondary node or the primary's disks, not both".to_owned(),
        ));
    }
    plan_parts::refuse_up(before)?;
    let mut after = before.clone();
    let (mut made, mut replaced, mut from_copies) = (Vec::new(), Vec::new(), Vec::new());
    for (index, disk) in after.disks.iter_mut().enumerate().filter(|(_, disk)| disk.is_local()) {
        let from = disk.mirrors.iter().find(|mirror| mirror.state == CopyState::Consistent);
        let from = from.ok_or_else(|| {
            Refusal::wrong_state(format!("disk {} of {} has no consistent replica; to continue from one that may lack writes, use gnt-instance \
                 failover --ignore-consistency", disk.label(index), op.instance))
        })?;
        lookup::node_with_disks(given.cluster, &from.node)?;
        let uuid = plan_parts::fresh_uuid(given, plan_parts::FILES + made.len());
        let new = disk.volume.sibling(given.cluster.uuid, uuid, index);
        let (copy, file) = (volumes::image(&from.volume), volumes::image(&new));
        from_copies.push(plan_parts::copy((&from.node, copy), (&before.primary, file)));
        made.push((before.primary.clone(), new.clone(), disk.size_mib));
        replaced.push((before.primary.clone(), std::mem::replace(&mut disk.volume, new)));
    }
    Ok(Files { after, made, new_copies: Vec::new(), from_copies, replaced })
}

/// The node that gets the new copies.
fn check_secondary(
    op: &DisksReplace,
    cluster: &Cluster,
    instance: &Instance,
    current: &NodeName,
) -> Result<NodeName, Refusal> {
    let new = op.new_secondary.as_ref().unwrap_or(current);
    if new == current {
        // It holds the copies already: a drained node may go on doing so.
        lookup::node_with_disks(cluster, new)?;
    } else {
        lookup::node_for_instances(cluster, new)?;
        allocation::node_for(cluster, instance, new)?;
    }
    if *new == instance.primary {
        return Err(Refusal::invalid(format!(
            "node {new} is the primary of {}: its replicas must be on another node",
            instance.name
        )));
    }
    Ok(new.clone())
}

impl Operation for DisksReplace {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REPLACE_DISKS",
        title: "replacement of disks of",
        action: "replace the disks of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance replace-disks",
        hooks1: Some(HookRow::both(
            "mirror-replace",
            "OP_INSTANCE_REPLACE_DISKS",
            hooks::INSTANCE_NODES_AND_NEW,
        )),
        hooks2: Some(HookRow::both(
            "mirrors-replace",
            "OP_INSTANCE_REPLACE_DISKS",
            "the master, the instance's primary node and the new secondary",
        )),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        std::iter::once(KnownName::Instance(&mut self.instance))
            .chain(self.new_secondary.as_mut().map(KnownName::Node))
            .collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        let is_asked = self.placement.is_proposal
            || (self.placement.allocator.is_some() && self.new_secondary.is_none());
        OpenRoles::of(false, is_asked && cluster.instances.get(&self.instance)?.template.has_copies())
    }

    fn set_nodes(&mut self, _primary: Option<NodeName>, secondary: Option<NodeName>) {
        self.new_secondary = secondary;
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        match &self.new_secondary {
            Some(node) => locks.shared(LockName::Node(node)).shared(LockName::InstanceNetworks),
            // A node with copies can't be removed, so the current one needs no lock.
            None => locks,
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        if self.auto && (self.on_primary || self.new_secondary.is_some()) {
            return Err(Refusal::invalid(
                "auto cannot be combined with a new secondary or on_primary".to_owned(),
            ));
        }
        let before = plan_parts::instance_reachable(given.cluster, &self.instance)?.clone();
        if !before.template.has_copies() {
            return Err(Refusal::wrong_state(format!(
                "the disks of {} are not mirrored (template {}), so it has no replicas",
                self.instance,
                before.template.as_str()
            )));
        }
        let old_secondary = plan_parts::secondary(&before).ok_or_else(|| {
            Refusal::wrong_state(format!("{} has no secondary node: add a mirror first", self.instance))
        })?;
        let new_secondary = check_secondary(self, given.cluster, &before, &old_secondary)?;
        let files = if self.on_primary {
            check_primary(self, given, &before)?
        } else {
            new_copies(self, given, &before, &new_secondary)
        };
        Ok(Checked { before, old_secondary, new_secondary, files })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, &checked.before)
                .at(plan_parts::instance_nodes_and(given, &checked.before, &checked.new_secondary))
                .with(
                    Env::new()
                        .set("OLD_SECONDARY", checked.old_secondary.as_str())
                        .set("NEW_SECONDARY", checked.new_secondary.as_str()),
                ),
            HooksVersion::V2 => {
                let Checked { before, old_secondary, new_secondary, .. } = checked;
                let mode = match (self.on_primary, old_secondary == new_secondary) {
                    (true, _) => "replace_on_primary",
                    (false, true) => "replace_on_secondary",
                    (false, false) => "replace_new_secondary",
                };
                let nodes = vec![given.cluster.master.clone(), before.primary.clone(), new_secondary.clone()];
                let own = Env::new()
                    .set("MODE", mode)
                    .set("OLD_SECONDARY", old_secondary.as_str())
                    .set("NEW_SECONDARY", new_secondary.as_str());
                Hooks::instance(given, before).at(HookNodes::both(nodes)).with(own)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { before, files, .. } = checked;
        let mut plan = Plan::new();
        if self.auto && files.made.is_empty() {
            plan.warnings.push(format!("No disks need replacement for instance '{}'", self.instance));
            return plan;
        }
        // An inconsistent replica may have no volume to resync into.
        let is_stale = before.replicas().all(|it| it.state != CopyState::Inconsistent);
        if self.auto && is_stale && mirroring::follows_now(given.cluster, before) {
            return MirrorsSync { instance: self.instance.clone() }.plan(given, before);
        }
        for (node, volume, size_mib) in &files.made {
            plan = volumes::plan_create(plan, node, volume, *size_mib);
        }
        plan = match &files.from_copies[..] {
            [] => mirroring::plan_fill(plan, given.cluster, &files.after, &files.new_copies),
            copies => {
                let on = mirroring::copies(before, |copy| copy.state == CopyState::Consistent);
                let plan = mirroring::plan_rely(plan, given.cluster, before, &on, ADVICE);
                copies.iter().fold(plan, |plan, copy| plan.harmless(copy.clone()))
            }
        };
        plan = plan.edit(Edit::InstancePut { instance: Box::new(files.after.clone()) });
        // All at once: the mirrors of the old copies end before their files go.
        let old: Vec<Replica> = mirroring::copies(before, |mirror| {
            files.replaced.iter().any(|(_, volume)| *volume == mirror.volume)
        });
        plan = mirroring::plan_end(plan, given.cluster, before, &old);
        for (node, volume) in &files.replaced {
            plan = plan.cleanup(volumes::remove(node, volume));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let replace = |cluster: Cluster, name: &str, node: Option<&str>| {
            let (instance, new_secondary) = (examples::instance_name(name), node.map(examples::node_name));
            (cluster, examples::context(), DisksReplace { new_secondary, ..DisksReplace::new(instance) })
        };
        vec![
            replace(examples::cluster(), "mail1", Some("node1")),
            replace(examples::cluster(), "db1", None),
            replace(examples::offline("node3"), "mail1", Some("node1")),
            replace(examples::second_copy("mail1"), "mail1", None),
            replace(examples::in_sync("mail1"), "mail1", Some("node1")),
            (
                examples::cluster(),
                examples::context(),
                DisksReplace { on_primary: true, ..DisksReplace::new(examples::instance_name("db1")) },
            ),
            (examples::cluster(), examples::context(), DisksReplace::auto(examples::instance_name("mail1"))),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &Cluster, name: &str, node: Option<&str>, text: &str) {
        let (instance, new_secondary) = (examples::instance_name(name), node.map(examples::node_name));
        let op = DisksReplace { new_secondary, ..DisksReplace::new(instance) };
        examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        let cluster = examples::cluster();
        check(&cluster, "mail2", None, "there is no instance mail2");
        check(&cluster, "web1", None, "the disks of web1 are not mirrored (template file)");
        check(
            &examples::shared(true),
            "web1",
            None,
            "the disks of web1 are not mirrored (template sharedfile), so it has no replicas",
        );
        check(&cluster, "mail1", Some("node2"), "node node2 is the primary of mail1");
        check(&cluster, "mail1", Some("node9"), "there is no node node9");
        check(&examples::offline("node3"), "mail1", None, "node node3 is marked offline");
        check(&examples::drained("node1"), "mail1", Some("node1"), "node node1 is drained");
        check(&examples::offline("node2"), "mail1", None, "the primary node of mail1 is unavailable");
    }

    #[test]
    fn auto_resyncs_a_running_guest_and_rebuilds_only_the_faulty_replicas_of_a_stopped_one() {
        let (mut cluster, context, sync) = MirrorsSync::examples().remove(0);
        let op = DisksReplace::auto(sync.instance.clone());
        let plan = |cluster: &Cluster| examples::prepared(&op, cluster, &context, &cluster.master).plan;
        assert_eq!(plan(&cluster), examples::prepared(&sync, &cluster, &context, &cluster.master).plan);

        cluster.instances.get_mut(&op.instance).unwrap().disks[1].mirrors[0].state = CopyState::Inconsistent;
        assert!(
            plan(&cluster).claim().unwrap().replicas().all(|it| it.id > 2),
            "a missing volume is replaced"
        );

        let mail = cluster.instances.get_mut(&op.instance).unwrap();
        (mail.up, mail.disks[0].mirrors[0].state) = (false, CopyState::Consistent);
        let rebuilt = plan(&cluster);
        let replicas = Vec::from_iter(rebuilt.claim().unwrap().replicas().map(|it| (it.id, it.state)));
        assert_eq!(replicas, [(1, CopyState::Consistent), (3, CopyState::Consistent)]);

        assert_eq!(Plan { warnings: Vec::new(), ..plan(&examples::in_sync("mail1")) }, Plan::new());
        let both = DisksReplace { on_primary: true, ..op };
        examples::refused(&both, &cluster, &context, &cluster.master, "auto cannot be combined");
    }

    #[test]
    fn each_copy_gets_a_new_file_and_a_new_id() {
        let (cluster, context, op) = DisksReplace::examples().remove(3);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        // A file is made and filled for each.
        assert_eq!((plan.steps.len(), plan.cleanups.len()), (8, 4));
        let [Edit::InstancePut { instance }] = &plan.edits[..] else { panic!("one edit") };
        let ids: Vec<u32> =
            instance.disks.iter().flat_map(|disk| &disk.mirrors).map(|copy| copy.id).collect();
        assert_eq!((ids, instance.next_mirror_id), (vec![5, 6, 7, 8], 9));
    }
}
