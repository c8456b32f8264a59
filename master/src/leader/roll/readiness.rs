//! Waits until a node, the mirrors from and to it, and the master candidates are all in order.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use muster_core::{calls::Output, model::Instance, names::NodeName, text::duration};

use crate::{
    leader::{
        guests::mirrors::{degraded, mirrors_of},
        state::LeaderState,
    },
    nodes::{OnProgress, Progress},
};

const POLL_PERIOD: Duration = Duration::from_millis(500);

/// Reports what a step waits for, and pauses before its next look.
pub(super) async fn pause(progress: &OnProgress, text: String) {
    progress(Progress { text, percent: None, copy: None });
    tokio::time::sleep(POLL_PERIOD).await;
}

/// Carries out [`muster_core::calls::HostCall::AwaitReady`].
pub(crate) async fn await_ready(
    term: &LeaderState,
    node: &NodeName,
    timeout_ms: u64,
    progress: &OnProgress,
) -> Result<Output, String> {
    let began = Instant::now();
    // This step's own record is in the log, so a candidate that has just died does not get this far.
    let position = term.candidate.copies().values().map(|copy| copy.position).max().unwrap_or_default();
    loop {
        match check(term, node, position).await {
            Ok(boot_id) => return Ok(Output { boot_id: Some(boot_id), ..Output::default() }),
            Err(why) if began.elapsed() >= Duration::from_millis(timeout_ms) => {
                return Err(format!("after {}, {why}", duration(timeout_ms)));
            }
            Err(why) => pause(progress, why).await,
        }
    }
}

/// Returns the node's boot ID, or the first thing that is not ready.
async fn check(term: &LeaderState, node: &NodeName, position: u64) -> Result<String, String> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let is_affected = |it: &&Instance| {
        it.up
            && cluster.copies_follow(it)
            && (it.primary == *node || it.replicas().any(|it| it.node == *node))
    };
    let instances: Vec<&Instance> = cluster.instances.values().filter(is_affected).collect();
    let names: BTreeSet<&NodeName> = instances.iter().map(|it| &it.primary).chain([node]).collect();
    let states = term.handle.nodes.refresh_live(&Vec::from_iter(names.into_iter().cloned())).await;
    let state = |name: &NodeName| states[name].as_ref().map_err(|_| format!("{name} does not answer"));
    if state(node)?.stopping {
        return Err(format!("{node} is shutting down"));
    }
    let mut members = term.candidate.copies().into_iter();
    if let Some((name, _)) = members.find(|(_, it)| !it.answers || it.position < position) {
        return Err(format!("the master candidate {name} does not answer or is catching up"));
    }
    for instance in instances {
        let uuid = instance.uuid.to_string();
        let mirrors =
            state(&instance.primary)?.guests.iter().find(|guest| guest.instance_uuid == uuid).map(mirrors_of);
        if degraded(&cluster, instance, mirrors.as_ref()) {
            return Err(format!("the replicas of {} are not in sync", instance.name));
        }
    }
    Ok(state(node)?.boot_id.clone())
}
