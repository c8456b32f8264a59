//! The record of the last audit of all instances by the guards, from which problems are derived.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::is_due;
use crate::{
    model::Cluster,
    problems::Finding,
    rehearse::{AuditTally, Doubted},
    text::counted,
    verify::VerifyCode,
};

/// An audit that a node has missed is repeated this often.
const REPEAT_MS: u64 = 3_600_000;
/// The most doubts that are stored. They share one problem.
const DOUBTS_MAX: usize = 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredDenial {
    instance: Uuid,
    script: String,
    text: String,
}

/// The last audit of all instances by all installed guards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardAudit {
    at_ms: Option<u64>,
    denials: Vec<StoredDenial>,
    /// The number of denials for which there was no room.
    more_denials: usize,
    doubts: Vec<String>,
    /// Whether a node could not run its scripts.
    lacks_node: bool,
}

impl GuardAudit {
    /// Whether the next audit is due. The first one is due at once.
    pub fn is_due(&self, every_ms: u64, now_ms: u64) -> bool {
        let pause_ms = if self.lacks_node { every_ms.min(REPEAT_MS) } else { every_ms };
        self.at_ms.is_none_or(|at_ms| is_due(at_ms, pause_ms, now_ms))
    }

    /// Takes the results of a later audit. An earlier denial stands if that audit lacks its script's answer.
    pub fn record(&mut self, tally: &AuditTally, now_ms: u64) {
        let mut denials = Vec::new();
        for denial in &tally.first_denials {
            let (script, text) = (denial.script.clone(), denial.text.clone());
            denials.push(StoredDenial { instance: denial.instance_uuid, script, text });
        }
        for old in std::mem::take(&mut self.denials) {
            let is_renewed =
                denials.iter().any(|new| new.instance == old.instance && new.script == old.script);
            if !is_renewed && tally.is_unknown(old.instance, &old.script) {
                denials.push(old);
            }
        }
        denials.truncate(AuditTally::KEPT_MAX);
        *self = GuardAudit {
            at_ms: Some(now_ms),
            denials,
            more_denials: tally.more_denials,
            doubts: tally
                .doubts
                .iter()
                .take(DOUBTS_MAX)
                .map(|(doubted, doubt)| doubt.text(doubted))
                .collect(),
            lacks_node: tally.doubts.keys().any(|doubted| matches!(doubted, Doubted::Node(_))),
        };
    }

    /// Reports the denials of instances that still exist, and the gaps of the audit. The caller adds the owners.
    pub fn findings(&self, cluster: &Cluster) -> Vec<Finding> {
        if cluster.defaults.upkeep().audit_guards_every.0.is_none() {
            return Vec::new();
        }
        let names =
            BTreeMap::from_iter(cluster.instances.values().map(|instance| (instance.uuid, &instance.name)));
        let mut findings = Vec::new();
        for StoredDenial { instance, script, text } in &self.denials {
            if let Some(name) = names.get(instance) {
                let text = format!("the guard {script} would deny it: {text}");
                findings.push(Finding::warning("instance", name.to_string(), VerifyCode::GuardAudit, text));
            }
        }
        let of_cluster =
            |text| Finding::warning("cluster", cluster.name.to_string(), VerifyCode::GuardAudit, text);
        if self.more_denials > 0 {
            let count = counted(self.more_denials, "more denial");
            findings
                .push(of_cluster(format!("the audit of the guards has found {count}: see gnt-hooks audit")));
        }
        for doubt in &self.doubts {
            findings.push(of_cluster(format!("the audit of the guards {doubt}")));
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ops::examples, params::Overrides, rehearse::Judgment, time_zone::DAY_MS};

    fn cluster() -> Cluster {
        let mut cluster = examples::cluster();
        cluster.defaults.upkeep = Overrides::from_pairs([("audit_guards_every", "1d")]).unwrap();
        cluster
    }

    /// Returns an audit in which one script has given these answers for web1.
    fn tally(cluster: &Cluster, judgments: impl IntoIterator<Item = Judgment>) -> AuditTally {
        let instance = &cluster.instances[&examples::instance_name("web1")];
        let mut tally = AuditTally::default();
        for judgment in judgments {
            tally.add(instance, &cluster.master, "global-pre.d/10-a", judgment);
        }
        tally.take_denials();
        tally
    }

    fn objects(audit: &GuardAudit, cluster: &Cluster) -> Vec<String> {
        audit.findings(cluster).into_iter().map(|finding| finding.object).collect()
    }

    #[test]
    fn a_denial_stands_until_its_script_allows_the_instance() {
        let (cluster, mut audit) = (cluster(), GuardAudit::default());
        assert!(audit.is_due(DAY_MS, 0));
        audit.record(&tally(&cluster, [Judgment::Denies("too large".to_owned())]), 0);
        assert_eq!(objects(&audit, &cluster), ["web1"]);
        assert!(!audit.is_due(DAY_MS, DAY_MS - 1) && audit.is_due(DAY_MS, DAY_MS));
        audit.record(&tally(&cluster, [Judgment::Unknown("it has timed out".to_owned())]), 0);
        assert_eq!(objects(&audit, &cluster), ["web1", "dev"]);
        audit.record(&tally(&cluster, [Judgment::Allows]), 0);
        assert!(audit.findings(&cluster).is_empty());
    }

    #[test]
    fn findings_are_bounded_and_end_with_their_instance_or_the_schedule() {
        let (mut cluster, mut audit) = (cluster(), GuardAudit::default());
        audit
            .record(&tally(&cluster, (0..300).map(|number| Judgment::Denies(format!("reason {number}")))), 0);
        let findings = audit.findings(&cluster);
        assert_eq!(findings.len(), AuditTally::KEPT_MAX + 1);
        assert!(findings[AuditTally::KEPT_MAX].text.contains("100 more denials"));
        assert!(audit.findings(&examples::cluster()).is_empty());
        cluster.instances.remove(&examples::instance_name("web1"));
        assert_eq!(objects(&audit, &cluster), ["dev"]);
    }
}
