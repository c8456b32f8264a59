//! Conversions of rehearsal reports between protobuf and core types.

use muster_core::rehearse::{
    CheckProgress, CheckStage, Decision, DecisionChange, Grade, Remark, Report, Summary,
};

use crate::v1::{self, rehearse_report::Report as Wire};

/// Bytes of a file in one message.
const PART_BYTES_MAX: usize = 1 << 20;

impl v1::SentFile {
    /// The file with these bytes, in as many parts as it takes: one if it is empty.
    pub fn with_parts(self, bytes: Vec<u8>) -> Vec<Self> {
        let parts = bytes.chunks(PART_BYTES_MAX).map(|data| Self { data: data.to_vec(), ..self.clone() });
        let parts: Vec<Self> = parts.collect();
        if parts.is_empty() { vec![self] } else { parts }
    }
}

impl From<Report> for v1::RehearseReport {
    fn from(report: Report) -> Self {
        let report = match report {
            Report::Begun { scripts, missing } => Wire::Begun(v1::RehearsalBegun { scripts, missing }),
            Report::Progress { done, of } => Wire::Progress(v1::RehearsalProgress { done, of }),
            Report::Decision(decision) => Wire::Decision(decision.into()),
            Report::Summary(summary) => Wire::Summary(summary.into()),
            Report::Remark(remark) => Wire::Remark(remark.into()),
            Report::Checks(progress) => Wire::Checks(progress.into()),
            Report::Answer { job, script, is_blind, obstacle } => Wire::Answer(v1::RehearsalAnswer {
                job_id: job,
                script: Some((*script).into()),
                is_blind,
                obstacle,
            }),
        };
        v1::RehearseReport { report: Some(report) }
    }
}

/// A report from the wire; `None` for what a newer node tells beside those that are known here, and for the end.
pub fn report_from_wire(wire: Wire) -> Option<Report> {
    Some(match wire {
        Wire::Begun(v1::RehearsalBegun { scripts, missing }) => Report::Begun { scripts, missing },
        Wire::Progress(v1::RehearsalProgress { done, of }) => Report::Progress { done, of },
        Wire::Decision(decision) => {
            let change = match decision.change() {
                v1::DecisionChange::WouldDeny => DecisionChange::WouldDeny,
                v1::DecisionChange::WouldAllow => DecisionChange::WouldAllow,
                v1::DecisionChange::NotJudged => DecisionChange::NotJudged,
                v1::DecisionChange::Unspecified => return None,
            };
            let v1::RehearsalDecision { script, job_id, job_summary, change: _, words } = decision;
            Report::Decision(Decision { script, job: job_id, job_summary, change, words })
        }
        Wire::Summary(summary) => {
            let v1::RehearsalSummary { script, cases, would_deny, would_allow, not_judged, outside } =
                summary;
            Report::Summary(Summary { script, cases, would_deny, would_allow, not_judged, outside })
        }
        Wire::Remark(remark) => {
            let grade = match remark.grade() {
                v1::RemarkGrade::Note => Grade::Note,
                v1::RemarkGrade::Advice => Grade::Advice,
                v1::RemarkGrade::Fault => Grade::Fault,
                v1::RemarkGrade::Unspecified => return None,
            };
            let v1::RehearsalRemark { grade: _, kind, scripts, text, details } = remark;
            Report::Remark(Remark { grade, kind, scripts, text, details })
        }
        Wire::Checks(checks) => {
            let stage = match checks.stage() {
                v1::RehearsalCheckStage::Scripts => CheckStage::Scripts,
                v1::RehearsalCheckStage::Jobs => CheckStage::Jobs,
                v1::RehearsalCheckStage::Unspecified => return None,
            };
            let v1::RehearsalChecks { stage: _, scripts_done, scripts, jobs, runs } = checks;
            Report::Checks(CheckProgress { stage, scripts_done, scripts, jobs, runs })
        }
        Wire::Answer(v1::RehearsalAnswer { job_id, script, is_blind, obstacle }) => {
            Report::Answer { job: job_id, script: Box::new(script?.try_into().ok()?), is_blind, obstacle }
        }
        Wire::Done(_) => return None,
    })
}

impl From<CheckProgress> for v1::RehearsalChecks {
    fn from(progress: CheckProgress) -> Self {
        let CheckProgress { stage, scripts_done, scripts, jobs, runs } = progress;
        let stage = match stage {
            CheckStage::Scripts => v1::RehearsalCheckStage::Scripts,
            CheckStage::Jobs => v1::RehearsalCheckStage::Jobs,
        };
        v1::RehearsalChecks { stage: stage.into(), scripts_done, scripts, jobs, runs }
    }
}

impl From<Decision> for v1::RehearsalDecision {
    fn from(decision: Decision) -> Self {
        let Decision { script, job, job_summary, change, words } = decision;
        let change = match change {
            DecisionChange::WouldDeny => v1::DecisionChange::WouldDeny,
            DecisionChange::WouldAllow => v1::DecisionChange::WouldAllow,
            DecisionChange::NotJudged => v1::DecisionChange::NotJudged,
        };
        v1::RehearsalDecision { script, job_id: job, job_summary, change: change.into(), words }
    }
}

impl From<Summary> for v1::RehearsalSummary {
    fn from(summary: Summary) -> Self {
        let Summary { script, cases, would_deny, would_allow, not_judged, outside } = summary;
        v1::RehearsalSummary { script, cases, would_deny, would_allow, not_judged, outside }
    }
}

impl From<Remark> for v1::RehearsalRemark {
    fn from(remark: Remark) -> Self {
        let Remark { grade, kind, scripts, text, details } = remark;
        let grade = match grade {
            Grade::Note => v1::RemarkGrade::Note,
            Grade::Advice => v1::RemarkGrade::Advice,
            Grade::Fault => v1::RemarkGrade::Fault,
        };
        v1::RehearsalRemark { grade: grade.into(), kind, scripts, text, details }
    }
}
