//! Text output of `gnt-job info`.

use muster_client::words::scripts::{merged_reports, merged_results, outcome_cell, remark};
use muster_proto::v1::{Job, JobStatus, LogLevel, LogLine, NodeReport, Timings};

use super::{
    denial::{end_without_title, place_text, script_text},
    fields::some_text,
    jobs::FIELDS,
    list::Columns,
    text::{duration, rfc3339, visible, visible_line},
    words,
};

/// All about a job, what became of it first; `verbose` adds what is of interest to the authors of scripts.
pub(crate) fn render(job: &Job, verbose: bool) -> String {
    let dry_run = if job.dry_run { ", dry run" } else { "" };
    let parameters = match visible_line(&job.parameters) {
        text if text.is_empty() => text,
        text => format!(" ({text})"),
    };
    let title = visible_line(&job.title);
    let mut text = format!("Job {}: {title}{parameters}{dry_run}\n{}", job.id, state(job));
    text += &facts(job, verbose);
    let effects = job
        .approval
        .as_ref()
        .map_or_else(|| super::explain::effect_lines("effects", &job.effects), approval_text);
    text += &indented(&effects, 2);
    text += &undos(job);
    for (phase, reports) in [("pre", &job.pre), ("post", &job.post)] {
        if verbose || reports.iter().any(has_something_to_tell) {
            text += &format!("\n  {phase} hooks\n{}", indented(&matrix(&merged_reports(reports)), 4));
        }
        if verbose {
            text += &outputs(reports);
        }
    }
    text += &section("result", job.result.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    if verbose {
        text += &section("environment", job.env.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    }
    text + &log(job, verbose)
}

/// Shows who must approve a job, why, and all of its effects.
pub(crate) fn approval_text(approval: &muster_proto::v1::Approval) -> String {
    let mut text = String::new();
    for request in &approval.requests {
        let line = format!(
            "needs an approval by the group {}: {}: {}",
            request.group, request.script, request.words
        );
        text += &format!("{}\n", visible_line(&line));
    }
    if let Some(workflow) = approval.workflow_id {
        text += &format!(
            "job {} asks in advance; once it is approved, job {workflow} has these effects for real\n",
            approval.job_id
        );
    }
    text + &super::explain::effect_lines(&format!("effects {}", approval.digest), &approval.effects)
}

/// How the job ended, what it is doing, or what it waits for.
fn state(job: &Job) -> String {
    let status = words::status(job.status());
    match job.status() {
        JobStatus::Success | JobStatus::Unspecified => format!("  {status}\n"),
        JobStatus::Canceled => indented(&end_without_title(job), 2),
        JobStatus::Error => indented(&format!("error: {}", end_without_title(job)), 2),
        JobStatus::Queued => format!("  {status}, waiting for {}\n", visible_line(&job.waiting_for)),
        JobStatus::Waiting => format!("  {status} for {}\n", visible_line(&job.waiting_for)),
        JobStatus::Running | JobStatus::Canceling => format!("  {status}: {}\n", visible_line(&job.doing)),
    }
}

/// Who asked for it, when, and the like; what is empty is left to `--json`.
fn facts(job: &Job, verbose: bool) -> String {
    const ALWAYS: [&str; 12] = [
        "user",
        "caller",
        "project",
        "reason",
        "received_ts",
        "start_ts",
        "end_ts",
        "priority",
        "depends",
        "parent",
        "children",
        "archived",
    ];
    let is_shown = |name: &str| match name {
        "priority" => job.priority != 0,
        "archived" => job.archived,
        "deferral" => job.deferral.is_some(),
        _ => verbose || ALWAYS.contains(&name),
    };
    let mut text = some_text(FIELDS, job, is_shown);
    let timings = timings(&job.timings.unwrap_or_default());
    if !timings.is_empty() {
        text += &format!("  {:<12} {timings}\n", "timings:");
    }
    text
}

/// Whether a script ran, or did not although it is there, or nobody knows.
fn has_something_to_tell(report: &NodeReport) -> bool {
    report.result.as_ref().is_some_and(|result| !result.scripts.is_empty()) || !remark(report).is_empty()
}

fn log(job: &Job, verbose: bool) -> String {
    // The job's own error stands above.
    let error =
        job.error.as_ref().map(|error| format!("{}: {}", words::error_kind(error.kind()), error.message));
    let is_shown = |line: &&LogLine| {
        let is_known =
            line.is_detail || line.level() == LogLevel::Debug || error.as_ref() == Some(&line.text);
        verbose || !is_known
    };
    let lines = job.log.iter().filter(is_shown).map(|line| {
        let time_ms = if verbose { line.time_ms } else { line.time_ms / 1_000 * 1_000 };
        let (time, level) = (rfc3339(time_ms), words::level(line.level()));
        format!("    {time} {level:<7} {}\n", visible_line(&line.text))
    });
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("\n  log\n{lines}") }
}

/// What could not be undone, and whether it was repaired; the locks of a blocked job.
fn undos(job: &Job) -> String {
    let mut text = String::new();
    if let Some(call) = &job.blocked {
        text += &format!("  {:<12} {}\n", "holds:", call.locks.join(", "));
    }
    for undo in &job.failed_undos {
        let state = if undo.repaired { "repaired" } else { "not undone" };
        let place = place_text(&undo.step, &undo.node);
        text += &format!(
            "  {:<12} {} ({state}): {}\n",
            "failed undo:",
            visible_line(&place),
            visible_line(&undo.error)
        );
    }
    text
}

/// The parts that were reached: `locks 0 ms, pre hooks 41 ms, ...`.
fn timings(timings: &Timings) -> String {
    let parts: Vec<String> = [
        ("locks", timings.locks_ms),
        ("pre hooks", timings.pre_ms),
        ("steps", timings.steps_ms),
        ("commit", timings.commit_ms),
        ("post hooks", timings.post_ms),
    ]
    .into_iter()
    .filter_map(|(name, ms)| ms.map(|ms| format!("{name} {}", duration(ms))))
    .collect();
    parts.join(", ")
}

fn matrix(reports: &[NodeReport]) -> String {
    let mut names: Vec<&str> = Vec::new();
    for script in
        reports.iter().filter_map(|report| report.result.as_ref()).flat_map(|result| &result.scripts)
    {
        if !names.contains(&script.name.as_str()) {
            names.push(&script.name);
        }
    }
    // The order in which any node would run them (hook rule D5).
    names.sort_unstable();
    let remarks: Vec<String> = reports.iter().map(remark).collect();
    let with_remarks = remarks.iter().any(|remark| !remark.is_empty());
    let mut table = Columns::new(2);
    let titles = ["Node", "Time"].into_iter().chain(names.iter().copied());
    table.titles(titles.chain(with_remarks.then_some("Remark")));
    for (report, remark) in reports.iter().zip(remarks) {
        let cells = [report.node.clone(), duration(report.duration_ms)].into_iter();
        let scripts = names.iter().map(|name| cell(report, name));
        table.row(cells.chain(scripts).chain(with_remarks.then_some(remark)));
    }
    table.render(&vec![false; names.len() + 3])
}

fn cell(report: &NodeReport, name: &str) -> String {
    let scripts = report.result.as_ref().map(|result| result.scripts.as_slice()).unwrap_or_default();
    match scripts.iter().find(|script| script.name == name) {
        Some(script) => format!("{}, {}", outcome_cell(script), duration(script.duration_ms)),
        None => "-".to_owned(),
    }
}

fn outputs(reports: &[NodeReport]) -> String {
    let text =
        |(nodes, script): (String, _)| indented(&format!("{nodes}: {}", script_text(&script, &nodes)), 4);
    merged_results(reports).into_iter().map(text).collect()
}

fn section<'a>(title: &str, values: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut lines: Vec<String> =
        values.map(|(name, value)| indented(&format!("{name}={}\n", visible(value)), 4)).collect();
    lines.sort();
    if lines.is_empty() { String::new() } else { format!("\n  {title}\n{}", lines.concat()) }
}

fn indented(text: &str, blanks: usize) -> String {
    text.lines().map(|line| format!("{:blanks$}{line}\n", "")).collect()
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{
        BlockedCall, FailedUndo, HookResult, JobStatus, LogLine, ScriptResult, SkipReason, SkippedEntry,
        script_outcome::Kind,
    };

    use super::*;
    use muster_client::words::examples::script;

    fn report(node: &str, scripts: Vec<ScriptResult>) -> NodeReport {
        let result = HookResult { scripts, ..HookResult::default() };
        NodeReport { node: node.to_owned(), result: Some(result), duration_ms: 50, ..NodeReport::default() }
    }

    fn job() -> Job {
        let passed = || Kind::Passed(muster_proto::v1::script_outcome::Passed {});
        let mut skipping = report("node2", vec![script("10-check", passed(), b"fine\n", b"")]);
        if let Some(result) = &mut skipping.result {
            result.skipped =
                vec![SkippedEntry { name: "x.disabled".into(), reason: SkipReason::Disabled.into() }];
        }
        let silent = NodeReport {
            node: "node3".into(),
            not_reached: Some("connection refused".into()),
            ..NodeReport::default()
        };
        Job {
            id: 17,
            status: JobStatus::Success.into(),
            op_id: "OP_INSTANCE_START".into(),
            summary: "INSTANCE_START(web1)".into(),
            title: "start of web1".into(),
            uuid: "u".into(),
            user: "root".into(),
            started_ms: Some(1_000),
            ended_ms: Some(2_000),
            phase: "done".into(),
            pre: vec![
                report(
                    "node1",
                    vec![
                        script("20-b", Kind::FailedCode(40), b"", b""),
                        script("10-check", passed(), b"", b""),
                    ],
                ),
                skipping,
                silent,
            ],
            pre_nodes: vec!["node1".into(), "node2".into(), "node3".into()],
            timings: Some(Timings { locks_ms: Some(0), pre_ms: Some(41), ..Timings::default() }),
            log: vec![LogLine {
                time_ms: 1_500,
                level: 3,
                text: "node node3 could not be reached".into(),
                is_detail: false,
            }],
            committed: true,
            blocked: Some(BlockedCall {
                step: "stop guest web1".into(),
                node: "node2".into(),
                locks: vec!["instance:web1".into()],
            }),
            failed_undos: vec![FailedUndo {
                step: "start guest web1 on node2".into(),
                node: "node2".into(),
                error: "silent".into(),
                repaired: true,
            }],
            env: [("GANETI_CLUSTER".to_owned(), "dev".to_owned())].into(),
            ..Job::default()
        }
    }

    const GOLDEN: &str = "\
Job 17: start of web1
  success
  user:        root
  received_ts: 1970-01-01T00:00:00Z
  start_ts:    1970-01-01T00:00:01Z
  end_ts:      1970-01-01T00:00:02Z
  timings:     locks 0 ms, pre hooks 41 ms
  holds:       instance:web1
  failed undo: start guest web1 on node2 (repaired): silent

  pre hooks
    Node   Time   10-check   20-b            Remark
    node1  50 ms  ok, 41 ms  exit 40, 41 ms
    node2  50 ms  ok, 41 ms  -               skipped x.disabled (disabled)
    node3  0 ms   -          -               unreachable: connection refused

  log
    1970-01-01T00:00:01Z warning node node3 could not be reached
";

    #[test]
    fn the_matrix_shows_nodes_by_scripts() {
        assert_eq!(render(&job(), false), GOLDEN);
    }

    #[test]
    fn verbose_adds_output_and_environment() {
        let text = render(&job(), true);
        assert!(
            text.contains("    node2: 10-check: exit code 0, after 41 ms\n        stdout | fine\n"),
            "{text}"
        );
        assert!(text.contains("\n  environment\n    GANETI_CLUSTER=dev\n"), "{text}");
    }
}
