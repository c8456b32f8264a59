//! OP_INSTANCE_MIRRORS_SYNC: resynchronizes stale replicas while the guest runs. The master submits it automatically.
//! The job finishes once copying has started, and OP_INSTANCE_MIRRORS_SETTLE records when a replica is complete.

use serde::{Deserialize, Serialize};

use crate::{
    calls::Sync,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, GuardRecord, Instance},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{lookup, mirroring, plan_parts},
        examples,
    },
};

/// The operation that resynchronizes an instance's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorsSync {
    pub instance: InstanceName,
}

impl Operation for MirrorsSync {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MIRRORS_SYNC",
        title: "synchronisation of the mirrors of",
        action: "synchronize the mirrors of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance sync-mirrors",
        hooks1: None,
        hooks2: None,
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
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        let (name, hypervisor) = (&instance.name, given.cluster.hypervisor.as_str());
        if !instance.template.has_copies() {
            let template = instance.template.as_str();
            return Err(Refusal::wrong_state(format!(
                "the disks of {name} are not mirrored (template {template}), so it has no replicas"
            )));
        }
        if !given.cluster.copies_follow(instance) {
            return Err(Refusal::wrong_state(format!(
                "the hypervisor {hypervisor} writes nothing to the disks of {name}, so its replicas need no sync"
            )));
        }
        if !instance.up {
            return Err(Refusal::wrong_state(format!(
                "{name} is shut down; its replicas are synchronized when it starts"
            )));
        }
        if let Some(node) = plan_parts::secondary(instance) {
            lookup::node_with_disks(given.cluster, &node)?;
        }
        Ok(instance.clone())
    }

    fn plan(&self, given: CheckInput<'_>, instance: &Instance) -> Plan {
        // A mirror gets or loses its write guard only when it starts.
        let wants_guard = given.cluster.wants_guard(instance);
        let behind = mirroring::copies(instance, |mirror| {
            mirror.state != CopyState::Consistent || instance.guard_of(mirror).is_some() != wants_guard
        });
        let mut plan = Plan::new();
        let serve = mirroring::serve_for_resync(given.cluster, instance, &behind);
        let start = mirroring::start(given.cluster, instance, &behind, Sync::Full, false);
        let release = mirroring::release(&behind);
        if let (Some(release), Some(serve), Some(start)) = (release, serve, start) {
            // Writes that were on their way when a mirror broke off may arrive much later, and must not come after newer
            // ones: whoever would still take them is ended first.
            plan = plan.harmless(mirroring::stop(instance, &behind)).harmless(release);
            // A copy that is written over is inconsistent before the first write.
            plan = plan.harmless(serve).cleanup_once(start);
        }
        for edit in mirroring::set_all(instance, &behind, CopyState::Inconsistent) {
            plan = plan.edit(edit);
        }
        // The stop has ended each guard. One that was released on the node has had no permit to say so.
        for replica in behind.iter().map(|replica| &replica.mirror) {
            let Some(held) = replica.guard.filter(|record| !record.released) else { continue };
            let record = GuardRecord { released: true, ..held };
            plan = plan.edit(Edit::GuardSet {
                instance: instance.name.clone(),
                replica: replica.volume.name,
                record,
            });
        }
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let mut cluster = examples::in_sync("mail1");
        let instance = examples::instance_name("mail1");
        let mail = cluster.instances.get_mut(&instance).expect("it is an example");
        mail.disks
            .iter_mut()
            .flat_map(|disk| &mut disk.mirrors)
            .for_each(|copy| copy.state = CopyState::Stale);
        vec![(cluster, examples::context(), MirrorsSync { instance })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hypervisor::HypervisorKind;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = MirrorsSync { instance: examples::instance_name(name) };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let mut cluster = examples::in_sync("mail1");
        check(&cluster, "mail2", "there is no instance mail2");
        check(&cluster, "web1", "the disks of web1 are not mirrored (template file), so it has no replicas");
        check(&cluster, "db1", "db1 is shut down; its replicas are synchronized when it starts");
        cluster.hypervisor = HypervisorKind::Fake;
        check(&cluster, "mail1", "the hypervisor fake writes nothing to the disks of mail1");
    }

    #[test]
    fn only_what_is_behind_is_copied_and_it_is_inconsistent_before() {
        let (mut cluster, context, op) = MirrorsSync::examples().remove(0);
        let mail = cluster.instances.get_mut(&op.instance).unwrap();
        mail.disks[0].mirrors[0].state = CopyState::Consistent;
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        assert_eq!((plan.steps.len(), plan.cleanups.len()), (3, 1));
        let [Edit::CopySet { mirror, state, .. }] = &plan.edits[..] else { panic!("one edit") };
        assert_eq!((*mirror, *state), (2, CopyState::Inconsistent));
    }
}
