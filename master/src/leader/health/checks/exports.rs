//! Backups whose files are gone or damaged.

use std::collections::BTreeMap;

use muster_core::{
    model::{Cluster, Export},
    names::NodeName,
    verify::VerifyCode,
};

use super::findings::{Findings, listed};

/// A wiped node lacks thousands of generations, and a finding is one line.
pub(crate) const NAMED_MAX: usize = 20;

pub(crate) fn described<'a>(cause: &str, mut exports: impl Iterator<Item = &'a Export>) -> Option<String> {
    let text = listed(cause, exports.by_ref().take(NAMED_MAX).map(Export::describe))?;
    Some(match exports.count() {
        0 => text,
        more => format!("{text} and {more} more"),
    })
}

pub(crate) fn missing_exports<'a>(
    node: &NodeName,
    missing: impl Iterator<Item = &'a Export>,
    findings: &mut Findings,
) {
    if let Some(text) = described("missing exports", missing) {
        let text = format!("{text}; bring their files back, or run gnt-cluster reconcile");
        findings.error("node", node, VerifyCode::NodeExport, text);
    }
}

/// Reports those that the master's periodic listing has marked as missing.
pub(crate) fn recorded_losses(cluster: &Cluster, findings: &mut Findings) {
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for export in cluster.exports.values().filter(|it| it.is_missing) {
        by_node.entry(&export.node).or_default().push(export);
    }
    by_node.into_iter().for_each(|(node, missing)| missing_exports(node, missing.into_iter(), findings));
}

/// Reports those that have failed a checksum, and passed no verification since.
pub(super) fn recorded_damage(cluster: &Cluster, findings: &mut Findings) {
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for export in cluster.exports.values().filter(|it| it.is_damaged && !it.is_missing) {
        by_node.entry(&export.node).or_default().push(export);
    }
    for (node, damaged) in by_node {
        if let Some(text) = described("backups that have failed a checksum", damaged.into_iter()) {
            let text = format!("{text}; remove them, or repair their files and run gnt-backup verify");
            findings.error("node", node, VerifyCode::NodeExport, text);
        }
    }
}
