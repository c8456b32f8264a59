//! Messages for a finished job: none for a success, the reason for a failure, and for a denial every objection with the
//! script's output.

use muster_proto::v1::{BlockedCall, Captured, ErrorKind, Job, JobError, JobStatus, Objection, ScriptResult};

use super::{
    scripts::outcome_text,
    text::{captured_raw, duration, is_cut, visible, visible_line},
};

/// Most lines of one output stream that are shown here, half of them from its end, where scripts say why; `gnt-job info
/// --verbose` has more.
const LINES_MAX: usize = 200;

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
    let mut text = String::new();
    if !succeeded(job) {
        text += &format!("error: job {}: {} {}", job.id, visible_line(&job.title), how_text(job));
    }
    for undo in job.failed_undos.iter().filter(|undo| !undo.repaired) {
        text += &format!(
            "error: could not undo: {}: {}; gnt-job repair {} tries again\n",
            place_text(&undo.step, &undo.node),
            visible(&undo.error),
            job.id
        );
    }
    text
}

/// The same without the title, as a description of the job has it already: `denied by hooks on node2; ...`.
pub fn end_without_title(job: &Job) -> String {
    let how = how_text(job);
    how.strip_prefix("was ").unwrap_or(&how).to_owned()
}

/// How a job ended that did not do what was asked, after its title: `was denied by hooks on node2; ...`.
fn how_text(job: &Job) -> String {
    match &job.error {
        Some(error) => error_text(job, error),
        None if job.killed => killed_text(job),
        None => "was canceled\n".to_owned(),
    }
}

/// What a kill left of a job.
fn killed_text(job: &Job) -> String {
    let id = job.id;
    let stays = if job.committed { "; its changes remain in effect" } else { "" };
    let Some(call) = &job.blocked else { return format!("was killed{stays}\n") };
    let place = if call.node.is_empty() { "it" } else { &call.node };
    format!(
        "was killed, and is blocked: no node confirmed the end of: {}; it holds {} until {place} answers or \
         `gnt-job repair {id}` gives it up\n",
        visible_line(&blocked_text(call)),
        call.locks.join(", "),
    )
}

fn error_text(job: &Job, error: &JobError) -> String {
    let message = visible(&error.message);
    let mut text = match error.kind() {
        ErrorKind::Refused => format!("was refused: {message}\n"),
        ErrorKind::Denied => format!("was {message}; nothing was changed\n"),
        ErrorKind::Failed if job.status() == JobStatus::Canceled => format!("was canceled: {message}\n"),
        ErrorKind::Failed | ErrorKind::Unspecified => format!("failed: {message}\n"),
        ErrorKind::Interrupted => format!("was interrupted: {message}\n"),
    };
    for objection in &error.objections {
        text += &objection_text(objection);
    }
    text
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
error: job 17: start of web1 was denied by hooks on node1, node2; nothing was changed
  node1: 10-check: exit code 3, after 41 ms
    stdout | asked
    stdout | for web1
    stderr | not \\u{1b}[1mallowed
  node2: 20-limit: over its time limit of 1 s, ended, after 41 ms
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

    #[test]
    fn other_ends() {
        let end = |status: JobStatus, error: Option<(ErrorKind, &str)>| {
            end_text(&Job {
                id: 5,
                title: "start of web1".to_owned(),
                status: status.into(),
                error: error.map(|(kind, message)| JobError {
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
            made_good: false,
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
            "error: could not undo: create sda on node2: disk full; gnt-job repair 5 tries again\n"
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
            "error: job 5: start of web1 was killed, and is blocked: no node confirmed the end of: stop guest web1 on node2; it holds \
             instance:web1, node:node2 until node2 answers or `gnt-job repair 5` gives it up\n"
        );
    }
}
