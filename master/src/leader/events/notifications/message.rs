//! The content of a notification.

use muster_core::{hooks::timestamp, model::Cluster};
use muster_host::wall_clock_ms;
use muster_proto::v1;
use serde_json::{Value, json};

pub(super) struct Message {
    pub(super) id: String,
    /// One line that starts with the cluster's name.
    pub(super) subject: String,
    pub(super) json: Value,
    pub(super) problem: Option<v1::Problem>,
}

impl Message {
    pub(super) fn of_event(cluster: &Cluster, event: &v1::Event) -> Self {
        Self::new(cluster, event.id.clone(), &event.summary(), event.json(), event.problem().cloned())
    }

    /// Returns a message about the target itself.
    pub(super) fn notice(cluster: &Cluster, kind: &str, id: impl std::fmt::Display, summary: &str) -> Self {
        let id = format!("{kind}-{id}");
        let json = json!({ "id": id, "type": kind, "time": timestamp(wall_clock_ms()), "summary": summary });
        Self::new(cluster, id, summary, json, None)
    }

    fn new(
        cluster: &Cluster,
        id: String,
        summary: &str,
        mut json: Value,
        problem: Option<v1::Problem>,
    ) -> Self {
        let subject = format!("[{}] {summary}", cluster.name);
        json["cluster"] = json!(cluster.name);
        json["text"] = json!(subject);
        Message { id, subject, json, problem }
    }

    /// Renders it as plain text.
    pub(super) fn body(&self) -> String {
        let Some(problem) = &self.problem else { return format!("{}\n", self.subject) };
        let (finding, is_closed) =
            (problem.finding.clone().unwrap_or_default(), problem.state() == v1::ProblemState::Closed);
        let line =
            |it: &v1::VerifyFinding| format!("{} {}: {} ({})", it.object_type, it.object, it.text, it.code);
        let mut parts = vec![self.subject.clone()];
        if !is_closed {
            parts.extend([line(&finding), format!("Remedy: {}", finding.remedy)]);
        }
        if !problem.consequences.is_empty() {
            let mut lines = vec![if is_closed { "Not yet resolved:" } else { "Consequences:" }.to_owned()];
            lines.extend(problem.consequences.iter().map(|it| format!("- {}", line(it))));
            lines.extend((problem.omitted > 0).then(|| format!("- and {} more", problem.omitted)));
            parts.push(lines.join("\n"));
        }
        let (since, time) = (timestamp(problem.started_ms), self.json["time"].as_str().unwrap_or_default());
        parts.push(format!("Problem {} since {since}\nEvent {} at {time}\n", problem.id, self.id));
        parts.join("\n\n")
    }
}
