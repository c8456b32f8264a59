//! OP_INSTANCE_SHUTDOWN: shuts down an instance's guest, forcibly after a timeout.

use serde::{Deserialize, Serialize};

use crate::{
    calls::Call,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, lookup, mirroring, offline_primary, plan_parts},
        examples,
        node::fencing::{self, OldPrimary},
    },
};

/// The longest limit of a clean shutdown: a day.
pub const TIMEOUT_S_MAX: u32 = 24 * 3600;

/// The operation that shuts down an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceShutdown {
    pub instance: InstanceName,
    /// Limit of a clean shutdown in seconds; 0 forces at once; default 120.
    pub timeout_s: Option<u32>,
    /// The operator has made sure that the primary, which is marked offline, runs the guest no more.
    pub fenced: bool,
    /// Accepts an instance that is marked offline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

#[derive(Debug)]
pub struct Checked {
    instance: Instance,
    primary: OldPrimary,
    storage_fence: Option<Call>,
}

impl InstanceShutdown {
    fn timeout_ms(&self) -> u64 {
        plan_parts::shutdown_timeout_ms(self.timeout_s)
    }
}

impl Operation for InstanceShutdown {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_SHUTDOWN",
        title: "shutdown of",
        action: "shut down",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "timeout_s", "force"]),
        command: "gnt-instance shutdown",
        hooks1: Some(HookRow::both("instance-shutdown", "OP_INSTANCE_SHUTDOWN", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-stop", "OP_INSTANCE_SHUTDOWN", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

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

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        plan_parts::check_shutdown_timeout(self.timeout_s)?;
        let instance = lookup::instance(given.cluster, &self.instance)?.clone();
        if instance.offline && !self.force {
            return Err(Refusal::wrong_state(format!(
                "instance {} is marked offline: use --force to shut it down anyway",
                self.instance
            )));
        }
        let primary = fencing::check_old_primary(given.cluster, &instance, self.fenced)?;
        let storage_fence = fencing::storage_fence(given.cluster, &instance, &given.cluster.master)?;
        Ok(Checked { instance, primary, storage_fence })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, &checked.instance),
            HooksVersion::V2 => {
                let timeout = Env::new().set("TIMEOUT", hooks::seconds(self.timeout_ms()));
                Hooks::instance(given, &checked.instance).with(timeout)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { instance, primary, storage_fence } = checked;
        // Only the answer of the stop can show that it was clean.
        let had_unclean_stop = !given.cluster.is_upgrading && !instance.is_shut_down();
        let after = Instance { up: false, had_unclean_stop, ..instance.clone() };
        let gone = |plan: Plan| {
            let plan = storage_fence.iter().cloned().fold(plan, Plan::harmless);
            offline_primary::plan_gone(plan, given, instance, after.clone())
        };
        match primary {
            OldPrimary::Stops => {}
            OldPrimary::Fence { address, command } => {
                return gone(fencing::plan_fence(Plan::new(), instance, *address, command));
            }
            OldPrimary::Gone => return gone(Plan::new()),
        }
        let plan = plan_parts::plan_stop(Plan::new(), given.cluster, instance, self.timeout_ms());
        let plan = mirroring::plan_stopped(plan, given.cluster, instance, after);
        mirroring::plan_release(plan, given.cluster, instance)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let shutdown = |name: &str, timeout_s: Option<u32>| {
            let instance = examples::instance_name(name);
            (
                examples::cluster(),
                examples::context(),
                InstanceShutdown { instance, timeout_s, fenced: false, force: false },
            )
        };
        let (_, context, real) = shutdown("mail1", None);
        vec![
            shutdown("mail1", None),
            shutdown("db1", Some(1)),
            (examples::in_sync("mail1"), context.clone(), real.clone()),
            (examples::fenced("mail1"), context, real),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        calls::{MirrorStatus, Output},
        edit::Edit,
        model::CopyState,
        ops::StepKind,
    };

    #[test]
    fn copies_of_a_guest_whose_node_can_not_say_how_it_ended_are_stale() {
        let (cluster, context, op) = InstanceShutdown::examples().remove(2);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [stop, asked] = &plan.steps[..] else { panic!("{:?}", plan.steps) };
        assert!(stop.call.text().starts_with("stop"), "{}", stop.call.text());
        let StepKind::Optional { edits } = &asked.kind else { panic!("{:?}", asked.kind) };
        let is_stale = |edit: &Edit| matches!(edit, Edit::CopySet { state: CopyState::Stale, .. });
        assert_eq!((edits.len(), edits.iter().all(is_stale)), (2, true));
    }

    #[test]
    fn copies_are_what_their_mirrors_were_at_the_end() {
        let (cluster, context, op) = InstanceShutdown::examples().remove(2);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let copies = mirroring::copies(&cluster.instances[&op.instance], |_| true);
        let statuses = [MirrorStatus::Broken, MirrorStatus::Ready];
        let mirrors = copies.iter().map(|copy| copy.mirror.volume.name).zip(statuses).collect();
        let told = [Output::default(), Output { mirrors, ..Output::default() }];
        let mut after = Some(cluster);
        for mut edit in plan.edits {
            edit.fill(&told);
            edit.apply(&mut after);
        }
        let after = &after.unwrap().instances[&op.instance];
        let states: Vec<CopyState> = after.disks.iter().map(|disk| disk.mirrors[0].state).collect();
        assert_eq!((after.up, &states[..]), (false, &[CopyState::Stale, CopyState::Consistent][..]));
    }

    #[test]
    fn an_instance_of_an_offline_node_is_marked_down_once_its_guest_is_known_to_be_gone() {
        let cluster = examples::fenced("mail1");
        let ask = "check that replicas are still served to node2";
        for (fenced, steps) in [(false, &["fence node2", ask][..]), (true, &[ask])] {
            let instance = examples::instance_name("mail1");
            let op = InstanceShutdown { instance, timeout_s: None, fenced, force: false };
            let plan = examples::prepared(&op, &cluster, &examples::context(), &cluster.master).plan;
            let made: Vec<String> = plan.steps.iter().map(|step| step.call.text()).collect();
            assert_eq!(made, steps);
            let [Edit::InstancePut { instance: after }, Edit::CopiesSettle { .. }] = &plan.edits[..] else {
                panic!("{:?}", plan.edits)
            };
            let before = cluster.instances[&op.instance].clone();
            assert_eq!(
                **after,
                Instance {
                    up: false,
                    had_unclean_stop: true,
                    serial: 2,
                    modified_ms: examples::context().now_ms,
                    ..before
                }
            );
            assert!(plan.cleanups.is_empty(), "{:?}", plan.cleanups);
        }
    }

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, timeout_s: Option<u32>, text: &str| {
            let op = InstanceShutdown {
                instance: examples::instance_name(name),
                timeout_s,
                fenced: false,
                force: false,
            };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(&examples::cluster(), "web3", None, "there is no instance web3");
        check(&examples::cluster(), "web1", Some(86_401), "must be at most 86400 seconds, not 86401");
        let unfenced = Cluster { fence_command: None, ..examples::fenced("mail1") };
        check(&unfenced, "mail1", None, "node node2 is marked offline, and its guests may still be running");
    }
}
