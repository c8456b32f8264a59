//! Implementation of `gnt-hooks post`.

use std::collections::BTreeSet;

use muster_client::{Master, answer};
use muster_proto::v1::{
    DismissPostRunsRequest, ListPostRunsRequest, PostRun, PostRunFilter, RunAgainRequest,
    run_again_event::Event,
};
use serde_json::json;

use crate::{
    args::{ConnectionFlags, PostFilter, PostVerb},
    exit::Failure,
    output::{
        fields::{select, whole_object},
        hook_posts::{DEFAULT, FIELDS, name},
        hook_runs, note, print, print_json,
        text::{captured, visible_line},
    },
};

fn wire(PostFilter { script, job }: PostFilter) -> Option<PostRunFilter> {
    Some(PostRunFilter { job_id: job, script })
}

pub(super) async fn run(connection: &ConnectionFlags, verb: PostVerb) -> Result<(), Failure> {
    match verb {
        PostVerb::List { list } => {
            let selection = select(FIELDS, DEFAULT, &list)?;
            let master = Master::connect(connection).await?;
            let found = answer(master.hook_runs().list_post_runs(ListPostRunsRequest::default())).await?;
            print(&selection.render(&found.runs)?)
        }
        PostVerb::Repeat { filter, force, json } => {
            repeat(&Master::connect(connection).await?, filter, force, json.json).await
        }
        PostVerb::Dismiss { filter, reason, json } => {
            let master = Master::connect(connection).await?;
            let request = DismissPostRunsRequest { filter: wire(filter), reason: reason.unwrap_or_default() };
            let runs = answer(master.hook_runs().dismiss_post_runs(request)).await?.dismissed;
            if json.json {
                return print_json(&json!(Vec::from_iter(runs.iter().map(|run| whole_object(FIELDS, run)))));
            }
            print(&String::from_iter(
                runs.iter().map(|run| format!("{}: dismissed\n", visible_line(&name(run)))),
            ))
        }
    }
}

async fn repeat(master: &Master, filter: PostFilter, force: bool, as_json: bool) -> Result<(), Failure> {
    let is_named = filter.script.is_some() || filter.job.is_some();
    let found =
        answer(master.hook_runs().list_post_runs(ListPostRunsRequest { filter: wire(filter) })).await?;
    let runs = Vec::from_iter(found.runs.iter().filter(|run| run.failed));
    if runs.is_empty() && is_named {
        note("error: no failed post run matches: see gnt-hooks post list");
        return Err(Failure::Told);
    }
    let (mut failing, mut results, mut is_complete) = (BTreeSet::new(), Vec::new(), true);
    for run in runs {
        let result = match (&run.script, run.overtaken_by.filter(|_| !force)) {
            (None, _) => {
                Err("its scripts are not known: repeat them with gnt-hooks run, and dismiss it".to_owned())
            }
            (Some(script), _) if failing.contains(script) => {
                Err("not repeated, because an earlier run has failed again".to_owned())
            }
            (Some(_), Some(job)) => Err(format!(
                "not repeated, because it would follow the later job {job}: dismiss it, or use --force if the script compares GANETI_JOB_ENDED"
            )),
            (Some(script), None) => run_once(master, &found.master, run, script)
                .await?
                .inspect_err(|_| _ = failing.insert(script)),
        };
        is_complete &= result.is_ok();
        match &result {
            Err(why) => note(&format!("error: {}", visible_line(&format!("{}: {why}", name(run))))),
            Ok(()) if !as_json => print(&format!("{}: ok\n", visible_line(&name(run))))?,
            Ok(()) => {}
        }
        results.push(json!({"job": run.job_id, "directory": run.directory, "script": run.script, "error": result.err()}));
    }
    if as_json {
        print_json(&json!(results))?;
    }
    if is_complete { Ok(()) } else { Err(Failure::Told) }
}

/// Repeats one script. The inner error says why its failure remains.
async fn run_once(
    master: &Master,
    node: &str,
    run: &PostRun,
    script: &str,
) -> Result<Result<(), String>, Failure> {
    let request = RunAgainRequest {
        node: node.to_owned(),
        directory: run.directory.clone(),
        script: script.to_owned(),
        job_id: run.job_id,
    };
    let ran = async {
        let mut events = answer(master.hook_runs().run_again(request)).await?;
        while let Some(event) = events.message().await? {
            if let Some(Event::Done(done)) = event.event {
                return Ok::<_, Failure>(Some(done));
            }
        }
        Ok(None)
    };
    Ok(match ran.await {
        Ok(Some(done)) if hook_runs::is_error(&done) => {
            let script = done.script.unwrap_or_default();
            let output =
                String::from_iter([&script.stderr, &script.stdout].into_iter().flatten().map(captured));
            Err(format!("it has failed again: {}", output.lines().next().unwrap_or("no output")))
        }
        Ok(Some(_)) => Ok(()),
        Ok(None) => Err("the master closed the stream before the script finished".to_owned()),
        Err(failure) if failure.code() == 1 => Err(failure.to_string()),
        Err(failure) => return Err(failure),
    })
}
