//! Output of `gnt import ganeti check`.

use std::path::PathBuf;

use muster_core::{
    ganeti::{AdminState, Reason, SourceCluster, SourceInstance, Verdict},
    text::counted,
};
use serde_json::{Value, json};

use super::lint::{self, Report};

/// The results of a check.
pub(crate) struct Check {
    pub(crate) cluster: SourceCluster,
    pub(crate) instances: Vec<SourceInstance>,
    pub(crate) ports: Vec<Reason>,
    pub(crate) hooks_dir: PathBuf,
    pub(crate) hooks: Report,
}

/// Returns the words for a verdict, and the label of a reason for it.
fn words(verdict: Verdict) -> (&'static str, &'static str) {
    match verdict {
        Verdict::Live => ("live", "note"),
        Verdict::Reboot => ("with a reboot", "reboot"),
        Verdict::Refused => ("refused", "refused"),
    }
}

fn reasons(all: &[Reason]) -> String {
    let mut sorted = Vec::from_iter(all);
    sorted.sort_by_key(|it| std::cmp::Reverse(it.allows));
    sorted
        .iter()
        .map(|it| format!("  {}: {}\n    -> {}\n", words(it.allows).1, it.reason, it.remedy))
        .collect()
}

impl Check {
    pub(crate) fn count(&self, verdict: Verdict) -> usize {
        self.instances.iter().filter(|it| it.assessment.verdict() == verdict).count()
    }

    pub(crate) fn text(&self) -> String {
        let instance = |it: &SourceInstance| {
            format!(
                "{} on {}: {}\n{}",
                it.record.name,
                it.primary,
                words(it.assessment.verdict()).0,
                reasons(&it.assessment.0)
            )
        };
        let sections = [
            ("Instances", self.instances.iter().map(instance).collect()),
            ("Cluster settings", reasons(&self.cluster.notes.0)),
            ("Ports and addresses", reasons(&self.ports)),
            ("Hook scripts on this host", lint::findings_text(&self.hooks_dir, &self.hooks)),
        ];
        let mut text: String = sections
            .iter()
            .filter(|(_, body)| !body.is_empty())
            .map(|(title, body)| format!("{title}:\n{body}\n"))
            .collect();
        let counts = [Verdict::Live, Verdict::Reboot, Verdict::Refused]
            .map(|it| format!("{} {}", self.count(it), words(it).0));
        text += &format!(
            "{} has {}: {}\n",
            self.cluster.name,
            counted(self.instances.len(), "instance"),
            counts.join(", ")
        );
        if self.instances.iter().any(|it| {
            it.state == AdminState::Up && it.guest.is_none() && it.assessment.verdict() == Verdict::Live
        }) {
            text += "Not all running guests could be inspected from here; gnt import ganeti instance --live --dry-run does that.\n";
        }
        text
    }

    pub(crate) fn json(&self) -> Value {
        let instance = |it: &SourceInstance| {
            json!({
                "name": it.record.name,
                "node": it.primary,
                "verdict": it.assessment.verdict(),
                "reasons": it.assessment,
                "guest_inspected": it.guest.is_some(),
            })
        };
        json!({
            "cluster": self.cluster.name,
            "instances": Vec::from_iter(self.instances.iter().map(instance)),
            "settings": self.cluster.notes,
            "ports": self.ports,
            "hooks": lint::report_json(&self.hooks_dir, &self.hooks),
        })
    }
}
