//! OP_GANETI_GIVE_BACK: stops an imported instance, forgets it without deleting its disks, and starts it in Ganeti.

use serde::{Deserialize, Serialize};

use super::{
    common::{self, call},
    examples, guards,
};
use crate::{
    calls::{GanetiCall, GanetiVolume},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Custody, Tracked},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, Inquiry, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole,
        Row, SubmitContext,
        common::{hooks, lookup, plan_parts, volumes},
        instance::remove::left_running,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiGiveBack {
    pub instance: InstanceName,
    /// Limit of a clean shutdown in seconds; default 120.
    pub shutdown_timeout_s: Option<u32>,
    /// Ganeti's master node, which the master finds at submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master: Option<NodeName>,
}

pub struct Checked {
    master: NodeName,
    tracked: Tracked,
    volumes: Vec<GanetiVolume>,
}

impl Operation for GanetiGiveBack {
    const ROW: Row = Row {
        op_id: "OP_GANETI_GIVE_BACK",
        title: "return to Ganeti of",
        action: "give back",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Admin,
        command: "gnt import ganeti give-back",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-giveback", "OP_GANETI_GIVE_BACK", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {
        self.master = None;
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        cluster.transition.as_ref()?;
        Some(Inquiry::GanetiMaster(&mut self.master))
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        self.master.iter().fold(locks, |locks, node| locks.shared(LockName::Node(node)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        plan_parts::check_shutdown_timeout(self.shutdown_timeout_s)?;
        common::transition(cluster)?;
        let instance = plan_parts::instance_reachable(cluster, &self.instance)?;
        let tracked = cluster
            .tracked(instance.uuid)
            .ok_or_else(|| Refusal::not_found("Ganeti has no record of it".to_owned()))?;
        let origin = tracked.way_back(instance).map_err(Refusal::wrong_state)?;
        guards::check_unique(cluster, tracked)?;
        if let Some(node) = left_running(cluster, instance).next() {
            return Err(Refusal::wrong_state(format!(
                "it has changed its primary node before, and may still run on {node}, which is offline"
            )));
        }
        let master = lookup::node_with_disks(cluster, common::read(self.master.as_ref())?)?.name.clone();
        Ok(Checked {
            master,
            tracked: Tracked { custody: Custody::Ganeti, ..tracked.clone() },
            volumes: origin.volumes.clone(),
        })
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &Checked) -> Hooks {
        Hooks::instance(given, hooks::instance_before(given, &self.instance))
    }

    fn plan(&self, given: CheckInput<'_>, Checked { master, tracked, volumes }: &Checked) -> Plan {
        let (cluster, instance) = (given.cluster, hooks::instance_before(given, &self.instance));
        let (node, name, record) = (&instance.primary, &tracked.record.name, || tracked.record.clone());
        let warnings = vec![format!(
            "Ganeti runs {name} with its own name, parameters and tags: changes made in Muster are not carried back"
        )];
        let mut plan = Plan { warnings, ..Plan::new() }
            .harmless(call(master, GanetiCall::Verify { record: record(), asks_hooks: false }));
        plan = plan_parts::plan_elsewhere(plan, given, instance);
        plan = plan_parts::plan_stop(
            plan,
            cluster,
            instance,
            plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s),
        )
        .step(
            call(node, GanetiCall::Return { volumes: volumes.clone() }),
            call(node, GanetiCall::Take { volumes: volumes.clone(), in_use: false }),
        );
        if !instance.offline {
            let advice =
                format!("{name} belongs to Ganeti now: run its gnt-instance modify --online and startup");
            plan =
                plan.kept(call(master, GanetiCall::Restore { record: record(), start: instance.up }), advice);
        }
        let removals =
            Vec::from_iter(instance.replicas().map(|it| (&it.node, volumes::remove(&it.node, &it.volume))));
        if volumes.iter().any(|it| it.drbd_minor.is_some()) {
            // Ganeti needs the space for its new volumes.
            for (_, removal) in removals.iter().filter(|(node, _)| lookup::node_online(cluster, node).is_ok())
            {
                plan = plan.attempt(removal.clone(), "the master will retry".to_owned());
            }
            let advice = format!(
                "DRBD reports its outdated secondary as up to date: run Ganeti's gnt-instance replace-disks -s {name} before any failover or migration"
            );
            plan = plan.kept(call(master, GanetiCall::Resync { record: record() }), advice);
        }
        plan = plan
            .edit(Edit::InstanceRemove { instance: instance.name.clone() })
            .edit(Edit::TrackedPut { tracked: tracked.clone() });
        removals.into_iter().map(|(_, removal)| removal).fold(plan, Plan::cleanup)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        ["file1", "drbd1"]
            .map(|name| examples::case(examples::imported(name), examples::give_back(name)))
            .into()
    }
}
