//! `gnt-hooks run --present`: runs a post script once for each existing instance.

use std::time::{Duration, Instant};

use muster_client::{Master, answer};
use muster_proto::v1::{ReplayEvent, ReplayRequest, ScriptClass, replay_event::Event};
use tonic::{Status, Streaming};

use super::texts;
use crate::{
    args::{ConnectionFlags, RunFlags},
    exit::Failure,
    output::{
        hook_audit::{ReplayReport, replayed_text},
        note, print, print_json,
    },
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(connection: &ConnectionFlags, flags: RunFlags) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let request = ReplayRequest {
        node: flags.node.to_string(),
        directory: flags.script.directory.clone(),
        script: flags.script.script.clone(),
        instances: texts(flags.instances.clone()),
    };
    let events = answer(master.present_state().replay_present_state(request)).await?;
    let mut report = ReplayReport::default();
    let ended = follow(events, &flags, &mut report).await;
    // The runs before an error have had their effects, so they are reported in any case.
    if flags.json.json {
        print_json(&report.json())?;
    } else {
        print(&report.text())?;
    }
    ended?;
    if report.failed.is_empty() { Ok(()) } else { Err(Failure::Told) }
}

async fn follow(
    mut events: Streaming<ReplayEvent>,
    flags: &RunFlags,
    report: &mut ReplayReport,
) -> Result<(), Failure> {
    let mut shown = Instant::now();
    while let Some(event) = events.message().await? {
        match event.event {
            Some(Event::Begun(begun)) => report.instances = begun.instances,
            Some(Event::Instance(replayed)) => {
                // On stderr, so that a closed pipe does not end the replay as a success.
                if replayed.class() != ScriptClass::Success
                    && let Some(script) = &replayed.script
                {
                    note(replayed_text(&replayed.instance, script, flags.node.as_str()).trim_end());
                }
                report.add(replayed);
            }
            Some(Event::Done(_)) => return Ok(()),
            None => {}
        }
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            note(&format!("progress: {} of {} instances", report.done(), report.instances));
        }
    }
    Err(Status::unavailable("the master ended the replay before it finished").into())
}
