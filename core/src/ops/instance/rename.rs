//! OP_INSTANCE_RENAME: renames an instance. Everything on the nodes is named by its UUID and does not change.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall, OsContext},
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, mirroring, plan_parts},
        examples,
    },
    spec::GuestSpec,
};

/// The operation that renames a stopped instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRename {
    pub instance: InstanceName,
    /// Its name afterwards.
    pub new_name: InstanceName,
}

impl Operation for InstanceRename {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_RENAME",
        title: "renaming of",
        action: "rename",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "new_name"]),
        command: "gnt-instance rename",
        hooks1: None,
        hooks2: Some(HookRow::both("instance-rename", "OP_INSTANCE_RENAME", hooks::INSTANCE_NODES)),
    };
    /// The instance afterwards.
    type Checked = Instance;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .exclusive(LockName::Instance(&self.instance))
            .exclusive(LockName::Instance(&self.new_name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Instance, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        plan_parts::refuse_up(instance)?;
        if given.cluster.instances.contains_key(&self.new_name) {
            return Err(Refusal::already_exists(format!("instance {} already exists", self.new_name))
                .about("instance", &self.new_name));
        }
        Ok(Instance { name: self.new_name.clone(), ..instance.clone() })
    }

    fn hooks(&self, given: CheckInput<'_>, _after: &Instance) -> Hooks {
        let new_name = Env::new().set("INSTANCE_NEW_NAME", self.new_name.as_str());
        Hooks::instance(given, hooks::instance_before(given, &self.instance)).with(new_name)
    }

    fn plan(&self, given: CheckInput<'_>, after: &Instance) -> Plan {
        let mut plan = Plan::new();
        if given.cluster.exports.values().any(|it| it.belongs_to(after) && it.instance == self.instance) {
            plan.warnings.push(format!(
                "its backups stay listed as {}, and its later ones still prune or replace them",
                self.instance
            ));
        }
        let mut written = after.clone();
        if !after.os.is_none() && !after.os_is_image && !after.disks.is_empty() {
            // The system on the disks may know its own name.
            let rename = |to: &InstanceName, from: &InstanceName| {
                let guest =
                    Box::new(GuestSpec::of(given.cluster, &Instance { name: to.clone(), ..after.clone() }));
                let context = Box::new(OsContext::of(given.cluster, after));
                Call::Node(
                    after.primary.clone(),
                    NodeCall::OsRename { guest, old_name: from.clone(), context },
                )
            };
            plan = plan.step(rename(&self.new_name, &self.instance), rename(&self.instance, &self.new_name));
            plan = mirroring::plan_refresh(plan, given.cluster, after);
            written = mirroring::left_behind(given.cluster, None, after);
        }
        plan.edit(Edit::InstanceRemove { instance: self.instance.clone() })
            .edit(Edit::InstancePut { instance: Box::new(written) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let instance = examples::instance_name("db1");
        let new_name = examples::instance_name("db2");
        let mut cluster = examples::cluster();
        let plain = (cluster.clone(), examples::context(), InstanceRename { instance, new_name });
        let with_os = cluster.instances.get_mut(&plain.2.instance).expect("it is an example");
        with_os.os = crate::names::OsName::parse("debian").expect("examples use good names");
        let with_os = (cluster, examples::context(), plain.2.clone());
        vec![plain, with_os]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |name: &str, new_name: &str, text: &str| {
            let cluster = examples::cluster();
            let (instance, new_name) = (examples::instance_name(name), examples::instance_name(new_name));
            let op = InstanceRename { instance, new_name };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web3", "web4", "there is no instance web3");
        check("web1", "web2", "instance web1 is up: shut it down first");
        check("db1", "web1", "instance web1 already exists");
        check("db1", "db1", "instance db1 already exists");
    }
}
