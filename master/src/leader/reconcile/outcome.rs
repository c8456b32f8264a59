//! The outcome of a reconciler's job, with its error in one line.

use muster_core::{
    engine::{Ending, JobError, Outcome},
    hooks::Objection,
    text::visible_line,
};

use crate::driver::view::View;

/// The longest stored error; `gnt-job info` has all of it.
const ERROR_CHARS_MAX: usize = 400;

/// Returns how a job ended, or `None` while it is at work. One that is already archived counts as a
/// success: if it was none, its reconciler finds the same need again.
pub(crate) fn outcome(view: &View, id: u64) -> Option<Result<(), String>> {
    let canceled = || Err("the job was canceled".to_owned());
    if let Some(present) = view.job(id) {
        return present.job.phase.outcome().map(|outcome| match outcome {
            Outcome::Success => Ok(()),
            Outcome::Canceled => canceled(),
            Outcome::Error(error) => Err(error_line(error)),
        });
    }
    Some(match view.finished_job(id) {
        Some(job) if job.ending == Some(Ending::Canceled) => canceled(),
        Some(job) => job.error.as_deref().map_or(Ok(()), |error| Err(error_line(error))),
        None => Ok(()),
    })
}

fn error_line(error: &JobError) -> String {
    let objections = error.objections.iter().map(objection_text).collect::<Vec<_>>().join("; ");
    let text = if objections.is_empty() { error.message.clone() } else { format!("denied by {objections}") };
    let line = visible_line(&text.split_whitespace().collect::<Vec<_>>().join(" "));
    match line.char_indices().nth(ERROR_CHARS_MAX) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line,
    }
}

/// Names the script that denied, with the first line of its output.
pub(crate) fn objection_text(Objection { node, script, reason }: &Objection) -> String {
    let Some(script) = script else {
        return format!("the hooks on {node}: {}", reason.as_deref().unwrap_or("no reason was given"));
    };
    let output = [script.stderr.text(), script.stdout.text()];
    let first = output.iter().flat_map(|text| text.lines()).find(|line| !line.trim().is_empty());
    let words = first.map(|line| format!(": {line}")).unwrap_or_default();
    format!("{} on {node} ({}){words}", script.name, script.outcome.text())
}

#[cfg(test)]
mod tests {
    use muster_core::engine::ErrorKind;

    use super::*;

    #[test]
    fn an_error_becomes_one_bounded_line() {
        let line = |message| error_line(&JobError::new(ErrorKind::Failed, message));
        assert_eq!(line("qemu:\n  no \x1bmemory\n".to_owned()), "qemu: no \\u{1b}memory");
        assert_eq!(line("é".repeat(1000)), format!("{} ...", "é".repeat(ERROR_CHARS_MAX)));
    }
}
