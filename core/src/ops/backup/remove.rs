//! OP_BACKUP_REMOVE: removes an instance's export on a node from the configuration, then deletes its files.

use serde::{Deserialize, Serialize};

use super::generation;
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
    /// Removes this generation instead of the plain export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// Removes the plain export and all generations.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The instances that a node stores exports of.
pub(crate) fn exported_to<'a>(cluster: &'a Cluster, node: &NodeName) -> Vec<&'a str> {
    let exports = cluster.exports.values().filter(|export| export.node == *node);
    let mut names: Vec<&str> = exports.map(|export| export.instance.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Refuses what would leave a node's exports behind where nobody knows of them.
pub(crate) fn refuse_exports(cluster: &Cluster, node: &NodeName) -> Result<(), Refusal> {
    let names = exported_to(cluster, node);
    if names.is_empty() {
        return Ok(());
    }
    let (listed, arguments) = (names.join(", "), names.join(" "));
    let all = if cluster.exports.values().any(|it| it.node == *node && it.generation.is_some()) {
        " --all"
    } else {
        ""
    };
    Err(Refusal(format!(
        "node {node} stores exports of {listed}; to remove them: gnt-backup remove{all} -n {node} {arguments}"
    )))
}

/// Says which exports a node stores, where the one that was named is not among them.
pub(crate) fn no_export(cluster: &Cluster, node: &NodeName, name: &str) -> Refusal {
    Refusal(match &exported_to(cluster, node)[..] {
        [] => format!("node {node} has no exports"),
        known => format!("node {node} has no export {name}; it has {}", known.join(", ")),
    })
}

/// Returns one generation of an instance on a node, or all its exports there. The list is never empty.
pub(crate) fn select<'a>(
    cluster: &'a Cluster,
    instance: &str,
    node: &NodeName,
    generation: Option<u32>,
) -> Result<Vec<&'a Export>, Refusal> {
    let all = cluster.exports_of(instance, node);
    if all.is_empty() {
        return Err(no_export(cluster, node, instance));
    }
    let Some(number) = generation else { return Ok(all) };
    all.iter().find(|export| export.number() == generation).map(|export| vec![*export]).ok_or_else(|| {
        let known = Vec::from_iter(
            all.iter().map(|it| it.number().map_or("a plain export".to_owned(), |it| it.to_string())),
        );
        Refusal(format!("node {node} has no generation {number} of {instance}; it has {}", known.join(", ")))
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
    type Checked = Vec<Export>;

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

    fn check(&self, given: CheckInput<'_>) -> Result<Vec<Export>, Refusal> {
        let BackupRemove { instance, node, generation, all } = self;
        lookup::node(given.cluster, node)?;
        if *all && generation.is_some() {
            return Err(Refusal("specify one generation or all, not both".to_owned()));
        }
        let mut found = select(given.cluster, instance.as_str(), node, *generation)?;
        found.retain(|export| *all || export.number() == *generation);
        if found.is_empty() {
            return Err(Refusal(format!(
                "node {node} has only generations of {instance}: specify --generation N or --all"
            )));
        }
        Ok(found.into_iter().cloned().collect())
    }

    fn plan(&self, _given: CheckInput<'_>, exports: &Vec<Export>) -> Plan {
        let (plain, generations) = exports.split_at(exports.partition_point(|it| it.generation.is_none()));
        // On a node that is away the files are removed when it is back.
        plain.iter().fold(generation::plan_prune(Plan::new(), generations), |plan, export| {
            plan.edit(Edit::ExportRemove { export: export.uuid })
                .cleanup(Call::Node(self.node.clone(), NodeCall::ExportRemove { export: export.uuid }))
        })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let remove = |cluster: Cluster| {
            let (instance, node) = (examples::instance_name("web1"), examples::node_name("node2"));
            (cluster, examples::context(), BackupRemove { instance, node, generation: None, all: false })
        };
        let mut without_instance = examples::cluster();
        without_instance.instances.remove(&examples::instance_name("web1"));
        let (cluster, context, op) = remove(examples::with_backups());
        vec![
            remove(examples::cluster()),
            remove(examples::offline("node2")),
            remove(without_instance),
            (cluster.clone(), context.clone(), BackupRemove { generation: Some(1), ..op.clone() }),
            (cluster, context, BackupRemove { all: true, ..op }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |instance: &str, node: &str, text: &str| {
            let cluster = examples::cluster();
            let op = BackupRemove {
                generation: None,
                all: false,
                instance: examples::instance_name(instance),
                node: examples::node_name(node),
            };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("web1", "node9", "there is no node node9");
        check("web1", "node3", "node node3 has no exports");
        check("mail1", "node2", "node node2 has no export mail1; it has web1");
    }
}
