//! OP_GANETI_FINISH: closes the way back, and deletes the links and volumes that only Ganeti would use.

use serde::{Deserialize, Serialize};

use super::{common, examples, guards};
use crate::{
    calls::{GanetiCall, GanetiRecord},
    edit::Edit,
    ganeti::{AdminState, SourceCluster},
    locks::Locks,
    model::{Cluster, CopyState, Custody, Instance, Origin, Tracked, Transition},
    names::InstanceName,
    ops::{
        CheckInput, Inquiry, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        SubmitContext,
    },
    text,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiFinish {
    /// Empty for all, which also ends the move.
    pub instances: Vec<InstanceName>,
    /// Ends the move without asking Ganeti, and deletes nothing.
    pub abandon: bool,
    /// Read by the master at submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<SourceCluster>>,
}

impl GanetiFinish {
    fn selected<'a>(
        &self,
        cluster: &Cluster,
        transition: &'a Transition,
    ) -> Result<Vec<&'a Tracked>, Refusal> {
        let all = || transition.instances.values();
        let find = |name: &InstanceName| {
            let by_uuid = cluster.instances.get(name).and_then(|it| transition.instances.get(&it.uuid));
            let found = by_uuid.or_else(|| all().find(|it| it.record.name == *name));
            found.ok_or_else(|| {
                Refusal::unknown("Ganeti instance", name.as_str(), all().map(|it| it.record.name.as_str()))
            })
        };
        let selected: Vec<_> = if self.instances.is_empty() {
            all().collect()
        } else {
            self.instances.iter().map(find).collect::<Result<_, _>>()?
        };
        match Vec::from_iter(selected.iter().filter(|it| it.custody == Custody::Ganeti))[..] {
            [] => Ok(selected),
            ref left @ [first, ..] => Err(Refusal::wrong_state(format!(
                "Ganeti still has {}, such as {}: import or remove them, or name only imported instances",
                text::counted(left.len(), "instance"),
                first.record.name
            ))),
        }
    }
}

/// Refuses to delete Ganeti's copies while they may be needed.
fn check_dispensable(
    cluster: &Cluster,
    source: &SourceCluster,
    tracked: &Tracked,
    origin: &Origin,
) -> Result<(), Refusal> {
    let GanetiRecord { uuid, name, .. } = &tracked.record;
    if !source.instances.iter().any(|it| it.record == tracked.record && it.state == AdminState::Offline) {
        return Err(Refusal::wrong_state(format!(
            "{name} was changed in Ganeti, or is not offline there: revert that, or use --abandon"
        )));
    }
    let mut replicas = cluster.instances.values().filter(|it| it.uuid == *uuid).flat_map(Instance::replicas);
    if !origin.leftovers.is_empty() && replicas.any(|it| it.state != CopyState::Consistent) {
        return Err(Refusal::wrong_state(format!(
            "the replicas of {name} are not in sync yet: run gnt instance sync-mirrors --wait {name}"
        )));
    }
    Ok(())
}

fn plan_discard(mut plan: Plan, cluster: &Cluster, origin: &Origin) -> Plan {
    let links = origin
        .volumes
        .iter()
        .filter_map(|it| Some((&origin.primary, GanetiCall::Unlink { path: it.link.clone()? })));
    let volumes =
        origin.leftovers.iter().map(|it| (&it.node, GanetiCall::Discard { volume: it.volume.clone() }));
    for (node, call) in links.chain(volumes) {
        let is_possible = cluster.nodes.contains_key(node)
            && call.describe().volumes.iter().all(|it| cluster.pools.get(&it.pool).is_some());
        let call = common::call(node, call);
        if is_possible {
            plan = plan.cleanup(call);
        } else {
            plan.warnings.push(format!("cannot {} on {node}: the node or the pool was removed", call.text()));
        }
    }
    plan
}

impl Operation for GanetiFinish {
    const ROW: Row = Row {
        op_id: "OP_GANETI_FINISH",
        title: "end of the move from Ganeti into",
        action: "finish the move from Ganeti into",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt import ganeti finish",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.instances.iter_mut().map(KnownName::Instance).collect()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        cluster.transition.as_ref()?;
        let advice = "if Ganeti is gone, use --abandon";
        (!self.abandon).then_some(Inquiry::GanetiCluster { node: None, found: &mut self.found, advice })
    }

    fn locks(&self) -> Locks {
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let (cluster, mut plan, end) = (given.cluster, Plan::new(), Edit::TransitionSet { transition: None });
        if let Some(it) = common::transition(cluster)?
            .instances
            .values()
            .find(|it| guards::is_retiring(cluster, it.record.uuid))
        {
            return Err(Refusal::wrong_state(format!(
                "{} is not offline in Ganeti yet: gnt cluster verify shows the error",
                it.record.name
            )));
        }
        plan.warnings.push("do not remove imported instances in Ganeti: that deletes their volumes, and runs the instance-remove hooks".to_owned());
        if self.abandon {
            return if self.instances.is_empty() {
                Ok(plan.edit(end))
            } else {
                Err(Refusal::invalid("--abandon takes no instances".to_owned()))
            };
        }
        let source = common::read(self.found.as_deref())?;
        let transition = common::updated(cluster, source)?;
        for tracked in self.selected(cluster, &transition)? {
            let Some(origin) = tracked.origin() else { continue };
            check_dispensable(cluster, source, tracked, origin)?;
            plan = plan_discard(plan, cluster, origin).edit(Edit::TrackedPut {
                tracked: Tracked { custody: Custody::Finished, ..tracked.clone() },
            });
        }
        Ok(if self.instances.is_empty() { plan.edit(end) } else { plan })
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![examples::case(examples::imported("file1"), examples::finish("file1"))]
    }
}
