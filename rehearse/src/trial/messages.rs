//! Turns findings into messages, with the differences that show them.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    rehearse::{
        Answer, Content, Difference, Entry, Finding, Grade, IgnoreReason, Outside, Problem, Remark, ScriptId,
        Subject,
    },
    text::visible_line,
};

use crate::rehearsal::{RehearsalError, ScratchMachine};

/// Differences that are told of a finding, and lines of each file.
const DIFFERENCES_MAX: usize = 5;
const LINES_MAX: usize = 3;
/// Characters of such a line.
const LINE_CHARS_MAX: usize = 120;

/// The names of scripts and of their jobs.
#[derive(Debug, Default)]
pub(super) struct ScriptNames(BTreeMap<ScriptId, (String, String)>);

impl ScriptNames {
    /// A script as `DIRECTORY/NAME`, and the job that it runs for.
    pub(super) fn insert(&mut self, id: ScriptId, script: String, job: &str) {
        self.0.insert(id, (script, job.to_owned()));
    }

    fn script(&self, id: ScriptId) -> &str {
        self.0.get(&id).map_or("?", |(script, _)| script)
    }
    /// With its job, where two of them have to be told apart.
    fn whole(&self, id: ScriptId) -> String {
        self.0.get(&id).map_or_else(|| "?".to_owned(), |(script, job)| format!("{script} for {job}"))
    }

    /// Lists each script once, as in `a, b and c`, and counts them.
    fn list(&self, ids: &[ScriptId]) -> (String, usize) {
        let names: BTreeSet<&str> = ids.iter().map(|id| self.script(*id)).collect();
        let names: Vec<&str> = names.into_iter().collect();
        let text = match names.split_last() {
            Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
            Some(_) | None => names.concat(),
        };
        (text, names.len())
    }

    /// Two of them by what they don't have in common; the script, if that is their jobs.
    fn pair(&self, one: ScriptId, other: ScriptId) -> (Option<&str>, [String; 2]) {
        match (self.0.get(&one), self.0.get(&other)) {
            (Some((script, job)), Some((other_script, other_job))) if script == other_script => {
                (Some(script), [job.clone(), other_job.clone()])
            }
            (Some((script, job)), Some((other_script, other_job))) if job == other_job => {
                (None, [script.clone(), other_script.clone()])
            }
            (_, _) => (None, [self.whole(one), self.whole(other)]),
        }
    }
}

/// How the two ends of a finding came about.
struct Ends {
    one: String,
    other: String,
}

impl Ends {
    fn new(one: impl Into<String>, other: impl Into<String>) -> Self {
        Ends { one: one.into(), other: other.into() }
    }
}

/// What a copy of the machine did not show to a script.
pub(super) fn outside_words(outside: &Outside) -> String {
    match outside {
        Outside::Socket(path) => format!("the daemon at {}", path.display()),
        Outside::Network(address) => format!("the network ({address})"),
        Outside::Clock => "the time of day".to_owned(),
        Outside::Processes => "the processes of this machine".to_owned(),
        Outside::Device(path) => format!("the device or setting {}", path.display()),
    }
}

pub(super) fn remark(
    finding: &Finding,
    names: &ScriptNames,
    rehearsal: &mut ScratchMachine,
) -> Result<Remark, RehearsalError> {
    let (kind, scripts, text, ends) = told(finding, names);
    let mut details = Vec::new();
    if let Problem::Order { before, .. } = &finding.problem
        && !before.is_empty()
    {
        let before: Vec<String> = before.iter().map(|script| names.whole(*script)).collect();
        details.push(format!("after {}", before.join(", ")));
    }
    for difference in finding.differences.iter().take(DIFFERENCES_MAX) {
        details.extend(detail(difference, names, &ends, rehearsal)?);
    }
    let more = finding.differences.len().saturating_sub(DIFFERENCES_MAX);
    if more > 0 {
        details.push(format!("and {more} more"));
    }
    let scripts: BTreeSet<String> = scripts.iter().map(|script| names.script(*script).to_owned()).collect();
    Ok(Remark {
        grade: finding.grade,
        kind: kind.to_owned(),
        scripts: scripts.into_iter().collect(),
        text,
        details,
    })
}

/// Returns the finding's kind, its scripts, its message, and labels for its two results. The message starts with a script's name.
fn told(finding: &Finding, names: &ScriptNames) -> (&'static str, Vec<ScriptId>, String, Ends) {
    match &finding.problem {
        Problem::Order { scripts: [one, other], .. } => {
            let (script, [first, second]) = names.pair(*one, *other);
            let text = match script {
                Some(script) => format!(
                    "{script} depends on the order of jobs: the result differs if {first} or {second} is first"
                ),
                None => format!(
                    "{first} and {second} depend on their order: the result differs if they are swapped"
                ),
            };
            let ends = Ends::new(format!("with {first} first"), format!("with {second} first"));
            ("order", vec![*one, *other], text, ends)
        }
        Problem::Race { scripts: [one, other] } => {
            let text = match names.pair(*one, *other) {
                (Some(script), [first, second]) => format!(
                    "{script} rewrites a file without a lock: when it runs for {first} and {second} at the same time, a \
                     change can be lost"
                ),
                (None, [first, second]) => format!(
                    "{first} and {second} rewrite the same file without a common lock: when they run at the same time, \
                     a change can be lost"
                ),
            };
            ("race", vec![*one, *other], text, Ends::new("with one change", "with both"))
        }
        Problem::SecondRun => {
            let scripts: Vec<ScriptId> = finding.differences.iter().map(|it| it.script).collect();
            let text = second_run_text(finding.grade, names, &scripts);
            ("second-run", scripts, text, Ends::new("after one run", "after two runs"))
        }
        Problem::Killed { script, .. } => {
            let text = format!(
                "{} does not recover from a crash: killed halfway and run again, it gives a different result",
                names.script(*script)
            );
            ("killed", vec![*script], text, Ends::new("without a crash", "after a crash"))
        }
        Problem::Undone { script, by } => {
            let (script_name, by_name) = (names.script(*script), names.script(*by));
            let text = format!("{by_name} undoes the work of {script_name}");
            let ends = Ends::new("at the end", format!("if {script_name} ran once more"));
            ("undone", vec![*script, *by], text, ends)
        }
        Problem::NeedsPre { post, made } => {
            let made: BTreeSet<String> = made
                .iter()
                .map(|(script, path)| format!("{} from {}", path.display(), names.script(*script)))
                .collect();
            let made: Vec<String> = made.into_iter().take(DIFFERENCES_MAX).collect();
            let needs =
                if made.is_empty() { String::new() } else { format!(" (it accesses {})", made.join(", ")) };
            let text = format!("{} depends on pre scripts{needs}", names.script(*post));
            ("needs-pre", vec![*post], text, Ends::new("after pre scripts", "without them"))
        }
        Problem::NotAllTried { scripts } => {
            let text = format!(
                "{} could not be checked completely: there are too many situations to try",
                names.list(scripts).0
            );
            ("not-all-tried", scripts.clone(), text, Ends::new("", ""))
        }
    }
}

fn second_run_text(grade: Grade, names: &ScriptNames, scripts: &[ScriptId]) -> String {
    let (list, count) = names.list(scripts);
    let verb = if count == 1 { "is" } else { "are" };
    match grade {
        Grade::Note => format!("{list} {verb} not strictly idempotent, but these differences are harmless"),
        Grade::Advice | Grade::Fault => format!(
            "{list} {verb} not idempotent: a second run with the same environment changes the result (a restarted job may run \
             its scripts again)"
        ),
    }
}

fn detail(
    difference: &Difference,
    names: &ScriptNames,
    ends: &Ends,
    rehearsal: &mut ScratchMachine,
) -> Result<Vec<String>, RehearsalError> {
    let why = match difference.excuse {
        Some(IgnoreReason::LineOrder) => " (the same lines in a different order)",
        Some(IgnoreReason::LinesAgain) => " (its lines are appended again)",
        Some(IgnoreReason::OtherEachRun) => " (differs on every run)",
        None => "",
    };
    let Ends { one: at_one, other: at_other } = ends;
    let (path, one, other) = match &difference.subject {
        Subject::Answer { one, other } => {
            let script = names.script(difference.script);
            return Ok(vec![format!(
                "{script}: {} {at_one}, {} {at_other}{why}",
                answer_words(*one),
                answer_words(*other)
            )]);
        }
        Subject::Path { path, one, other } => (path, one, other),
    };
    let path = path.display();
    let mut lines = vec![match (kind(one), kind(other)) {
        (one, other) if one == other => format!("{path}{why}"),
        (one, other) => format!("{path}: {one} {at_one}, {other} {at_other}{why}"),
    }];
    if let (Some(one), Some(other), None) = (parts(one), parts(other), difference.excuse) {
        let (one, other) = (text(&one, rehearsal)?, text(&other, rehearsal)?);
        for (own, others, at) in [(&one, &other, at_one), (&other, &one, at_other)] {
            let others: BTreeSet<&str> = others.lines().collect();
            let only = own.lines().filter(|line| !others.contains(line)).take(LINES_MAX);
            lines.extend(only.map(|line| {
                let line: String = visible_line(line).chars().take(LINE_CHARS_MAX).collect();
                format!("    only {at}: {line}")
            }));
        }
    }
    Ok(lines)
}

fn answer_words(answer: Answer) -> String {
    match answer {
        Answer::Exit(code) => format!("exit code {code}"),
        Answer::Signal(signal) => format!("killed by signal {signal}"),
        Answer::TimeLimit => "timed out".to_owned(),
        Answer::NotExecuted => "not executable".to_owned(),
    }
}

fn kind(entry: &Entry) -> String {
    match entry {
        Entry::Nothing => "missing".to_owned(),
        Entry::Directory { mode, .. } => format!("a directory (mode {mode:o})"),
        Entry::Link { .. } => "a link".to_owned(),
        Entry::File { mode, .. } => format!("a file (mode {mode:o})"),
        Entry::Special { .. } => "a socket, pipe or device".to_owned(),
    }
}

fn parts(entry: &Entry) -> Option<Vec<Content>> {
    match entry {
        Entry::File { content, appended, .. } => {
            Some([*content].into_iter().chain(appended.iter().copied()).collect())
        }
        Entry::Link { target } => Some(vec![*target]),
        Entry::Nothing | Entry::Directory { .. } | Entry::Special { .. } => None,
    }
}

fn text(parts: &[Content], rehearsal: &mut ScratchMachine) -> Result<String, RehearsalError> {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.extend(rehearsal.read(*part)?);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: ScriptId = ScriptId(0);
    const MAIL: ScriptId = ScriptId(1);
    const COUNT_OF_OTHER_JOB: ScriptId = ScriptId(2);

    fn names() -> ScriptNames {
        let mut names = ScriptNames::default();
        names.insert(COUNT, "d/20-count".to_owned(), "ADD(web1)");
        names.insert(MAIL, "d/30-mail".to_owned(), "ADD(web1)");
        names.insert(COUNT_OF_OTHER_JOB, "d/20-count".to_owned(), "ADD(web2)");
        names
    }

    fn finding(grade: Grade, problem: Problem, scripts: [ScriptId; 2]) -> Finding {
        let subject = Subject::Answer { one: Answer::Exit(0), other: Answer::Exit(1) };
        let differences = scripts.map(|script| Difference { script, subject: subject.clone(), excuse: None });
        Finding { grade, problem, differences: differences.to_vec() }
    }

    /// Returns a problem of the next kind. The match is exhaustive, so a new kind has to be added here.
    fn next_kind(problem: &Problem, scripts: [ScriptId; 2]) -> Option<Problem> {
        let [one, other] = scripts;
        Some(match problem {
            Problem::SecondRun => Problem::Order { before: Vec::new(), scripts },
            Problem::Order { .. } => Problem::Race { scripts },
            Problem::Race { .. } => Problem::Killed { script: one, write: 2 },
            Problem::Killed { .. } => Problem::Undone { script: one, by: other },
            Problem::Undone { .. } => Problem::NeedsPre { post: one, made: vec![(other, "/run/x".into())] },
            Problem::NeedsPre { .. } => Problem::NotAllTried { scripts: scripts.to_vec() },
            Problem::NotAllTried { .. } => return None,
        })
    }

    #[test]
    fn every_finding_names_its_scripts() {
        let names = names();
        let mut kinds = BTreeSet::new();
        for pair in [[COUNT, MAIL], [COUNT, COUNT_OF_OTHER_JOB], [MAIL, COUNT_OF_OTHER_JOB]] {
            for problem in std::iter::successors(Some(Problem::SecondRun), |it| next_kind(it, pair)) {
                for grade in [Grade::Note, Grade::Advice, Grade::Fault] {
                    let (kind, scripts, text, _) = told(&finding(grade, problem.clone(), pair), &names);
                    assert!(!scripts.is_empty() && text.starts_with("d/") && !text.contains('\n'), "{text}");
                    assert!(scripts.iter().all(|script| text.contains(names.script(*script))), "{text}");
                    kinds.insert(kind);
                }
            }
        }
        let all = ["order", "race", "second-run", "killed", "undone", "needs-pre", "not-all-tried"];
        assert_eq!(kinds, BTreeSet::from(all));
    }

    #[test]
    fn a_script_is_listed_once() {
        let text = |pair| told(&finding(Grade::Fault, Problem::SecondRun, pair), &names()).2;
        assert!(text([COUNT, COUNT_OF_OTHER_JOB]).starts_with("d/20-count is not idempotent: "));
        assert!(text([MAIL, COUNT]).starts_with("d/20-count and d/30-mail are not idempotent: "));
    }
}
