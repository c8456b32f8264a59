//! Submission of operations, and progress and results of their jobs. All verbs that submit jobs share it.

use std::collections::VecDeque;

use muster_client::{Master, answer, parent_job};
use muster_core::{
    engine::{Dependency, Ending},
    names::{InstanceName, NodeName},
    ops::Op,
};
use muster_proto::v1::{self, Job, Operation, SubmitRequest};
use serde_json::json;

use super::{
    confirm::{confirm, confirm_unless, is_asked, is_interactive},
    deferred::Deferred,
    forecast::Forecast,
    workflow::Workflow,
};
use crate::{
    args::{ConnectionFlags, OperationFlags},
    exit::Failure,
    follow::{away, follow, poll_progress},
    output::{
        denial,
        grouping::by_key,
        jobs, note, one_or_array, print, print_json,
        progress::{Detail, bars::Bars},
    },
};

/// The operations that one command submits together.
#[derive(Debug, Clone)]
pub(super) struct OperationBatch {
    /// One for each object that was named.
    pub(super) operations: Vec<Operation>,
    /// Further operations, each of which depends on the one at the same index.
    followers: Vec<Operation>,
    pub(super) flags: OperationFlags,
    /// What the operator must confirm before, and whether that was done by a flag.
    question: Option<(String, bool)>,
    /// Whether the question is asked only if the jobs would destroy data.
    asks_only_for_loss: bool,
    /// The instances and nodes that the question names.
    subjects: Vec<Subject>,
    /// The source of further operations.
    deferred: Option<Deferred>,
    /// The operation that runs all others as its children.
    workflow: Option<Op>,
    /// The flag that confirms a selection of instances, unless it was given.
    missing_flag: Option<&'static str>,
}

/// An instance or node in a confirmation prompt, named as the user typed it.
#[derive(Debug, Clone)]
pub(super) enum Subject {
    Instance(InstanceName),
    Node(NodeName),
}

impl OperationBatch {
    pub(super) fn all(
        operations: impl IntoIterator<Item = impl Into<Op>>,
        flags: impl Into<OperationFlags>,
    ) -> Self {
        let flags = flags.into();
        let operations = operations.into_iter().map(|operation| operation.into().into()).collect();
        OperationBatch {
            operations,
            followers: Vec::new(),
            flags,
            question: None,
            asks_only_for_loss: false,
            subjects: Vec::new(),
            deferred: None,
            workflow: None,
            missing_flag: None,
        }
    }

    pub(super) fn one(operation: impl Into<Op>, flags: impl Into<OperationFlags>) -> Self {
        OperationBatch::all([operation], flags)
    }

    /// One of which the master knows the rest.
    pub(super) fn message(message: v1::operation::Operation, flags: OperationFlags) -> Self {
        let operations = vec![Operation { operation: Some(message) }];
        OperationBatch {
            operations,
            followers: Vec::new(),
            flags,
            question: None,
            asks_only_for_loss: false,
            subjects: Vec::new(),
            deferred: None,
            workflow: None,
            missing_flag: None,
        }
    }

    /// Creates a batch whose operations depend on the cluster's state.
    pub(super) fn deferred(deferred: Deferred, flags: impl Into<OperationFlags>) -> Self {
        OperationBatch { deferred: Some(deferred), ..OperationBatch::all(Vec::<Op>::new(), flags) }
    }

    /// Adds one operation for each existing one, which runs only if that succeeds.
    pub(super) fn followed_by(self, followers: impl IntoIterator<Item = impl Into<Op>>) -> Self {
        OperationBatch {
            followers: followers.into_iter().map(|follower| follower.into().into()).collect(),
            ..self
        }
    }

    /// Requires confirmation of the selected instances, unless `flag` is given.
    pub(super) fn confirmed_by(self, flag: &'static str, is_given: bool) -> Self {
        OperationBatch { missing_flag: (!is_given).then_some(flag), ..self }
    }

    /// Builds the deferred operations, and returns the description of a selection.
    pub(super) async fn resolve(&mut self, master: &Master) -> Result<Option<String>, Failure> {
        let Some(deferred) = self.deferred.take() else { return Ok(None) };
        let resolved = deferred.resolve(master).await?;
        self.workflow = resolved.parent;
        self.operations.extend(resolved.operations.into_iter().map(Operation::from));
        Ok(resolved.question)
    }

    /// The same after a question, unless `force` answers it.
    pub(super) fn after(self, question: impl Into<String>, force: bool) -> Self {
        OperationBatch { question: Some((question.into(), force)), ..self }
    }

    /// Asks like [`OperationBatch::after`], but only on a terminal: for commands that scripts run without `-f`.
    pub(super) fn on_terminal_after(self, question: impl Into<String>, force: bool) -> Self {
        self.after(question, force || !is_interactive())
    }

    /// Asks on a terminal, if the jobs would destroy data.
    pub(super) fn on_terminal_before_loss(self, question: impl Into<String>, force: bool) -> Self {
        OperationBatch { asks_only_for_loss: true, ..self.on_terminal_after(question, force) }
    }

    /// The question names this: whoever answers reads its full name.
    pub(super) fn about(mut self, subject: Subject) -> Self {
        self.subjects.push(subject);
        self
    }
}

/// Asks what is to be confirmed, submits, and tells the end.
pub(super) async fn carry_out(
    connection: &ConnectionFlags,
    mut asked: OperationBatch,
) -> Result<(), Failure> {
    ask(connection, &asked).await?;
    let master = Master::connect(connection).await?;
    if let Some((question, flag)) = asked.resolve(&master).await?.zip(asked.missing_flag) {
        confirm_unless(flag, &question, false, &asked.flags)?;
    }
    if let Some(parent) = asked.workflow {
        let workflow = Workflow::start(&master, parent, &asked.flags).await?;
        report(&master, workflow.ids.clone(), asked.operations.len() > 1, None, &asked.flags).await?;
        return workflow.finish(&master, &asked.flags).await;
    }
    run_all(&master, asked.operations, asked.followers, &asked.flags).await
}

/// Asks the batch's question. A person also reads what the master says the jobs would do.
async fn ask(connection: &ConnectionFlags, asked: &OperationBatch) -> Result<(), Failure> {
    let Some((question, force)) = &asked.question else { return Ok(()) };
    let mut question = question.clone();
    if is_asked(*force, &asked.flags) {
        let master = Master::connect(connection).await?;
        for subject in &asked.subjects {
            question = with_full_name(&master, &question, subject).await?;
        }
        let forecast = Forecast::ask(&master, &asked.operations, &asked.flags).await;
        if asked.asks_only_for_loss && !forecast.may_destroy_data {
            return Ok(());
        }
        question = forecast.added_to(&question);
    }
    confirm(&question, *force, &asked.flags)
}

/// The question with the name that the master knows in the place of the one that was typed.
async fn with_full_name(master: &Master, question: &str, subject: &Subject) -> Result<String, Failure> {
    let (kind, typed, known) = match subject {
        Subject::Instance(typed) => {
            let request =
                v1::ListInstancesRequest { names: vec![typed.to_string()], live: false, ask_agents: false };
            let listed = answer(master.queries().list_instances(request)).await?;
            ("instance", typed.as_str(), listed.instances.into_iter().next().map(|instance| instance.name))
        }
        Subject::Node(typed) => {
            let request = v1::ListNodesRequest { names: vec![typed.to_string()], live: false };
            let listed = answer(master.queries().list_nodes(request)).await?;
            ("node", typed.as_str(), listed.nodes.into_iter().next().map(|node| node.name))
        }
    };
    let full = known.as_deref().unwrap_or(typed);
    Ok(question.replacen(&format!("{kind} {typed}"), &format!("{kind} {full}"), 1))
}

/// Submits one operation and, unless `--submit` is given, tells its progress and its end.
pub(super) async fn run(
    master: &Master,
    operation: impl Into<Op>,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    run_all(master, vec![operation.into().into()], Vec::new(), flags).await
}

/// The same for several operations, which the master may run side by side; one that fails stops no other.
async fn run_all(
    master: &Master,
    operations: Vec<Operation>,
    followers: Vec<Operation>,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    let several = operations.len() + followers.len() > 1;
    let mut failure = None;
    let (mut ids, mut rejections) = (Vec::new(), Vec::new());
    let mut followers = followers.into_iter();
    let mut waiting: VecDeque<_> =
        operations.into_iter().map(|first| (first, followers.next(), flags.clone())).collect();
    while let Some((operation, follower, flags)) = waiting.pop_front() {
        match submit(master, operation, &flags).await {
            Ok(id) => {
                ids.push(id);
                let depend = vec![Dependency { job: id, endings: [Ending::Success].into() }];
                waiting.extend(follower.map(|follower| (follower, None, OperationFlags { depend, ..flags })));
            }
            Err(error) => rejections.extend(keep(&mut failure, error, several)),
        }
    }
    with_counts(rejections).iter().for_each(|line| note(line));
    report(master, ids, several, failure, flags).await
}

/// Prints the IDs of submitted jobs, or follows them. `failure` is that of an earlier submission.
pub(super) async fn report(
    master: &Master,
    ids: Vec<u64>,
    several: bool,
    mut failure: Option<Failure>,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    if flags.submit {
        let printed = if flags.print_jobid { Ok(()) } else { print_ids(&ids, flags.json) };
        return failure.map_or(printed, Err);
    }
    let detail = if flags.verbose { Detail::Everything } else { Detail::Brief };
    let mut ended = Vec::new();
    let (mut several, mut ids) = (several, VecDeque::from(ids));
    while let Some(id) = ids.pop_front() {
        let bars = Bars::on_terminal().filter(|_| !flags.json);
        let followed = tokio::select! {
            followed = follow_labeled(several, master, id, detail, bars.as_ref()) => followed,
            never = poll_progress(master, bars.as_ref().filter(|_| several), id, &ids) => match never {},
        };
        drop(bars);
        match followed {
            Ok(job) => {
                // What a job asks for is a part of what was asked for.
                several |= !job.child_jobs.is_empty();
                ids.extend(&job.child_jobs);
                ended.push(job);
            }
            Err(error) => keep(&mut failure, error, several).iter().for_each(|line| note(line)),
        }
    }
    let told = tell_ends(&ended, several, flags);
    failure.map_or(told, Err)
}

/// Collapses identical errors into one line with their number.
fn with_counts(errors: Vec<String>) -> Vec<String> {
    let groups = by_key(errors.into_iter().map(|error| (error, ())));
    let line = |(error, repeats): (String, Vec<()>)| match repeats.len() {
        1 => error,
        count => format!("{error}\n  ({count} operations failed with this error)"),
    };
    groups.into_iter().map(line).collect()
}

/// Keeps the first failure for the exit code. If there are several operations, returns its text for the caller to print.
fn keep(first: &mut Option<Failure>, failure: Failure, several: bool) -> Option<String> {
    let text = failure.text().filter(|_| several);
    match (&first, several) {
        (Some(_), _) => {}
        (None, false) => *first = Some(failure),
        (None, true) => *first = Some(if failure.code() == 1 { Failure::Told } else { failure }),
    }
    text
}

/// Submits an operation; the id of its job, which is durable.
pub(super) async fn submit(
    master: &Master,
    operation: Operation,
    flags: &OperationFlags,
) -> Result<u64, Failure> {
    let id = muster_client::submit(master, request(operation, flags)?, |limit| note(&away(limit))).await?;
    print_job_id(id, flags);
    Ok(id)
}

pub(super) fn request(operation: Operation, flags: &OperationFlags) -> Result<SubmitRequest, Failure> {
    Ok(SubmitRequest {
        operation: Some(operation),
        reason: flags.reason.clone().unwrap_or_default(),
        dry_run: flags.dry_run,
        depends: flags.depend.iter().map(Into::into).collect(),
        priority: flags.priority.map_or(0, |priority| i32::from(priority.value())),
        parent_job: parent_job()?.unwrap_or_default(),
        will_wait: !flags.submit,
        copy_bandwidth: flags.bwlimit.unwrap_or(0),
        purge: flags.purge,
        ..SubmitRequest::default()
    })
}

/// Implements `--print-jobid`.
pub(super) fn print_job_id(id: u64, flags: &OperationFlags) {
    // A reader such as `head -1` that has gone must not hide the job's result.
    if flags.print_jobid
        && let Err(failure) = print(&id.to_string())
    {
        failure.text().iter().for_each(|text| note(text));
    }
}

/// Follows a job, its progress on stderr; at Ctrl-C the command ends and the job goes on.
pub(super) async fn follow_or_leave(master: &Master, id: u64, detail: Detail) -> Result<Job, Failure> {
    follow_labeled(false, master, id, detail, None).await
}

/// Adds the job ID to a progress line, after its severity, unless the line already starts with the ID.
fn labeled(id: u64, line: &str) -> String {
    let label = format!("job {id}: ");
    let severity =
        ["warning: ", "error: "].into_iter().find(|severity| line.starts_with(*severity)).unwrap_or("");
    let rest = &line[severity.len()..];
    if rest.starts_with(&label) { line.to_owned() } else { format!("{severity}{label}{rest}") }
}

/// Follows a job like [`follow_or_leave`]. If it is one of several, each progress line names it.
pub(super) async fn follow_labeled(
    several: bool,
    master: &Master,
    id: u64,
    detail: Detail,
    bars: Option<&Bars>,
) -> Result<Job, Failure> {
    tokio::select! {
        job = follow(master, id, detail, bars, |line| {
            note(&if several { labeled(id, line) } else { line.to_owned() });
            Ok(())
        }) => job,
        Ok(()) = tokio::signal::ctrl_c() => Err(Failure::Refused(format!(
            "interrupted; job {id} continues: gnt-job watch {id} follows it, gnt-job cancel {id} stops it"
        ))),
    }
}

/// Tells how jobs ended: the reason of each failure on stderr, results on stdout.
pub(super) fn tell_ends(jobs: &[Job], several: bool, flags: &OperationFlags) -> Result<(), Failure> {
    let text = denial::end_texts(jobs);
    if !text.is_empty() {
        note(text.trim_end());
    }
    let failed = !jobs.iter().all(denial::succeeded);
    let printed = if flags.json {
        let named = if several { jobs.len().max(2) } else { 1 };
        print_json(&one_or_array(jobs.iter().map(jobs::job_json).collect(), named))
    } else {
        print(&jobs.iter().filter(|job| denial::succeeded(job)).map(jobs::result_text).collect::<String>())
    };
    if failed { Err(Failure::Told) } else { printed }
}

fn print_ids(ids: &[u64], as_json: bool) -> Result<(), Failure> {
    if as_json {
        return print_json(&one_or_array(ids.iter().map(|id| json!({ "id": id })).collect(), ids.len()));
    }
    print(&ids.iter().map(|id| format!("JobID: {id}\n")).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identical_errors_are_counted() {
        let errors = ["error: drained", "error: other", "error: drained"].map(str::to_owned);
        assert_eq!(
            with_counts(errors.to_vec()),
            ["error: drained\n  (2 operations failed with this error)", "error: other"]
        );
    }

    #[test]
    fn progress_lines_name_their_job_once() {
        assert_eq!(labeled(8, "canceling"), "job 8: canceling");
        assert_eq!(labeled(8, "warning: slow"), "warning: job 8: slow");
        assert_eq!(labeled(8, "job 8: waiting for job 7"), "job 8: waiting for job 7");
    }

    #[test]
    fn the_first_failure_gives_the_exit_code() {
        let mut first = None;
        keep(&mut first, Failure::Unreachable("x".to_owned()), false);
        keep(&mut first, Failure::Refused("y".to_owned()), false);
        assert_eq!(first.map(|failure| failure.code()), Some(3));
        let mut first = None;
        keep(&mut first, Failure::Refused("told".to_owned()), true);
        assert_eq!(first.map(|failure| (failure.code(), failure.text())), Some((1, None)));
    }
}
