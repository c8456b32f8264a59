//! Writes in the trash about which an admin has yet to decide.

use muster_core::{
    model::{Cluster, Part},
    verify::VerifyCode,
};

use super::findings::Findings;

/// An offline node is reported as such, and nothing on it can be restored.
pub(super) fn trash_findings(cluster: &Cluster, findings: &mut Findings) {
    for entry in cluster.trash.values().filter(|entry| entry.is_pinned()) {
        if cluster.nodes.get(&entry.node).is_some_and(|node| !node.offline) {
            let (what, id) = (entry.describe(), entry.id());
            let text = if entry.part() == Some(Part::Writes) {
                format!(
                    "{what} may have writes that exist nowhere else (job {}): look at them with gnt-trash restore --name NAME {id}, \
                     or run gnt-trash purge {id}",
                    entry.job
                )
            } else {
                format!(
                    "{what} may have been restored by a commit that was lost: run gnt-trash restore {id} or gnt-trash purge {id}"
                )
            };
            findings.warning("node", &entry.node, VerifyCode::NodeTrash, text);
        }
    }
}
