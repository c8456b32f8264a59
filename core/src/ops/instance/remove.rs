//! OP_INSTANCE_REMOVE: removes an instance from the configuration, then deletes its disks.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{InstanceName, NodeName},
    offsite::OffsiteChange,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole,
        Row,
        common::{hooks, lookup, plan_parts, standbys, volumes},
        examples, snapshot,
    },
};

/// The operation that removes an instance and its disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRemove {
    pub instance: InstanceName,
    /// Limit of a clean shutdown in seconds; 0 forces at once; default 120.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout_s: Option<u32>,
}

/// Nodes that are away, on which the instance's guest may still run: its primary, and where it has changed its primary
/// before, any other.
pub(in crate::ops) fn left_running<'a>(
    cluster: &'a Cluster,
    instance: &Instance,
) -> impl Iterator<Item = &'a NodeName> {
    let (primary, has_moved) = (instance.primary.clone(), instance.generation > 0);
    let away = cluster.nodes.values().filter(|node| node.offline && !node.hooks_only);
    away.map(|node| &node.name).filter(move |name| has_moved || **name == primary)
}

impl Operation for InstanceRemove {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REMOVE",
        title: "removal of",
        action: "remove",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "shutdown_timeout_s"]),
        command: "gnt-instance remove",
        hooks1: Some(HookRow::both("instance-remove", "OP_INSTANCE_REMOVE", hooks::MASTER)),
        hooks2: Some(HookRow::new(
            "instance-remove",
            "OP_INSTANCE_REMOVE",
            hooks::MASTER,
            hooks::INSTANCE_NODES,
        )),
    };
    type Checked = Instance;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        lookup::instance(given.cluster, &self.instance).cloned()
    }

    fn hooks(&self, given: CheckInput<'_>, instance: &Instance) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, instance)
                .at(HookNodes::both(vec![given.cluster.master.clone()]))
                .with(Env::new()),
            HooksVersion::V2 => {
                let post = hooks::master_primary_secondaries(given.cluster, instance);
                let nodes = HookNodes { pre: vec![given.cluster.master.clone()], post };
                let timeout = hooks::seconds(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s));
                Hooks::instance(given, instance).at(nodes).with(Env::new().set("SHUTDOWN_TIMEOUT", timeout))
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        let offline = given.cluster.nodes.get(&instance.primary).is_some_and(|node| node.offline);
        let mut plan = Plan::new();
        if !offline {
            plan = plan_parts::plan_stop(
                plan,
                given.cluster,
                instance,
                plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s),
            );
        }
        plan = volumes::plan_deactivate(plan, given.cluster, instance)
            .edit(Edit::InstanceRemove { instance: instance.name.clone() });
        if given.cluster.offsite.histories.contains_key(&instance.uuid) {
            plan = plan.edit(Edit::Offsite { change: OffsiteChange::HistoryRemove(instance.uuid) });
        }
        if let Some(standby) = &instance.standby {
            plan = plan.edit(standbys::end_source(standby)).cleanup(standbys::forget(instance));
        }
        // Nobody tells a node of the generation of an instance that is gone: guests that may still run are stopped by name.
        for node in left_running(given.cluster, instance) {
            let left = Instance { primary: node.clone(), ..instance.clone() };
            plan = plan.cleanup(plan_parts::guest_stop(&left, 0));
        }
        let names = snapshot::common::names(&instance.snapshots);
        plan.warnings.extend(names.map(|names| format!("its snapshots are removed with it: {names}")));
        for saved in &instance.snapshots {
            plan = snapshot::common::plan_removal(plan, given.cluster, instance, saved);
        }
        // Files on a node that is away are removed when it is back.
        instance.volumes().fold(plan, |plan, (node, volume)| plan.cleanup(volumes::remove(node, volume)))
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let remove = |cluster: Cluster, name: &str| {
            (
                cluster,
                examples::context(),
                InstanceRemove { instance: examples::instance_name(name), shutdown_timeout_s: None },
            )
        };
        vec![
            remove(examples::cluster(), "mail1"),
            remove(examples::cluster(), "db1"),
            remove(examples::cluster(), "null1"),
            remove(examples::offline("node2"), "mail1"),
            remove(examples::shared(true), "web1"),
            remove(examples::with_snapshot(examples::cluster(), "web1"), "web1"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let cluster = examples::cluster();
        let op = InstanceRemove { instance: examples::instance_name("wep1"), shutdown_timeout_s: None };
        let text = "there is no instance wep1; did you mean web1?";
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn every_file_is_cleaned_up_and_none_is_removed_before() {
        let (cluster, context, op) = InstanceRemove::examples().remove(0);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        assert_eq!((plan.steps.len(), plan.cleanups.len()), (1, 5), "one cleanup is for the trash");
        assert!(plan.cleanups.iter().all(|(_, once)| !once));
    }

    #[test]
    fn a_guest_that_may_run_on_a_node_that_is_away_is_stopped_when_the_node_is_back() {
        let stops = |cluster: &Cluster| -> Vec<String> {
            let op = InstanceRemove { instance: examples::instance_name("mail1"), shutdown_timeout_s: None };
            let plan = examples::prepared(&op, cluster, &examples::context(), &cluster.master).plan;
            let stops = plan.cleanups.iter().filter(|(call, _)| call.text() == "stop mail1");
            stops.map(|(call, once)| format!("{} {once}", call.node().unwrap())).collect()
        };
        assert_eq!(stops(&examples::cluster()), Vec::<String>::new());
        assert_eq!(stops(&examples::offline("node2")), ["node2 false"], "its primary");
        let mut elsewhere = examples::offline("node3");
        assert_eq!(stops(&elsewhere), Vec::<String>::new(), "it never ran there");
        elsewhere.instances.get_mut(&examples::instance_name("mail1")).unwrap().generation = 1;
        assert_eq!(stops(&elsewhere), ["node3 false"], "it may have run there");
    }
}
