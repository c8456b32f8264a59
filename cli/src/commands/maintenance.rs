//! Implementation of `gnt-node maintenance` and `gnt-cluster roll`.

use std::{convert::Infallible, time::Duration};

use muster_client::Master;
use muster_core::ops::RollAction;
use muster_proto::v1::RollInfo;
use serde_json::json;

use super::operation::{self, OperationBatch};
use crate::{
    args::{
        ConnectionFlags,
        maintenance::{MaintenanceVerb, RollFlags},
    },
    exit::Failure,
    output::{note, print, print_json},
};

const STAGE_POLL: Duration = Duration::from_secs(1);

pub(super) fn node(verb: MaintenanceVerb) -> OperationBatch {
    let (op, flags) = verb.into_operation();
    OperationBatch::one(op, flags)
}

pub(super) async fn roll(connection: &ConnectionFlags, flags: RollFlags) -> Result<(), Failure> {
    let (op, before) = (flags.to_operation(), status(connection).await?);
    if flags.status {
        if !flags.operation.json {
            return print(&before.as_ref().map_or("There is no unfinished roll.".to_owned(), status_text));
        }
        let object = |it: RollInfo| json!({ "done": it.done, "current": it.current, "stage": it.stage, "pending": it.pending, "job": it.job });
        return print_json(&json!(before.map(object)));
    }
    // It would wait for the running job, and then repeat scripts that have failed in it.
    if let Some(job) = before.and_then(|roll| roll.job).filter(|_| op.action != RollAction::Abort) {
        return Err(Failure::Refused(format!(
            "a roll is still running, in job {job}: see gnt-cluster roll --status"
        )));
    }
    let is_confirmed = flags.force || op.action != RollAction::Start;
    let nodes = if op.nodes.is_empty() { "every online node" } else { "each of these nodes" };
    let question =
        format!("This empties {nodes} in turn, and runs its scripts in node-roll.d, which may reboot it.");
    let batch = OperationBatch::one(op, flags.operation).after(question, is_confirmed);
    let result = tokio::select! {
        result = operation::carry_out(connection, batch) => result,
        never = report_stages(connection) => match never {},
    };
    if result.is_err()
        && let Ok(Some(roll)) = status(connection).await
    {
        note(&status_text(&roll));
    }
    result
}

/// Prints the stages of a running roll, which the names of its jobs do not show.
async fn report_stages(connection: &ConnectionFlags) -> Infallible {
    let mut last = String::new();
    loop {
        tokio::time::sleep(STAGE_POLL).await;
        let Ok(Some(roll @ RollInfo { job: Some(_), .. })) = status(connection).await else { continue };
        let number = roll.done.len() + 1;
        let line = format!("{} ({number} of {}): {}", roll.current, number + roll.pending.len(), roll.stage);
        if line != last {
            note(&line);
            last = line;
        }
    }
}

async fn status(connection: &ConnectionFlags) -> Result<Option<RollInfo>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(super::cluster::get_whole(&master).await?.roll)
}

fn status_text(RollInfo { done, current, stage, pending, job }: &RollInfo) -> String {
    let list = |names: &[String]| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    let state = match job {
        Some(job) => format!("The roll is running, in job {job}."),
        None => "The roll has stopped; gnt-cluster roll takes --resume, --skip or --abort.".to_owned(),
    };
    format!("{state}\n  done: {}\n  current: {current} ({stage})\n  pending: {}", list(done), list(pending))
}
