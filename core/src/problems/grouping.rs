//! Groups the findings of one moment under their causes.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use uuid::Uuid;

use super::{
    finding::{Finding, Key},
    problem::Problem,
};
use crate::{
    model::Cluster,
    names::{InstanceName, NodeName},
    text::visible_line,
    verify::VerifyCode as Code,
};

/// A text can quote a node or a script.
const TEXT_CHARS_MAX: usize = 1_000;
/// The findings that stand for the outage of a node that does not report, by precedence.
const AWAY: [Code; 6] = [
    Code::NodeMaintenance,
    Code::NodeUnreachable,
    Code::NodeOffline,
    Code::NodeEpoch,
    Code::NodeVersion,
    Code::NodeRecovery,
];
/// The same for a node that reports.
const LEAVING: [Code; 2] = [Code::NodeMaintenance, Code::NodeStopping];
const NEED_PRIMARY: [Code; 6] = [
    Code::InstanceState,
    Code::InstanceRestart,
    Code::InstanceBackup,
    Code::InstanceUnconfirmed,
    Code::InstanceMirror,
    Code::InstanceRecovery,
];
/// Warnings that appear when a node's guests crowd onto the rest of its group.
const CROWDING: [Code; 5] =
    [Code::NodeNPlusOne, Code::NodeMemory, Code::NodeCpu, Code::InstancePlacement, Code::BackupNode];

/// The problems of one moment.
#[derive(Debug, Default)]
pub struct Survey {
    pub(super) problems: BTreeMap<Key, Problem>,
    /// The cause of each consequence.
    pub(super) causes: BTreeMap<Key, Key>,
    away: BTreeSet<String>,
    unchecked: BTreeSet<Key>,
}

impl Survey {
    /// Groups findings. The nodes that are `away` and the `unchecked` keys could not be checked.
    pub fn new(
        cluster: &Cluster,
        findings: Vec<Finding>,
        away: &BTreeSet<NodeName>,
        unchecked: BTreeSet<Key>,
        is_open: impl Fn(&Key) -> bool,
    ) -> Self {
        let mut survey =
            Survey { away: away.iter().map(NodeName::to_string).collect(), unchecked, ..Survey::default() };
        let (mut rest, mut crowded) = (merged(findings), BTreeMap::new());
        for node in cluster.nodes.values() {
            let codes: &[Code] = if away.contains(&node.name) { &AWAY } else { &LEAVING };
            let found = codes.iter().find_map(|code| rest.remove(&Key::Node(*code, node.name.to_string())));
            let Some(finding) = found else { continue };
            // A node can stay marked offline for months, and must not hide its group's capacity for so long.
            if finding.code != Code::NodeOffline {
                crowded.entry(node.group).or_insert(&node.name);
            }
            survey.problems.insert(Key::Outage(node.name.to_string()), Problem::new(finding));
        }
        // In reverse order the cluster's findings, which can be causes too, come before those of instances.
        for (key, finding) in rest.into_iter().rev() {
            // A shortage that was known before is not due to the outage.
            let is_older = CROWDING.contains(&finding.code) && is_open(&key);
            let cause = survey.cause(cluster, &crowded, &finding).filter(|_| !is_older);
            match cause.and_then(|cause| Some((survey.problems.get_mut(&cause)?, cause))) {
                Some((problem, cause)) => {
                    problem.add(finding);
                    survey.causes.insert(key, cause);
                }
                None => drop(survey.problems.insert(key, Problem::new(finding))),
            }
        }
        for problem in survey.problems.values_mut() {
            problem
                .consequences
                .sort_by(|a, b| (!a.error, a.code, &a.object).cmp(&(!b.error, b.code, &b.object)));
        }
        survey
    }

    fn cause(
        &self,
        cluster: &Cluster,
        crowded: &BTreeMap<Uuid, &NodeName>,
        finding: &Finding,
    ) -> Option<Key> {
        let instance = finding
            .owner
            .as_ref()
            .and_then(|_| cluster.instances.get(&InstanceName::parse(&finding.object).ok()?));
        let own = NodeName::parse(&finding.object).ok().filter(|_| finding.object_type == "node");
        let mut nodes = Vec::from_iter(own.clone());
        nodes.extend(instance.filter(|_| NEED_PRIMARY.contains(&finding.code)).map(|it| it.primary.clone()));
        nodes.extend(finding.depends_on.clone());
        if CROWDING.contains(&finding.code) && !finding.error {
            let host = own.as_ref().or(instance.map(|it| &it.primary)).and_then(|it| cluster.nodes.get(it));
            nodes.extend(host.and_then(|host| crowded.get(&host.group)).copied().cloned());
        }
        let mut holds = Vec::new();
        if finding.code == Code::InstanceRecovery && !finding.error {
            nodes.extend(instance.into_iter().flat_map(|it| it.secondaries()));
            holds.extend([Code::ClusterRecovery, Code::ClusterWatcher].map(Key::Cluster));
        }
        let causes = nodes.iter().map(|node| Key::Outage(node.to_string())).chain(holds);
        // A real outage goes before planned work.
        let present = causes.filter_map(|key| Some((self.problems.get(&key)?.finding.is_planned, key)));
        present.min_by_key(|(is_planned, _)| *is_planned).map(|(_, key)| key)
    }

    /// Returns whether a problem is known to be gone, and not merely out of sight.
    pub(super) fn is_gone(&self, key: &Key) -> bool {
        let is_away = matches!(key, Key::Outage(node) | Key::Node(_, node) if self.away.contains(node));
        !is_away
            && !self.problems.contains_key(key)
            && !self.causes.contains_key(key)
            && !self.unchecked.contains(key)
    }
}

/// Joins the findings that have one key, and reduces each text to a bounded line.
fn merged(findings: Vec<Finding>) -> BTreeMap<Key, Finding> {
    let mut all = BTreeMap::new();
    for finding in findings {
        match all.entry(finding.key()) {
            Entry::Vacant(entry) => drop(entry.insert(finding)),
            Entry::Occupied(entry) => {
                let known = entry.into_mut();
                known.error |= finding.error;
                known.is_planned &= finding.is_planned;
                // One node's outage does not explain what also fails without that node.
                known.depends_on.take_if(|node| Some(&*node) != finding.depends_on.as_ref());
                known.text.extend(["; ", &finding.text]);
            }
        }
    }
    for finding in all.values_mut() {
        finding.text = visible_line(finding.text.trim_end());
        if let Some((end, _)) = finding.text.char_indices().nth(TEXT_CHARS_MAX) {
            finding.text.replace_range(end.., "...");
        }
    }
    all
}
