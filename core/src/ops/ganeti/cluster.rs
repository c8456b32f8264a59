//! OP_GANETI_CLUSTER_IMPORT: takes over the settings of a Ganeti cluster, and reserves the addresses of its instances.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{common, examples, guards, merge};
use crate::{
    edit::Edit,
    ganeti::SourceCluster,
    hooks::HooksVersion,
    locks::Locks,
    model::{Cluster, Custody},
    names::NodeName,
    ops::{
        CheckInput, Inquiry, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        SubmitContext,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiClusterImport {
    /// Any node that is also in the Ganeti cluster; by default the master.
    pub node: Option<NodeName>,
    /// Read by the master at submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<SourceCluster>>,
}

impl Operation for GanetiClusterImport {
    const ROW: Row = Row {
        op_id: "OP_GANETI_CLUSTER_IMPORT",
        title: "import of Ganeti's settings into",
        action: "import Ganeti's settings into",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt import ganeti cluster",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Plan;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.node.iter_mut().map(KnownName::Node).collect()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        let advice = "--node names another node of the Ganeti cluster";
        Some(Inquiry::GanetiCluster { node: self.node.as_ref(), found: &mut self.found, advice })
    }

    fn locks(&self) -> Locks {
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
        let (cluster, source) = (given.cluster, common::read(self.found.as_deref())?);
        if !cluster.hypervisor.boots() {
            return Err(Refusal::wrong_state(format!(
                "its hypervisor is {}, which cannot run Ganeti's guests",
                cluster.hypervisor.as_str()
            )));
        }
        let (transition, mut plan) = (common::updated(cluster, source)?, merge::plan(cluster, source)?);
        plan.warnings.extend(source.notes.0.iter().map(ToString::to_string));
        for tracked in transition.instances.values().filter(|it| it.custody == Custody::Ganeti) {
            plan.warnings.extend(
                guards::check_unique(cluster, tracked)
                    .err()
                    .map(|why| format!("{} cannot be imported: {why}", tracked.record.name)),
            );
        }
        if cluster.hooks.version == HooksVersion::V1 {
            plan.warnings.push(
                "the hook scripts of Ganeti 3 need interface version 2: gnt cluster modify --hooks-version 2"
                    .to_owned(),
            );
        }
        Ok(plan
            .edit(Edit::GanetiCompatSet { ganeti_compat: true })
            .edit(Edit::TransitionSet { transition: Some(Arc::new(transition)) }))
    }

    fn plan(&self, _given: CheckInput<'_>, plan: &Plan) -> Plan {
        plan.clone()
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        vec![examples::case(examples::empty(), examples::cluster_import())]
    }
}
