//! The host requirements of a plan.

use std::collections::BTreeSet;

use crate::{
    calls::{Call, GanetiCall, MigrationCall, MirrorCall, NodeCall},
    facts::NodeFacts,
    hypervisor::HypervisorNeeds,
    model::{Cluster, Instance},
    names::NodeName,
    ops::{JobEffects, Plan, StepKind},
    params::{Accel, NicMode},
};

/// A capability of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostNeed {
    /// Running a guest, which may insist on KVM.
    Guest { kvm: bool },
    /// Serving replicas to the primary of a running guest.
    Replicas,
}

impl HostNeed {
    /// Returns what a host lacks for it.
    pub fn lacking(self, cluster: &Cluster, facts: &NodeFacts) -> Option<String> {
        let runs_guest = self != HostNeed::Replicas;
        let is_needed = |program: &&String| program.starts_with("qemu-system") == runs_guest;
        let missing_programs = Vec::from_iter(facts.missing_programs.iter().filter(is_needed).cloned());
        if missing_programs.is_empty() && !runs_guest {
            return None;
        }
        let accel = if matches!(self, HostNeed::Guest { kvm: true }) { Accel::Kvm } else { Accel::Auto };
        NodeFacts { missing_programs, ..facts.clone() }
            .lacks(&HypervisorNeeds { kind: cluster.hypervisor, accel })
    }
}

fn firewall_needs(cluster: &Cluster, instance: &Instance) -> Vec<(NodeName, NicMode)> {
    let modes = cluster.firewall_needs(instance);
    let nodes = instance.secondaries().into_iter().chain([instance.primary.clone()]);
    nodes.flat_map(|node| modes.iter().map(move |mode| (node.clone(), mode))).collect()
}

impl Plan {
    /// Lists what it needs of hosts. A guest may start without the replicas that it has, but gets no new ones
    /// on a node that cannot serve them.
    pub fn host_needs(&self, cluster: &Cluster) -> BTreeSet<(&NodeName, HostNeed)> {
        let is_new = |node: &NodeName| {
            let before = self.claim().map(|after| cluster.instances.get(&after.name));
            before.is_some_and(|before| before.is_none_or(|it| it.volumes().all(|(on, _)| on != node)))
        };
        let steps = self.steps.iter().map(|it| (&it.call, matches!(it.kind, StepKind::Optional { .. })));
        let mut needs = BTreeSet::new();
        for (call, is_optional) in steps.chain(self.cleanups.iter().map(|(call, _)| (call, true))) {
            let Call::Node(node, call) = call else { continue };
            if let NodeCall::GuestStart { guest, .. }
            | NodeCall::Migration(MigrationCall::Receive { guest, .. })
            | NodeCall::Ganeti(GanetiCall::Receive { guest }) = call
            {
                needs.insert((node, HostNeed::Guest { kvm: guest.hv.accelerator() == Accel::Kvm }));
            } else if matches!(call, NodeCall::Mirror(MirrorCall::Serve { .. }))
                && (!is_optional || is_new(node))
            {
                needs.insert((node, HostNeed::Replicas));
            }
        }
        needs
    }

    /// Lists the nodes that must begin to enforce an instance's security groups, or would after a failover, with the NIC mode.
    pub fn firewall_arrivals(&self, cluster: &Cluster) -> Vec<(NodeName, NicMode)> {
        if cluster.security_groups.is_empty() {
            return Vec::new();
        }
        let effects = JobEffects::of(cluster, self);
        let Some(new) = &effects.after else { return Vec::new() };
        let mut arrivals = Vec::new();
        for change in effects.edited().chain(effects.inheriting()) {
            let others = change.others.iter().filter_map(|(name, _)| new.instances.get(name));
            for (before, after) in change
                .after
                .iter()
                .map(|it| (change.before.as_ref(), it))
                .chain(others.map(|it| (Some(it), it)))
            {
                let had = before.map(|it| firewall_needs(cluster, it)).unwrap_or_default();
                // A secondary that becomes the primary is checked again.
                let takes_over =
                    |node: &NodeName| *node == after.primary && before.is_some_and(|it| it.primary != *node);
                for need in firewall_needs(new, after) {
                    if (takes_over(&need.0) || !had.contains(&need)) && !arrivals.contains(&need) {
                        arrivals.push(need);
                    }
                }
            }
        }
        arrivals
    }

    /// Lists the nodes that become the primary of an instance in the built-in shared directory.
    pub fn shared_dir_arrivals<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a NodeName> {
        let moved = self
            .claims()
            .filter(|it| cluster.instances.get(&it.name).is_none_or(|before| before.primary != it.primary));
        moved.filter(|it| it.shared_volumes().any(|volume| volume.pool.is_built_in())).map(|it| &it.primary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hypervisor::HypervisorKind,
        ops::{CheckInput, InstanceStart, Op, SubmitContext, all_examples, examples},
        params::{Overrides, ParamChange},
    };

    fn needs(cluster: &Cluster, context: &SubmitContext, op: &Op) -> Vec<HostNeed> {
        let plan = op.plan(CheckInput { cluster, context, local: &cluster.master, undone: &[], hosts: None });
        plan.unwrap_or_default().host_needs(cluster).into_iter().map(|(_, need)| need).collect()
    }

    #[test]
    fn plans_that_start_guests_or_add_replicas_need_a_capable_node() {
        let mut found = BTreeSet::new();
        for (mut cluster, context, op) in all_examples() {
            cluster.hypervisor = HypervisorKind::Qemu;
            found.extend(needs(&cluster, &context, &op).into_iter().map(|need| (op.row().op_id, need)));
        }
        let has = |verb: &str, need| found.contains(&(format!("OP_INSTANCE_{verb}").as_str(), need));
        for verb in ["ADD", "START", "MOVE", "REBOOT", "FAILOVER", "MIGRATE"] {
            assert!(has(verb, HostNeed::Guest { kvm: false }), "{verb}: {found:?}");
        }
        for verb in ["ADD", "ADD_MDDRBD", "REPLACE_DISKS"] {
            assert!(has(verb, HostNeed::Replicas), "{verb}: {found:?}");
        }
        assert!(!has("START", HostNeed::Replicas) && !has("FAILOVER", HostNeed::Replicas));
    }

    #[test]
    fn a_program_is_missed_only_where_it_is_used() {
        let cluster = Cluster { hypervisor: HypervisorKind::Qemu, ..examples::cluster() };
        let missed = |program: &str| {
            let facts = NodeFacts { missing_programs: vec![program.to_owned()], ..NodeFacts::default() };
            [HostNeed::Guest { kvm: false }, HostNeed::Replicas]
                .map(|need| need.lacking(&cluster, &facts).is_some())
        };
        assert_eq!(missed("qemu-storage-daemon"), [false, true]);
        assert_eq!(missed("qemu-system-x86_64"), [true, false]);
    }

    #[test]
    fn kvm_is_needed_by_the_parameters_of_the_start() {
        let mut cluster = examples::cluster();
        cluster.defaults.hv = Overrides::from_pairs([("accel", "kvm")]).unwrap();
        cluster.instances.update(|instance| instance.up = false);
        let needs_kvm = |list| {
            let start = InstanceStart::new(examples::instance_name("web1"));
            let start = InstanceStart { hv: ParamChange::parse(list).unwrap(), ..start };
            needs(&cluster, &examples::context(), &start.into()).contains(&HostNeed::Guest { kvm: true })
        };
        assert_eq!(["", "accel=tcg", "kvm_flag=disabled"].map(needs_kvm), [true, false, false]);
    }
}
