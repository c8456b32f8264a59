//! Job summaries for the master's operator: a job's log lines (start, timing summary, end), and the files that record the
//! last failed job and the nodes that the last successful job worked on.

use crate::{
    engine::{Job, LogEntry, Outcome},
    hooks::{HookPhase, NodeReport, timestamp},
    names::NodeName,
    text::{counted, visible, visible_line},
};

/// Width of the names of parts, so that the numbers stand below each other.
const PART_WIDTH: usize = 32;

/// The line of a job that begins.
pub fn start_line(job: &Job) -> String {
    let verb = if job.started_ms.is_some() { "started" } else { "did not start" };
    format!("job {}: {} {verb}, requested by {}", job.id(), job.summary(), job.submission.user)
}

/// The lines that say where a job's time went; parts that it did not come to are left out.
pub fn timing_lines(job: &Job) -> Vec<String> {
    let timings = &job.timings;
    let before = job.started_ms.map(|started| started.saturating_sub(job.submission.context.now_ms));
    let for_jobs = before.map(|ms| ms.saturating_sub(timings.locks_ms.unwrap_or(0)));
    let mut lines = vec![format!("job {}: timing summary:", job.id())];
    let mut part = |name: &str, ms: Option<u64>, more: String| {
        let Some(ms) = ms else { return };
        lines.push(format!("job {}: {name:<PART_WIDTH$}: {ms:>10} ms{more}", job.id()));
    };
    part("queue, waiting for other jobs", for_jobs, String::new());
    part("locks, waiting for one or a slot", timings.locks_ms, String::new());
    part("pre hooks", timings.pre_ms, scripts_text(&job.pre));
    part("steps", timings.steps_ms, steps_text(job));
    part("commit", timings.commit_ms, String::new());
    part("post hooks", timings.post_ms, scripts_text(&job.post));
    part("end hooks", end_hooks_ms(job), scripts_text(&job.end));
    lines
}

/// The line of a job that is over.
pub fn end_line(job: &Job) -> String {
    let moment = |ms: Option<u64>| ms.map_or("never".to_owned(), timestamp);
    let took = match (job.started_ms, job.ended_ms) {
        (Some(started), Some(ended)) => format!(", {} ms", ended.saturating_sub(started)),
        (Some(_) | None, Some(_) | None) => String::new(),
    };
    format!(
        "job {}: {} ended: {} [started {}, ended {}]{took}",
        job.id(),
        job.summary(),
        end_word(job),
        moment(job.started_ms),
        moment(job.ended_ms)
    )
}

/// What the file of the last failure holds; none for a job that did not fail.
pub fn failure_text(job: &Job) -> Option<String> {
    match job.phase.outcome()? {
        Outcome::Error(error) => Some(format!("{}{}", comment(job), visible(&error.text()))),
        Outcome::Success | Outcome::Canceled => None,
    }
}

/// What the file of the nodes that a job worked on holds, to be sourced by bash; none for a job that changed nothing.
/// Nodes are named as hook variables and commands name them: a name stays what it is when the job removed its node.
pub fn updated_nodes_text(job: &Job, master: &NodeName) -> Option<String> {
    if *job.phase.outcome()? != Outcome::Success || job.submission.dry_run {
        return None;
    }
    let nodes = job.nodes_worked_on();
    let masters: Vec<&NodeName> = nodes.iter().filter(|node| *node == master).collect();
    let others: Vec<&NodeName> = nodes.iter().filter(|node| *node != master).collect();
    let all: Vec<&NodeName> = masters.iter().chain(&others).copied().collect();
    Some(format!(
        "{}MUSTER_MASTER_IDS={}\nMUSTER_UPDATED_NODE_IDS={}\nMUSTER_NODE_IDS={}\n",
        comment(job),
        bash_array(&masters),
        bash_array(&others),
        bash_array(&all)
    ))
}

fn bash_array(names: &[&NodeName]) -> String {
    let quoted: Vec<String> =
        names.iter().map(|name| format!("'{}'", name.as_str().replace('\'', "'\\''"))).collect();
    format!("({})", quoted.join(" "))
}

/// The first line of a file: which job it is about. One line, whatever the job's words hold.
fn comment(job: &Job) -> String {
    format!("# {}\n", visible_line(&end_line(job)))
}

fn end_word(job: &Job) -> String {
    match job.phase.outcome() {
        Some(Outcome::Success) => "success".to_owned(),
        Some(Outcome::Canceled) => "canceled".to_owned(),
        Some(Outcome::Error(error)) => format!("error ({})", error.kind.as_str()),
        None => job.phase.as_str().to_owned(),
    }
}

fn scripts_text(reports: &[NodeReport]) -> String {
    let scripts: usize = reports.iter().map(|report| report.scripts().len()).sum();
    format!(", {} on {}", counted(scripts, "script"), counted(reports.len(), "node"))
}

fn steps_text(job: &Job) -> String {
    let planned = job.prepared().map_or(0, |prepared| prepared.plan.steps.len());
    let nodes = counted(job.nodes_worked_on().len(), "node");
    format!(", {} of {planned} started, on {nodes}", job.steps_begun)
}

fn end_hooks_ms(job: &Job) -> Option<u64> {
    job.log.iter().find_map(|line| match &line.entry {
        LogEntry::Hooks { phase: HookPhase::Failed, duration_ms, .. } => Some(*duration_ms),
        LogEntry::Hooks { .. } | LogEntry::Text(_) | LogEntry::Script(_) | LogEntry::Step { .. } => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::{ErrorKind, JobError, JobPhase, Submission, Timings},
        hooks::Objection,
        names::InstanceName,
        ops::{InstanceStart, Op, examples},
    };

    const START_MS: u64 = 1_796_000_000_000;

    fn job(outcome: Outcome) -> Job {
        let instance = InstanceName::parse("db1").unwrap();
        let mut job = Job::new(Submission {
            context: crate::ops::SubmitContext { now_ms: START_MS - 30, ..examples::context() },
            ..Submission::example(12, Op::InstanceStart(InstanceStart::new(instance)))
        });
        job.started_ms = Some(START_MS);
        job.ended_ms = Some(START_MS + 700);
        job.timings = Timings { locks_ms: Some(10), pre_ms: Some(200), ..Timings::default() };
        job.phase = JobPhase::Done { outcome, prepared: None };
        job
    }

    #[test]
    fn a_jobs_lines() {
        let job = job(Outcome::Success);
        assert_eq!(start_line(&job), "job 12: INSTANCE_START(db1) started, requested by root");
        assert_eq!(
            timing_lines(&job),
            [
                "job 12: timing summary:",
                "job 12: queue, waiting for other jobs   :         20 ms",
                "job 12: locks, waiting for one or a slot:         10 ms",
                "job 12: pre hooks                       :        200 ms, 0 scripts on 0 nodes",
            ]
        );
        let end = end_line(&job);
        assert!(end.starts_with("job 12: INSTANCE_START(db1) ended: success [started 2026-"), "{end}");
        assert!(end.ends_with("Z], 700 ms"), "{end}");
        let mut never = job;
        never.started_ms = None;
        never.timings = Timings::default();
        assert!(start_line(&never).contains("did not start"));
        assert_eq!(timing_lines(&never), ["job 12: timing summary:"]);
        assert!(end_line(&never).contains("[started never, ended 2026-"));
    }

    #[test]
    fn the_last_failure_names_its_job_and_all_that_objected() {
        let objections = vec![Objection {
            node: NodeName::parse("node3").unwrap(),
            script: None,
            reason: Some("no room".to_owned()),
        }];
        let message = "denied by hooks on node3".to_owned();
        let error = JobError { kind: ErrorKind::Denied, message, objections, cause: None };
        let text = failure_text(&job(Outcome::Error(error.clone()))).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("# job 12: INSTANCE_START(db1) ended: error (denied) ["), "{text}");
        assert_eq!(lines[1..], ["denied: denied by hooks on node3", "node3: no room"]);
        assert_eq!(failure_text(&job(Outcome::Success)), None);
        assert_eq!(failure_text(&job(Outcome::Canceled)), None);
        let master = NodeName::parse("node1").unwrap();
        assert_eq!(updated_nodes_text(&job(Outcome::Error(error)), &master), None);
    }

    /// People show the file with `cat`, and a terminal does what it is told.
    #[test]
    fn the_last_failure_holds_no_escape_sequences_of_scripts_or_nodes() {
        let node = NodeName::parse("node3").unwrap();
        let reason = Some("\u{1b}]0;title\u{7}no room".to_owned());
        let objections = vec![Objection { node, script: None, reason }];
        let message = "node3 said: \u{1b}[2Jgone\rnow".to_owned();
        let error = JobError { kind: ErrorKind::Failed, message, objections, cause: None };
        let text = failure_text(&job(Outcome::Error(error))).unwrap();
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
        assert!(text.contains("gone\\rnow\n") && text.contains("no room"), "{text:?}");
    }

    #[test]
    fn the_nodes_worked_on_are_arrays_with_the_master_first() {
        let names: Vec<NodeName> =
            ["node1", "a.b", "node3"].map(|name| NodeName::parse(name).unwrap()).into();
        assert_eq!(bash_array(&names.iter().collect::<Vec<_>>()), "('node1' 'a.b' 'node3')");
        let text = updated_nodes_text(&job(Outcome::Success), &names[0]).unwrap();
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(lines, ["MUSTER_MASTER_IDS=()", "MUSTER_UPDATED_NODE_IDS=()", "MUSTER_NODE_IDS=()"]);
        let mut dry = job(Outcome::Success);
        dry.submission.dry_run = true;
        assert_eq!(updated_nodes_text(&dry, &names[0]), None);
    }
}
