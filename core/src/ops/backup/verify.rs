//! OP_BACKUP_VERIFY: reads an instance's exports on a node, and compares them with their checksums.

use serde::{Deserialize, Serialize};

use super::remove;
use crate::{
    calls::{BackupCall, Call, NodeCall},
    locks::{LockName, Locks},
    model::{Cluster, Export},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext, common::lookup, examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupVerify {
    /// The instance that was exported; it may be gone.
    pub instance: InstanceName,
    pub node: NodeName,
    /// By default all generations, and the plain export.
    pub generation: Option<u32>,
}

impl Operation for BackupVerify {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_VERIFY",
        title: "verification of the backups of",
        action: "verify the backups of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "node", "generation"]),
        command: "gnt-backup verify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Vec<Export>;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Exported(&mut self.instance), KnownName::Node(&mut self.node)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .shared(LockName::Node(&self.node))
            .shared(LockName::Exports(&self.node))
            .shared(LockName::Export(self.instance.as_str(), &self.node))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Vec<Export>, Refusal> {
        lookup::node_with_disks(given.cluster, &self.node)?;
        Ok(remove::select(given.cluster, self.instance.as_str(), &self.node, self.generation)?
            .into_iter()
            .cloned()
            .collect())
    }

    fn plan(&self, _given: CheckInput<'_>, exports: &Vec<Export>) -> Plan {
        let calls = exports.chunk_by(|one, other| one.directory() == other.directory()).map(|group| {
            let (first, names) = (&group[0], group.iter().filter_map(Export::generation_name).collect());
            match first.generation {
                Some(_) => NodeCall::Backup(BackupCall::Verify { directory: first.directory(), names }),
                None => NodeCall::ExportCheck { export: first.uuid },
            }
        });
        calls.map(|call| Call::Node(self.node.clone(), call)).fold(Plan::new(), Plan::harmless)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let verify = |generation| BackupVerify {
            instance: examples::instance_name("web1"),
            node: examples::node_name("node2"),
            generation,
        };
        [None, Some(2)]
            .map(|generation| (examples::with_backups(), examples::context(), verify(generation)))
            .into()
    }
}
