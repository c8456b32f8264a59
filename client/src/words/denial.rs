//! Messages for a finished job: none for a success, the reason for a failure, and for a denial every objection with the
//! script's output.

use muster_core::ops::{ROWS, Row};
use muster_proto::v1::{
    BlockedCall, Captured, ErrorKind, Job, JobError, JobStatus, LogLevel, LogLine, Objection, ScriptResult,
};

use super::{
    grouping::{by_cause, by_key, distinct, masked},
    scripts::{merged, outcome_text},
    text::{captured_raw, duration, is_cut, visible, visible_line},
};

/// Most lines of one output stream that are shown here, half of them from its end, where scripts say why; `gnt-job info
/// --verbose` has more.
const LINES_MAX: usize = 200;
/// Stands for each job's own target in a message that several jobs share.
const TARGET: &str = "<name>";

/// Whether the job did what was asked.
pub fn succeeded(job: &Job) -> bool {
    match job.status() {
        JobStatus::Success => true,
        JobStatus::Unspecified
        | JobStatus::Queued
        | JobStatus::Waiting
        | JobStatus::Running
        | JobStatus::Canceling
        | JobStatus::Canceled
        | JobStatus::Error => false,
    }
}

/// The text for stderr at a job's end; empty for a success.
pub fn end_text(job: &Job) -> String {
    end_texts(std::slice::from_ref(job))
}

/// Returns the text for stderr after several jobs have finished. Jobs that failed for the same cause share one message.
pub fn end_texts(jobs: &[Job]) -> String {
    let failed = jobs.iter().filter(|job| !succeeded(job));
    let groups = by_key(failed.map(|job| (cause_key(job), job)));
    let failures = groups.iter().map(|(_, group)| failure_text(group));
    failures.chain(jobs.iter().map(undo_text)).collect()
}

/// Returns how a job ended without naming its operation: `denied by hooks on node2; ...`.
pub fn end_without_title(job: &Job) -> String {
    let (verdict, cause) = verdict_and_cause(job);
    verdict.with_cause(&cause)
}

/// Returns an error's message, followed by the node, script and output of each objection.
pub fn full_message(error: &JobError) -> String {
    let objections: String = merged(&error.objections).iter().map(objection_text).collect();
    format!("{}\n{objections}", error.message).trim_end().to_owned()
}

/// Returns a line of a job's log. The line with the job's error gets its [`full_message`].
pub fn full_log_line(job: &Job, line: &LogLine) -> String {
    let error = job.error.as_ref().filter(|_| line.level() == LogLevel::Error);
    let expand =
        |error: &JobError| Some(line.text.strip_suffix(&error.message)?.to_owned() + &full_message(error));
    error.and_then(expand).unwrap_or_else(|| line.text.clone())
}

/// The way in which a job did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Refused,
    Denied,
    Failed,
    /// Canceled, killed or interrupted; the cause starts with that word.
    Stopped,
}

impl Verdict {
    fn with_cause(self, cause: &str) -> String {
        match self {
            Verdict::Refused => format!("refused: {cause}"),
            Verdict::Failed => format!("failed: {cause}"),
            Verdict::Denied | Verdict::Stopped => cause.to_owned(),
        }
    }
}

/// Looks up a job's operation and target; `None` for an operation that only a newer master knows.
fn operation(job: &Job) -> Option<(&'static Row, &str)> {
    let row = ROWS.iter().find(|row| row.op_id == job.op_id)?;
    // The summary has the form `INSTANCE_START(web1)`.
    let (_, rest) = job.summary.split_once('(')?;
    Some((row, rest.strip_suffix(')')?))
}

/// Returns a key that is equal for jobs whose failures differ only in their target and their scripts' run times.
fn cause_key(job: &Job) -> (Option<u64>, &str, Verdict, String) {
    let (verdict, cause) = verdict_and_cause(&with_run_times(job, |_| 0));
    match operation(job) {
        Some((_, target)) => (None, job.op_id.as_str(), verdict, masked(&cause, target, TARGET)),
        None => (Some(job.id), job.op_id.as_str(), verdict, cause),
    }
}

/// Copies a job, setting the run time of each objecting script from the objection's index.
fn with_run_times(job: &Job, run_time_ms: impl Fn(usize) -> u64) -> Job {
    let mut job = job.clone();
    for (index, objection) in job.error.iter_mut().flat_map(|error| &mut error.objections).enumerate() {
        if let Some(script) = &mut objection.script {
            script.duration_ms = run_time_ms(index);
        }
    }
    job
}

fn run_time_ms(job: &Job, index: usize) -> Option<u64> {
    Some(job.error.as_ref()?.objections.get(index)?.script.as_ref()?.duration_ms)
}

/// Formats the message for jobs with the same [`cause_key`]. Each script is shown with its longest run time.
fn failure_text(jobs: &[&Job]) -> String {
    let Some(first) = jobs.first() else { return String::new() };
    let longest = |index: usize| jobs.iter().filter_map(|job| run_time_ms(job, index)).max().unwrap_or(0);
    let (verdict, mut cause) = verdict_and_cause(&with_run_times(first, longest));
    let ids: Vec<String> = jobs.iter().map(|job| job.id.to_string()).collect();
    let noun = if jobs.len() == 1 { "job" } else { "jobs" };
    let prefix = format!("error: {noun} {}", ids.join(", "));
    let Some((row, target)) = operation(first) else {
        let was = if verdict == Verdict::Failed { "" } else { "was " };
        return format!("{prefix}: {} {was}{}", visible_line(&first.title), verdict.with_cause(&cause));
    };
    let targets = distinct(jobs.iter().filter_map(|job| operation(job)).map(|(_, target)| target));
    if targets.len() > 1 {
        cause = masked(&cause, target, TARGET);
    }
    let action = visible_line(&row.action_on(&targets.join(", ")));
    match verdict {
        Verdict::Refused | Verdict::Denied => format!("{prefix}: cannot {action}: {cause}"),
        Verdict::Failed => format!("{prefix}: failed to {action}: {cause}"),
        Verdict::Stopped => format!("{prefix}: the attempt to {action} was {cause}"),
    }
}

/// Formats a job's unrepaired undo failures, one line for each cause.
fn undo_text(job: &Job) -> String {
    let left = job.failed_undos.iter().filter(|undo| !undo.repaired);
    let problems = left.map(|undo| {
        (format!("\"{}\"", visible_line(&place_text(&undo.step, &undo.node))), visible(&undo.error))
    });
    let id = job.id;
    by_cause(problems)
        .iter()
        .map(|line| format!("error: job {id}: could not undo {line}; to retry, run `gnt-job repair {id}`\n"))
        .collect()
}

/// Classifies a job that did not succeed. The cause ends with a newline and includes all objections.
fn verdict_and_cause(job: &Job) -> (Verdict, String) {
    let Some(error) = &job.error else {
        return (Verdict::Stopped, if job.killed { killed_text(job) } else { "canceled\n".to_owned() });
    };
    let message = visible(&error.message);
    let (verdict, mut cause) = match error.kind() {
        ErrorKind::Refused => (Verdict::Refused, format!("{message}\n")),
        ErrorKind::Denied => (Verdict::Denied, format!("{message}; nothing was changed\n")),
        ErrorKind::Failed if job.status() == JobStatus::Canceled => {
            (Verdict::Stopped, format!("canceled: {message}\n"))
        }
        ErrorKind::Failed | ErrorKind::Unspecified => (Verdict::Failed, format!("{message}\n")),
        ErrorKind::Interrupted => (Verdict::Stopped, format!("interrupted: {message}\n")),
    };
    for objection in merged(&error.objections) {
        cause += &objection_text(&objection);
    }
    (verdict, cause)
}

/// Describes the state in which a kill left a job.
fn killed_text(job: &Job) -> String {
    let id = job.id;
    let stays = if job.committed { "; its changes remain in effect" } else { "" };
    let Some(call) = &job.blocked else { return format!("killed{stays}\n") };
    let node = if call.node.is_empty() { "the node" } else { &call.node };
    format!(
        "killed, and the job is blocked: no node confirmed that \"{}\" has stopped; the job holds {} until {node} responds \
         or `gnt-job repair {id}` releases the locks\n",
        visible_line(&blocked_text(call)),
        call.locks.join(", "),
    )
}

/// One objection: node, script, outcome, time, and what it wrote.
fn objection_text(objection: &Objection) -> String {
    let mut text = format!("  {}: ", objection.node);
    match &objection.script {
        Some(script) => {
            text += &script_text(script, &objection.node);
            if let Some(reason) = &objection.reason {
                text += &format!("    {}\n", visible_line(reason));
            }
        }
        None => {
            text += &format!("{}\n", visible_line(objection.reason.as_deref().unwrap_or("no reason given")))
        }
    }
    text
}

/// A script's result in lines; the first is to follow the node's name.
pub fn script_text(script: &ScriptResult, node: &str) -> String {
    visible(&script_text_raw(script, node))
}

/// Returns the same lines with the script's output unescaped. Not for display.
pub fn script_text_raw(script: &ScriptResult, node: &str) -> String {
    let mut text = format!(
        "{}: {}, after {}\n",
        visible_line(&script.name),
        visible_line(&outcome_text(script)),
        duration(script.duration_ms)
    );
    for note in &script.notes {
        text += &format!("    note: {}\n", visible_line(note));
    }
    let before = text.len();
    for (name, output) in [("stdout", &script.stdout), ("stderr", &script.stderr)] {
        if let Some(output) = output {
            text += &stream_text(name, output, node);
        }
    }
    if text.len() == before {
        text += "    (no output)\n";
    }
    text
}

/// One output stream, each line marked with the stream's name.
fn stream_text(name: &str, output: &Captured, node: &str) -> String {
    let whole = captured_raw(output);
    let mut lines: Vec<&str> = whole.lines().collect();
    let is_long = lines.len() > LINES_MAX;
    if is_long {
        lines.splice(LINES_MAX / 2..lines.len() - LINES_MAX / 2, ["[lines omitted]"]);
    }
    let mut text: String = lines.into_iter().map(|line| format!("    {name} | {line}\n")).collect();
    if (is_long || is_cut(output)) && !output.path.is_empty() {
        text += &format!("    full {name} on {node}: {}\n", visible_line(&output.path));
    }
    text
}

/// For example `stop guest web1 on node2`.
pub fn blocked_text(call: &BlockedCall) -> String {
    place_text(&call.step, &call.node)
}

/// A call and where it goes; its own words may name the node already.
pub fn place_text(step: &str, node: &str) -> String {
    if node.is_empty() || step.contains(node) { step.to_owned() } else { format!("{step} on {node}") }
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{FailedUndo, script_outcome::Kind};

    use super::{
        super::examples::{denied, script},
        *,
    };

    #[test]
    fn r1_a_denial_names_every_node_script_and_what_it_wrote() {
        assert_eq!(
            end_text(&denied()),
            "\
error: job 17: cannot start web1: denied by hooks on node1, node2; nothing was changed
  node1: 10-check: exit code 3, after 41 ms
    stdout | asked
    stdout | for web1
    stderr | not \\u{1b}[1mallowed
  node2: 20-limit: timed out after 1 s, killed, after 41 ms
    (no output)
  node2: 30-large: killed by signal 9, after 41 ms
    note: a child was left behind
    stdout | begin
    stdout | 
    stdout | [cut: 999990 bytes]
    stdout | end
    full stdout on node2: /var/lib/muster/node/runs/1.out
  node2: could not read the directory
"
        );
    }

    #[test]
    fn a_long_outputs_end_is_shown() {
        let lines: String = (1..=1000).map(|number| format!("line {number}\n")).collect();
        let long = script("10-check", Kind::FailedCode(1), lines.as_bytes(), b"");
        let text = script_text(&long, "node1");
        assert!(text.contains("| line 100\n    stdout | [lines omitted]\n    stdout | line 901\n"), "{text}");
        assert!(
            text.ends_with("| line 1000\n    full stdout on node1: /var/lib/muster/node/runs/1.out\n"),
            "{text}"
        );
    }

    fn failed_start(id: u64, name: &str, kind: ErrorKind, message: &str) -> Job {
        let error = JobError {
            kind: kind.into(),
            message: message.to_owned(),
            objections: Vec::new(),
            cause: None,
            info: None,
        };
        Job { id, summary: format!("INSTANCE_START({name})"), error: Some(error), ..denied() }
    }

    #[test]
    fn a_failure_names_the_action() {
        for (kind, expected) in [
            (ErrorKind::Refused, "cannot start web1: why"),
            (ErrorKind::Failed, "failed to start web1: why"),
            (ErrorKind::Interrupted, "the attempt to start web1 was interrupted: why"),
        ] {
            assert_eq!(
                end_text(&failed_start(5, "web1", kind, "why")),
                format!("error: job 5: {expected}\n")
            );
        }
        let canceled = Job { status: JobStatus::Canceled.into(), error: None, ..denied() };
        assert_eq!(end_text(&canceled), "error: job 17: the attempt to start web1 was canceled\n");
        assert_eq!(end_without_title(&canceled), "canceled\n");
    }

    #[test]
    fn jobs_with_the_same_cause_share_a_line() {
        let jobs = [
            failed_start(4, "web1", ErrorKind::Refused, "web1 is already running"),
            failed_start(5, "db1", ErrorKind::Refused, "db1 has no disks"),
            failed_start(6, "web2", ErrorKind::Refused, "web2 is already running"),
            failed_start(7, "web3", ErrorKind::Failed, "web3 is already running"),
            Job { id: 8, status: JobStatus::Success.into(), ..Job::default() },
        ];
        let expected = "\
error: jobs 4, 6: cannot start web1, web2: <name> is already running
error: job 5: cannot start db1: db1 has no disks
error: job 7: failed to start web3: web3 is already running
";
        assert_eq!(end_texts(&jobs), expected);
    }

    #[test]
    fn equal_denials_are_grouped_with_the_longest_run_time() {
        let denial = |id: u64, name: &str, ms: u64| {
            let script = Some(script("10-check", Kind::FailedCode(3), b"no\n", b""));
            let mut job = failed_start(id, name, ErrorKind::Denied, "denied by hooks on node1");
            job.error.as_mut().unwrap().objections.push(Objection {
                node: "node1".to_owned(),
                script,
                reason: None,
            });
            with_run_times(&job, |_| ms)
        };
        let expected = "\
error: jobs 4, 5: cannot start web1, web2: denied by hooks on node1; nothing was changed
  node1: 10-check: exit code 3, after 30 ms
    stdout | no
";
        assert_eq!(end_texts(&[denial(4, "web1", 20), denial(5, "web2", 30)]), expected);
    }

    #[test]
    fn unknown_operations_use_their_title_and_are_not_grouped() {
        let unknown = |id: u64| Job {
            op_id: "OP_FUTURE".to_owned(),
            ..failed_start(id, "web1", ErrorKind::Failed, "why")
        };
        let expected = "error: job 4: start of web1 failed: why\nerror: job 5: start of web1 failed: why\n";
        assert_eq!(end_texts(&[unknown(4), unknown(5)]), expected);
    }

    #[test]
    fn other_ends() {
        let end = |status: JobStatus, error: Option<(ErrorKind, &str)>| {
            end_text(&Job {
                id: 5,
                title: "start of web1".to_owned(),
                status: status.into(),
                error: error.map(|(kind, message)| JobError {
                    cause: None,
                    info: None,
                    kind: kind.into(),
                    message: message.to_owned(),
                    objections: Vec::new(),
                }),
                ..Job::default()
            })
        };
        assert_eq!(end(JobStatus::Success, None), "");
        assert_eq!(end(JobStatus::Canceled, None), "error: job 5: start of web1 was canceled\n");
        let refused = Some((ErrorKind::Refused, "no node \"node9\""));
        assert_eq!(
            end(JobStatus::Error, refused),
            "error: job 5: start of web1 was refused: no node \"node9\"\n"
        );
        let undo = FailedUndo {
            step: "create sda".into(),
            node: "node2".into(),
            error: "disk full".into(),
            repaired: false,
        };
        let good = FailedUndo { repaired: true, ..undo.clone() };
        let job = Job {
            id: 5,
            status: JobStatus::Success.into(),
            failed_undos: vec![undo, good],
            ..Job::default()
        };
        assert_eq!(
            end_text(&job),
            "error: job 5: could not undo \"create sda on node2\": disk full; to retry, run `gnt-job repair 5`\n"
        );
    }

    #[test]
    fn a_killed_jobs_end_says_so_and_what_stays() {
        let title = "start of web1".to_owned();
        let killed = Job { id: 5, title, status: JobStatus::Canceled.into(), killed: true, ..Job::default() };
        assert_eq!(end_text(&killed), "error: job 5: start of web1 was killed\n");
        let committed = Job { committed: true, ..killed.clone() };
        assert_eq!(
            end_text(&committed),
            "error: job 5: start of web1 was killed; its changes remain in effect\n"
        );
        let call = BlockedCall {
            step: "stop guest web1".into(),
            node: "node2".into(),
            locks: vec!["instance:web1".into(), "node:node2".into()],
        };
        let blocked = Job { blocked: Some(call), ..killed };
        assert_eq!(
            end_text(&blocked),
            "error: job 5: start of web1 was killed, and the job is blocked: no node confirmed that \"stop guest web1 on node2\" \
             has stopped; the job holds instance:web1, node:node2 until node2 responds or `gnt-job repair 5` releases the locks\n"
        );
    }
}
