//! OP_BACKUP_REMOVE: removes an instance's export on a node from the configuration, then deletes its files.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{deletion, owners};
use crate::{
    certificates::ClientRole,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Export, backup::Deletion},
    names::{InstanceName, NodeName, ScheduleName},
    ops::{
        CheckInput, Inquiry, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::lookup, examples,
    },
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
    /// Chooses among the exports of several instances that had the name: this one, or with `all` those of its owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uuid: Option<Uuid>,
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
    Err(Refusal::in_use(format!(
        "node {node} stores exports of {listed}; to remove them: gnt-backup remove{all} -n {node} {arguments}"
    )))
}

/// Says which exports a node stores, where the one that was named is not among them.
pub(crate) fn no_export(cluster: &Cluster, node: &NodeName, name: &str) -> Refusal {
    Refusal::not_found(match &exported_to(cluster, node)[..] {
        [] => format!("node {node} has no exports"),
        known => format!("node {node} has no export {name}; it has {}", known.join(", ")),
    })
}

/// Returns the exports on a node that a name and a number can mean, from the oldest. The list is never empty.
pub(crate) fn select<'a>(
    cluster: &'a Cluster,
    instance: &str,
    node: &NodeName,
    generation: Option<u32>,
) -> Result<Vec<&'a Export>, Refusal> {
    let mut all = cluster.exports_named(instance, node);
    if all.is_empty() {
        return Err(no_export(cluster, node, instance));
    }
    let Some(number) = generation else { return Ok(all) };
    if all.iter().all(|export| export.number() != generation) {
        all.sort_by_key(|export| export.number());
        let known = Vec::from_iter(
            all.iter().map(|it| it.number().map_or("a plain export".to_owned(), |it| it.to_string())),
        );
        return Err(Refusal::not_found(format!(
            "node {node} has no generation {number} of {instance}; it has {}",
            known.join(", ")
        )));
    }
    all.retain(|export| export.number() == generation);
    Ok(all)
}

/// Refuses to guess which of these exports is meant, and tells how to choose one with `flag`.
pub(crate) fn ambiguous(cluster: &Cluster, name: &str, exports: &[&Export], flag: &str) -> Refusal {
    let choices =
        Vec::from_iter(exports.iter().map(|it| {
            format!("{flag}={} for {} ({})", it.uuid, it.describe(), owners::describe(cluster, it))
        }));
    Refusal::invalid(format!("the name {name} is ambiguous: specify {}", choices.join(", or ")))
}

impl BackupRemove {
    /// Narrows the matching exports to those that are meant, so that a reused name deletes nothing of another instance.
    fn choose<'a>(&self, cluster: &Cluster, mut found: Vec<&'a Export>) -> Result<Vec<&'a Export>, Refusal> {
        if let Some(uuid) = self.uuid {
            let owner = found.iter().find(|it| it.uuid == uuid).map(|it| it.owner).ok_or_else(|| {
                Refusal::invalid(format!(
                    "--uuid={uuid} does not match the name, node and generation: see gnt-backup list -o +uuid"
                ))
            })?;
            found.retain(|it| it.uuid == uuid || (self.all && it.owner == owner));
            return Ok(found);
        }
        let present = cluster.instances.get(&self.instance).filter(|_| self.generation.is_none());
        if let Some(instance) = present.filter(|instance| found.iter().any(|it| it.belongs_to(instance))) {
            found.retain(|it| it.belongs_to(instance));
            return Ok(found);
        }
        let mut choices = found.clone();
        choices.dedup_by(|one, other| self.all && one.owner == other.owner);
        let is_clear = match choices.iter().any(|it| cluster.owner_of(it).is_some()) {
            true => choices.len() == 1 && present.is_none(),
            false => choices.len() == 1 || self.all,
        };
        if is_clear { Ok(found) } else { Err(ambiguous(cluster, self.instance.as_str(), &choices, "--uuid")) }
    }
}

fn schedule_of(export: &Export) -> Option<&ScheduleName> {
    export.generation.as_ref()?.schedule.as_ref()
}

/// Records the generations that someone other than an admin takes from the admins' schedules.
fn deletions(given: CheckInput<'_>, exports: &[Export]) -> Vec<Edit> {
    let Some(caller) = given.context.caller.as_ref().filter(|it| it.role != Some(ClientRole::Admin)) else {
        return Vec::new();
    };
    let mut edits = Vec::new();
    for schedule in given.cluster.backup_schedules.keys() {
        let own = Vec::from_iter(exports.iter().filter(|it| schedule_of(it) == Some(schedule)));
        let Some(newest) = own.iter().max_by_key(|it| it.created_ms) else { continue };
        let deletion = Deletion {
            owner: newest.owner,
            instance: newest.instance.clone(),
            count: own.len(),
            newest_ms: newest.created_ms,
            caller: caller.subject().to_string(),
            at_ms: given.context.now_ms,
        };
        edits.push(Edit::BackupsDeleted { schedule: schedule.clone(), deletion });
    }
    edits
}

impl Operation for BackupRemove {
    const ROW: Row = Row {
        op_id: "OP_BACKUP_REMOVE",
        title: "removal of the export of",
        action: "remove the export of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "node", "generation", "all", "uuid"]),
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

    fn redact(&mut self) {}

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Backups { node: &self.node, instance: &self.instance, context: None })
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .shared(LockName::Node(&self.node))
            .shared(LockName::Exports(&self.node))
            .exclusive(LockName::Export(self.instance.as_str(), &self.node))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Vec<Export>, Refusal> {
        let BackupRemove { instance, node, generation, all, uuid: _ } = self;
        lookup::node(given.cluster, node)?;
        if *all && generation.is_some() {
            return Err(Refusal::invalid("specify one generation or all, not both".to_owned()));
        }
        let mut found = select(given.cluster, instance.as_str(), node, *generation)?;
        found.retain(|export| *all || export.number() == *generation);
        if found.is_empty() {
            return Err(Refusal::invalid(format!(
                "node {node} has only generations of {instance}: specify --generation N or --all"
            )));
        }
        let chosen = self.choose(given.cluster, found)?;
        for export in chosen.iter().filter(|_| given.context.is_confined) {
            if let Some(name) = schedule_of(export)
                .filter(|name| given.cluster.backup_schedules.get(*name).is_some_and(|it| it.is_locked()))
            {
                return Err(Refusal::protected(format!(
                    "{} belongs to the locked schedule {name}, whose backups only its retention and the cluster's operators delete",
                    export.describe()
                )));
            }
        }
        Ok(chosen.into_iter().cloned().collect())
    }

    fn plan(&self, given: CheckInput<'_>, exports: &Vec<Export>) -> Plan {
        let mut left = given.cluster.exports_named(self.instance.as_str(), &self.node);
        left.retain(|it| (self.all || it.number() == self.generation) && !exports.contains(it));
        left.dedup_by_key(|it| it.owner);
        let warnings = left.iter().map(|it| {
            format!("backups of {} stay under the name {}", owners::describe(given.cluster, it), it.instance)
        });
        let mut plan = deletion::plan(Plan { warnings: warnings.collect(), ..Plan::new() }, exports);
        plan.edits.extend(deletions(given, exports));
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let remove = |cluster: Cluster| {
            let (instance, node) = (examples::instance_name("web1"), examples::node_name("node2"));
            (
                cluster,
                examples::context(),
                BackupRemove { instance, node, generation: None, all: false, uuid: None },
            )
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
                uuid: None,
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
