//! Problems and events: their wire form, and the JSON and the summary that commands and notifications share.

use muster_core::{
    hooks::timestamp,
    problems::{Finding, Problem},
    text::{counted, mark_dry_run},
};
use serde_json::{Value, json};

use crate::v1::{self, event::Kind};

impl From<&Finding> for v1::VerifyFinding {
    fn from(finding: &Finding) -> Self {
        v1::VerifyFinding {
            error: finding.error,
            object_type: finding.object_type.clone(),
            object: finding.object.clone(),
            code: finding.code.as_str().to_owned(),
            text: finding.text.clone(),
            script: None,
            title: finding.title().to_owned(),
            remedy: finding.remedy().to_owned(),
            condition: finding.condition.map_or("", |it| it.as_str()).to_owned(),
            project: finding.owner.as_ref().map(|it| it.project_name.clone()).unwrap_or_default(),
        }
    }
}

impl v1::VerifyFinding {
    pub fn severity(&self) -> &'static str {
        if self.error { "error" } else { "warning" }
    }

    fn json(&self) -> Value {
        json!({
            "code": self.code, "severity": self.severity(), "object_type": self.object_type, "object": self.object,
            "project": present(&self.project), "title": self.title, "text": self.text, "remedy": self.remedy,
        })
    }
}

fn present(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

impl v1::Problem {
    pub fn new(problem: &Problem, state: v1::ProblemState) -> Self {
        v1::Problem {
            id: problem.id.clone(),
            finding: Some((&problem.finding).into()),
            started_ms: problem.started_ms,
            consequences: problem.consequences.iter().map(Into::into).collect(),
            state: state.into(),
            silenced_until_ms: None,
            omitted: problem.omitted.try_into().unwrap_or(u32::MAX),
        }
    }

    pub fn state_name(&self) -> String {
        self.state().as_str_name().trim_start_matches("PROBLEM_STATE_").to_lowercase()
    }

    pub fn json(&self) -> Value {
        let mut value = self.finding.clone().unwrap_or_default().json();
        value["id"] = json!(present(&self.id));
        value["state"] = json!(self.state_name());
        value["started"] = json!((self.started_ms > 0).then(|| timestamp(self.started_ms)));
        value["silenced_until"] = json!(self.silenced_until_ms.map(timestamp));
        value["consequences"] = self.consequences.iter().map(v1::VerifyFinding::json).collect();
        value["omitted"] = json!(self.omitted);
        value
    }

    fn summary(&self) -> String {
        let finding = self.finding.clone().unwrap_or_default();
        let is_closed = self.state() == v1::ProblemState::Closed;
        let more = match self.consequences.len().saturating_add(self.omitted.try_into().unwrap_or(0)) {
            0 => String::new(),
            count => format!(" ({}{})", counted(count, "consequence"), if is_closed { " left" } else { "" }),
        };
        let state = if is_closed { "resolved" } else { finding.severity() };
        format!("{state}: {}: {}{more}", finding.title, finding.object)
    }
}

impl v1::Event {
    pub fn type_name(&self) -> &'static str {
        match &self.kind {
            Some(Kind::ProblemOpened(_)) => "problem_opened",
            Some(Kind::ProblemWorsened(_)) => "problem_worsened",
            Some(Kind::ProblemClosed(_)) => "problem_closed",
            Some(Kind::GuestChanged(_)) => "guest_changed",
            Some(Kind::JobSubmitted(_)) => "job_submitted",
            Some(Kind::JobEnded(_)) => "job_ended",
            Some(Kind::MasterChanged(_)) => "master_changed",
            None => "unknown",
        }
    }

    pub fn problem(&self) -> Option<&v1::Problem> {
        match self.kind.as_ref()? {
            Kind::ProblemOpened(it) | Kind::ProblemWorsened(it) | Kind::ProblemClosed(it) => Some(it),
            Kind::GuestChanged(_) | Kind::JobSubmitted(_) | Kind::JobEnded(_) | Kind::MasterChanged(_) => {
                None
            }
        }
    }

    /// Returns one line for people.
    pub fn summary(&self) -> String {
        match &self.kind {
            Some(Kind::ProblemOpened(it) | Kind::ProblemWorsened(it) | Kind::ProblemClosed(it)) => {
                it.summary()
            }
            Some(Kind::GuestChanged(it)) if it.status.is_empty() => format!("{} was removed", it.instance),
            Some(Kind::GuestChanged(it)) => {
                let before =
                    present(&it.previous_status).map(|was| format!(", was {was} on {}", it.previous_node));
                format!("{} is {} on {}{}", it.instance, it.status, it.node, before.unwrap_or_default())
            }
            Some(Kind::JobSubmitted(it) | Kind::JobEnded(it)) => {
                let what = format!("{}({})", it.operation.trim_start_matches("OP_"), it.target);
                let result = present(&it.result).unwrap_or("submitted");
                format!("job {} {} by {}: {result}", it.job, mark_dry_run(&what, it.dry_run), it.user)
            }
            Some(Kind::MasterChanged(it)) => match present(&it.previous_master) {
                Some(previous) if previous != it.master => format!("{} took over from {previous}", it.master),
                Some(_) | None => format!("the master started on {}", it.master),
            },
            None => "an event of a newer release".to_owned(),
        }
    }

    /// Returns the form that docs/monitoring/problems.md promises.
    pub fn json(&self) -> Value {
        let mut value = match &self.kind {
            Some(Kind::ProblemOpened(it) | Kind::ProblemWorsened(it) | Kind::ProblemClosed(it)) => {
                json!({ "problem": it.json() })
            }
            Some(Kind::GuestChanged(it)) => json!({ "guest": {
                "instance": it.instance, "uuid": it.uuid, "project": it.project, "node": it.node,
                "status": present(&it.status), "previous_node": present(&it.previous_node),
                "previous_status": present(&it.previous_status),
            }}),
            Some(Kind::JobSubmitted(it) | Kind::JobEnded(it)) => json!({ "job": {
                "id": it.job, "operation": it.operation, "target": it.target, "project": present(&it.project),
                "user": it.user, "result": present(&it.result), "dry_run": it.dry_run,
            }}),
            Some(Kind::MasterChanged(it)) => json!({ "master": {
                "node": it.master, "previous_node": present(&it.previous_master), "epoch": it.epoch,
            }}),
            None => json!({}),
        };
        value["id"] = json!(self.id);
        value["time"] = json!(timestamp(self.time_ms));
        value["type"] = json!(self.type_name());
        value["summary"] = json!(self.summary());
        value
    }
}
