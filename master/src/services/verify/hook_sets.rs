//! Checks that each node uses its assigned hook set, unmodified.

use muster_core::{model::Cluster, verify::VerifyCode};

use crate::leader::{health::checks::Findings, hosts::hookset};

/// Reports the nodes that do not use the set that they should, or did not say which they use. A node that was receiving a set
/// is not judged.
pub(super) fn hook_set_findings(cluster: &Cluster, sets: &hookset::SetComparison, findings: &mut Findings) {
    let hookset::SetComparison { answer: sets, unsettled } = sets;
    if let Some(problem) = &sets.problem {
        let text =
            format!("the master cannot distribute the cluster's hook set: {problem}; run gnt-hooks sync");
        findings.error("cluster", &cluster.name, VerifyCode::HookSet, text);
    }
    for set in &sets.nodes {
        if let Some(why) = &set.not_reached {
            let text = format!("its hook set was not checked: {why}");
            findings.warning("node", &set.node, VerifyCode::NodeHookSet, text);
            continue;
        }
        let settled = !unsettled.contains(&set.node);
        let refused = set.refused.as_ref().map(|why| format!(" (rejected: {why})")).unwrap_or_default();
        let text = match (&set.wanted, &set.used) {
            (Some(wanted), None) => format!("has no hook set, but should have {}{refused}", short(wanted)),
            (Some(wanted), Some(used)) if wanted != used => {
                format!("uses the hook set {}, but should use {}{refused}", short(used), short(wanted))
            }
            (None, Some(used)) => {
                format!("uses the hook set {}, which the master does not know", short(used))
            }
            (Some(_), Some(_)) | (None, None) => String::new(),
        };
        if settled && !text.is_empty() {
            findings.error("node", &set.node, VerifyCode::NodeHookSet, text);
        }
        for change in set.changed.iter().filter(|_| settled) {
            let text = format!("its hook set was changed on the node: {change}");
            findings.error("node", &set.node, VerifyCode::NodeHookSet, text);
        }
        if set.own {
            let text =
                "has its own hook set instead of the cluster's, because a sync named this node".to_owned();
            findings.warning("node", &set.node, VerifyCode::NodeHookSet, text);
        }
    }
}

/// As much of a digest as `gnt-node list` shows.
fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use muster_core::{hooks::Digest, ops::examples};
    use muster_proto::v1;

    use super::*;

    #[test]
    fn a_digest_is_as_short_as_in_lists() {
        let cluster = examples::cluster();
        let [used, wanted] = [1, 2].map(|mark| Some(Digest::new([mark; 32]).to_string()));
        let set = v1::NodeHookSet { node: "node2".to_owned(), used, wanted, ..v1::NodeHookSet::default() };
        let answer = v1::DiffHookSetsResponse { nodes: vec![set], ..v1::DiffHookSetsResponse::default() };
        let mut findings = Findings::default();
        let compared = hookset::SetComparison { answer, unsettled: BTreeSet::new() };
        hook_set_findings(&cluster, &compared, &mut findings);
        let text = "node2 ENODEHOOKSET: uses the hook set 010101010101, but should use 020202020202";
        assert_eq!(findings.lines(), [text]);
    }

    #[test]
    fn a_node_that_does_not_name_its_set_is_reported() {
        let not_reached = Some("no answer within 15 s".to_owned());
        let set = v1::NodeHookSet { node: "node2".to_owned(), not_reached, ..v1::NodeHookSet::default() };
        let answer = v1::DiffHookSetsResponse { nodes: vec![set], ..v1::DiffHookSetsResponse::default() };
        let mut findings = Findings::default();
        let compared = hookset::SetComparison { answer, unsettled: BTreeSet::new() };
        hook_set_findings(&examples::cluster(), &compared, &mut findings);
        let text = "node2 ENODEHOOKSET: its hook set was not checked: no answer within 15 s";
        assert_eq!(findings.lines(), [text]);
    }
}
