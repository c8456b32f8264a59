//! Implementation of `gnt-job`.

use std::io::{self, IsTerminal};

use muster_client::{Master, answer};
use muster_core::ops::JobRepair;
use muster_proto::v1::{
    ArchiveJobsRequest, CancelJobRequest, DecideJobRequest, GetJobRequest, Job, RetryJobRequest,
};
use serde_json::json;

use super::{
    confirm::{ask, is_interactive},
    operation, show,
};
use crate::{
    args::{Age, ConnectionFlags, DecisionFlags, JobVerb, OperationFlags},
    exit::Failure,
    follow::follow,
    output::{
        denial::place_text,
        denial::{end_text, succeeded},
        grouping::{by_cause, by_key, masked},
        job_info::approval_text,
        jobs::job_json,
        note, one_or_array, print, print_json,
        progress::{Detail, bars::Bars},
        text::{counted, visible_line},
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: JobVerb) -> Result<(), Failure> {
    match verb {
        JobVerb::Query(query) => show::jobs(connection, query).await,
        JobVerb::Cancel { ids, kill, prompt: _, json } => {
            let master = Master::connect(connection).await?;
            let cancel =
                async |id| Ok(answer(master.jobs().cancel_job(CancelJobRequest { id, kill })).await?.message);
            for_each_job(&ids, json.json, cancel).await
        }
        JobVerb::Retry { ids, json } => {
            let master = Master::connect(connection).await?;
            let retry = async |id| Ok(answer(master.jobs().retry_job(RetryJobRequest { id })).await?.message);
            for_each_job(&ids, json.json, retry).await
        }
        JobVerb::Approve { decision, effects } => {
            let master = Master::connect(connection).await?;
            let digest = match effects {
                None if is_interactive() => review(&master, decision.id).await?,
                given => given,
            };
            decide(&master, &decision, DecideJobRequest { approve: true, digest, ..Default::default() }).await
        }
        JobVerb::Reject(decision) => {
            decide(&Master::connect(connection).await?, &decision, DecideJobRequest::default()).await
        }
        JobVerb::Repair { id, operation } => {
            repair(&Master::connect(connection).await?, id, &operation).await
        }
        JobVerb::Archive { ids, json } => {
            let request = ArchiveJobsRequest { ids, older_than_ms: None };
            archive(&Master::connect(connection).await?, request, json.json).await
        }
        JobVerb::Autoarchive { age: Age(age), json } => {
            let older_than_ms = u64::try_from(age.as_millis()).expect("an age was parsed so that it fits");
            let request = ArchiveJobsRequest { ids: Vec::new(), older_than_ms: Some(older_than_ms) };
            archive(&Master::connect(connection).await?, request, json.json).await
        }
        JobVerb::Watch { id, json } => watch(connection, id, json.json).await,
        JobVerb::Wait { id, json } => wait(&Master::connect(connection).await?, id, json.json).await,
    }
}

/// Shows the effects that a job asks for, and returns their digest if the user confirms them.
async fn review(master: &Master, id: u64) -> Result<Option<String>, Failure> {
    let job = answer(master.jobs().get_job(GetJobRequest { id })).await?;
    let Some(approval) = &job.approval else { return Ok(None) };
    let question =
        format!("Job {id} of {}\n{}Approve these effects?", visible_line(&job.user), approval_text(approval));
    ask(&question).map(|()| Some(approval.digest.clone()))
}

async fn decide(master: &Master, flags: &DecisionFlags, request: DecideJobRequest) -> Result<(), Failure> {
    let send = async |id| {
        let request = DecideJobRequest { id, reason: flags.reason.clone(), ..request.clone() };
        Ok(answer(master.jobs().decide_job(request)).await?.message)
    };
    for_each_job(&[flags.id], flags.json.json, send).await
}

/// Sends a request for each job, and prints the master's messages.
async fn for_each_job(
    ids: &[u64],
    as_json: bool,
    request: impl AsyncFn(u64) -> Result<String, Failure>,
) -> Result<(), Failure> {
    let mut done = Vec::new();
    let mut failures = Vec::new();
    for id in ids {
        match request(*id).await {
            Ok(message) => done.push((*id, message)),
            // The others are sent all the same.
            Err(failure) => failures.push((*id, failure)),
        }
    }
    // The last failure gives the exit code. Unless it is a refusal, the caller prints it.
    let failure = match failures.last().map(|(_, failure)| failure.code()) {
        None => None,
        Some(1) => Some(Failure::Told),
        Some(_) => failures.pop().map(|(_, failure)| failure),
    };
    for line in job_problems(failures.iter().map(|(id, failure)| (*id, failure.to_string()))) {
        note(&format!("error: {line}"));
    }
    let printed = if as_json {
        let values = done.iter().map(|(id, message)| json!({ "id": id, "message": message })).collect();
        print_json(&one_or_array(values, ids.len()))
    } else {
        print(&done.iter().map(|(_, message)| format!("{message}\n")).collect::<String>())
    };
    failure.map_or(printed, Err)
}

/// Repeats what a job's undo could not do, and tells what is left.
async fn repair(master: &Master, id: u64, flags: &OperationFlags) -> Result<(), Failure> {
    let done = operation::run(master, JobRepair { job: id }, flags).await;
    if let Err(Failure::Told) = done {
        let job = answer(master.jobs().get_job(GetJobRequest { id })).await?;
        let left = job.failed_undos.iter().filter(|undo| !undo.repaired);
        let problems = left.map(|undo| (place_text(&undo.step, &undo.node), undo.error.clone()));
        for line in by_cause(problems) {
            note(&format!("job {id}: still not undone: {}", visible_line(&line)));
        }
    }
    done
}

/// Archives jobs; one that was named and is kept is a failure.
async fn archive(master: &Master, request: ArchiveJobsRequest, as_json: bool) -> Result<(), Failure> {
    let named = !request.ids.is_empty();
    let archived = answer(master.jobs().archive_jobs(request)).await?;
    for line in job_problems(archived.kept.iter().map(|kept| (kept.id, kept.reason.clone()))) {
        let level = if named { "error" } else { "warning" };
        note(&format!("{level}: {}", visible_line(&line)));
    }
    let printed = if as_json {
        let kept = archived.kept.iter().map(|kept| json!({ "id": kept.id, "reason": kept.reason }));
        print_json(&json!({ "archived": archived.archived, "kept": kept.collect::<Vec<_>>() }))
    } else if named {
        print(&archived.archived.iter().map(|id| format!("job {id} is archived\n")).collect::<String>())
    } else {
        print(&archive_summary(&archived.archived))
    };
    if named && !archived.kept.is_empty() { Err(Failure::Told) } else { printed }
}

/// Groups messages that differ only in the ID of their job.
fn job_problems(problems: impl Iterator<Item = (u64, String)>) -> Vec<String> {
    let keyed = problems.map(|(id, text)| (masked(&text, &format!("job {id}"), "job <id>"), (id, text)));
    let line = |(cause, jobs): (String, Vec<(u64, String)>)| match jobs.as_slice() {
        [(_, text)] => text.clone(),
        several => {
            let ids: Vec<String> = several.iter().map(|(id, _)| id.to_string()).collect();
            format!("jobs {}: {cause}", ids.join(", "))
        }
    };
    by_key(keyed).into_iter().map(line).collect()
}

/// How many jobs were archived, and which.
fn archive_summary(ids: &[u64]) -> String {
    let count = counted(u64::try_from(ids.len()).unwrap_or(u64::MAX), "job");
    match (ids.iter().min(), ids.iter().max()) {
        (Some(first), Some(last)) if first == last => format!("{count} archived: {first}"),
        (Some(first), Some(last)) => format!("{count} archived, from {first} to {last}"),
        (None, _) | (_, None) => format!("{count} archived"),
    }
}

async fn wait(master: &Master, id: u64, as_json: bool) -> Result<(), Failure> {
    // Without a word: not even about a master that is away for a moment.
    let job = follow(master, id, Detail::Brief, None, |_| Ok(())).await?;
    // But its status alone would not tell what a kill left.
    if job.killed {
        note_end(&job);
    }
    let printed = if as_json { print_json(&job_json(&job)) } else { Ok(()) };
    if succeeded(&job) { printed } else { Err(Failure::Told) }
}

async fn watch(connection: &ConnectionFlags, id: u64, as_json: bool) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    if as_json {
        let job = operation::follow_or_leave(&master, id, Detail::Brief).await?;
        note_end(&job);
        let printed = print_json(&job_json(&job));
        return if succeeded(&job) { printed } else { Err(Failure::Told) };
    }
    // The log is this command's result, so it goes to stdout.
    // A pipe's reader, such as `tee`, would write into the bar.
    let bars = Bars::on_terminal().filter(|_| io::stdout().is_terminal());
    let job = follow(&master, id, Detail::Everything, bars.as_ref(), print).await?;
    note_end(&job);
    if !succeeded(&job) {
        return Err(Failure::Told);
    }
    note(&format!("job {id}: success"));
    Ok(())
}

fn note_end(job: &Job) {
    let text = end_text(job);
    if !text.is_empty() {
        note(text.trim_end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_with_the_same_problem_share_a_line() {
        let problems = [(8, "job 8 is running"), (9, "job 9 is blocked"), (80, "job 80 is running")];
        let lines = job_problems(problems.into_iter().map(|(id, text)| (id, text.to_owned())));
        assert_eq!(lines, ["jobs 8, 80: job <id> is running", "job 9 is blocked"]);
    }

    #[test]
    fn the_archived_are_summed_up() {
        assert_eq!(archive_summary(&[]), "0 jobs archived");
        assert_eq!(archive_summary(&[7]), "1 job archived: 7");
        assert_eq!(archive_summary(&[9, 7, 8]), "3 jobs archived, from 7 to 9");
    }
}
