//! OP_INSTANCE_REBOOT: reboots a guest, either within its virtual machine or by starting a new one.

use serde::{Deserialize, Serialize};

use super::start;
use crate::{
    calls::{Call, NodeCall},
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{
            guest, hooks,
            mirroring::{self, StartOptions},
            plan_parts,
        },
        examples,
    },
};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RebootKind {
    /// The guest's system, after a clean shutdown.
    #[default]
    Soft,
    /// The guest's system, at once, as by the button.
    Hard,
    /// The whole machine: what was modified since its last start counts.
    Full,
}

impl RebootKind {
    /// `soft`, `hard` or `full`.
    pub fn as_str(self) -> &'static str {
        match self {
            RebootKind::Soft => "soft",
            RebootKind::Hard => "hard",
            RebootKind::Full => "full",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        [RebootKind::Soft, RebootKind::Hard, RebootKind::Full].into_iter().find(|kind| kind.as_str() == text)
    }
}

/// The operation that reboots a running instance. With `ganeti_compat`, it starts a stopped one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReboot {
    pub instance: InstanceName,
    pub kind: RebootKind,
    /// Limit of a clean shutdown in seconds; 0 forces at once; default 120.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_timeout_s: Option<u32>,
}

impl Operation for InstanceReboot {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_REBOOT",
        title: "reboot of",
        action: "reboot",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "kind", "shutdown_timeout_s"]),
        command: "gnt-instance reboot",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-reboot", "OP_INSTANCE_REBOOT", hooks::INSTANCE_NODES)),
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
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        start::refuse_offline(instance)?;
        if !instance.up && !given.cluster.ganeti_compat {
            return Err(Refusal::wrong_state(format!(
                "instance {} is down: start it instead",
                self.instance
            )));
        }
        if !instance.up || self.kind == RebootKind::Full {
            guest::check(given.cluster, instance)?;
        }
        Ok(instance.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, instance: &Instance) -> Hooks {
        let own = Env::new().boolean("IGNORE_SECONDARIES", false).set("REBOOT_TYPE", self.kind.as_str()).set(
            "SHUTDOWN_TIMEOUT",
            hooks::seconds(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s)),
        );
        Hooks::instance(given, instance).with(own)
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        if !instance.up {
            return start::plan(
                Plan::new(),
                given,
                instance,
                StartOptions { force: false, undone: true, once: None },
            );
        }
        let reboot = |timeout_ms| {
            let (uuid, name) = (instance.uuid, instance.name.clone());
            let call = NodeCall::GuestReboot { instance: uuid, name, timeout_ms };
            Plan::new().harmless(Call::Node(instance.primary.clone(), call))
        };
        match self.kind {
            RebootKind::Soft => reboot(plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s)),
            RebootKind::Hard => reboot(0),
            RebootKind::Full => {
                let plan = plan_parts::plan_stop(
                    Plan::new(),
                    given.cluster,
                    instance,
                    plan_parts::shutdown_timeout_ms(self.shutdown_timeout_s),
                );
                let how = StartOptions { force: false, undone: false, once: None };
                let plan = mirroring::plan_start(plan, given.cluster, Some(instance), instance, how);
                let after = mirroring::started(given.cluster, Some(instance), instance);
                if after == *instance {
                    return plan;
                }
                plan.edit(Edit::InstancePut { instance: Box::new(after) })
            }
        }
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let reboot = |kind| {
            let instance = examples::instance_name("web1");
            (
                examples::cluster(),
                examples::context(),
                InstanceReboot { instance, kind, shutdown_timeout_s: None },
            )
        };
        let real = InstanceReboot {
            instance: examples::instance_name("mail1"),
            kind: RebootKind::Full,
            shutdown_timeout_s: None,
        };
        let mut all: Vec<_> = [RebootKind::Soft, RebootKind::Hard, RebootKind::Full].map(reboot).into();
        let stopped = InstanceReboot { instance: examples::instance_name("db1"), ..real.clone() };
        all.push((examples::in_sync("mail1"), examples::context(), real));
        all.push((Cluster { ganeti_compat: true, ..examples::in_sync("db1") }, examples::context(), stopped));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = InstanceReboot {
                instance: examples::instance_name(name),
                kind: RebootKind::Soft,
                shutdown_timeout_s: None,
            };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        check(&examples::cluster(), "web3", "there is no instance web3");
        check(&examples::cluster(), "db1", "instance db1 is down: start it instead");
        check(&examples::offline("node2"), "mail1", "node node2 is marked offline");
    }
}
