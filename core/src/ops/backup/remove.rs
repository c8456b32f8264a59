//! OP_BACKUP_REMOVE: removes an instance's export on a node from the configuration, then deletes its files.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Export},
    names::{InstanceName, NodeName},
    ops::{CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, Row, Submitter, examples, lookup},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRemove {
    /// The instance that was exported; it may be gone.
    pub instance: InstanceName,
    /// The node that stores the export.
    pub node: NodeName,
}

/// The instances that a node stores exports of.
pub(crate) fn exported_to<'a>(cluster: &'a Cluster, node: &NodeName) -> Vec<&'a str> {
    let exports = cluster.exports.values().filter(|export| export.node == *node);
    let mut names: Vec<&str> = exports.map(|export| export.instance.as_str()).collect();
    names.sort_unstable();
    names
}

/// Refuses what would leave a node's exports behind where nobody knows of them.
pub(crate) fn refuse_exports(cluster: &Cluster, node: &NodeName) -> Result<(), Refusal> {
    let names = exported_to(cluster, node);
    if names.is_empty() {
        return Ok(());
    }
    let (listed, arguments) = (names.join(", "), names.join(" "));
    Err(Refusal(format!(
        "node {node} stores exports of {listed}; to remove them: gnt-backup remove -n {node} {arguments}"
    )))
}

/// Says which exports a node stores, where the one that was named is not among them.
pub(crate) fn no_export(cluster: &Cluster, node: &NodeName, name: &str) -> Refusal {
    Refusal(match &exported_to(cluster, node)[..] {
        [] => format!("node {node} has no exports"),
        known => format!("node {node} has no export {name}; it has {}", known.join(", ")),
    })
}

impl Operation for BackupRemove {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOVE",
        title: "removal of the export of",
        action: "remove the export of",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-backup remove",
        // As in Ganeti.
        hooks1: None,
        hooks2: None,
    };
    type Checked = Export;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Exported(&mut self.instance), KnownName::Node(&mut self.node)]
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .shared(LockName::Node(&self.node))
            .shared(LockName::Exports(&self.node))
            .exclusive(LockName::Export(self.instance.as_str(), &self.node))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Export, Refusal> {
        let BackupRemove { instance, node } = self;
        lookup::node(given.cluster, node)?;
        let mut exports = given.cluster.exports.values();
        let found = exports.find(|export| export.instance == *instance && export.node == *node);
        found.cloned().ok_or_else(|| no_export(given.cluster, node, instance.as_str()))
    }

    fn plan(&self, _given: CheckInput<'_>, export: &Export) -> Plan {
        // On a node that is away the files are removed when it is back.
        Plan::new()
            .edit(Edit::ExportRemove { export: export.uuid })
            .cleanup(Call::Node(self.node.clone(), NodeCall::ExportRemove { export: export.uuid }))
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let remove = |cluster: Cluster| {
            let (instance, node) = (examples::instance_name("web1"), examples::node_name("node2"));
            (cluster, examples::context(), BackupRemove { instance, node })
        };
        let mut without_instance = examples::cluster();
        without_instance.instances.remove(&examples::instance_name("web1"));
        vec![remove(examples::cluster()), remove(examples::offline("node2")), remove(without_instance)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |instance: &str, node: &str, text: &str| {
            let cluster = examples::cluster();
            let op =
                BackupRemove { instance: examples::instance_name(instance), node: examples::node_name(node) };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web1", "node9", "there is no node node9");
        check("web1", "node3", "node node3 has no exports");
        check("mail1", "node2", "node node2 has no export mail1; it has web1");
    }
}
