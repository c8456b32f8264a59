//! `gnt-cluster master-failover`. With a quorum of master candidates it is an ordinary job. Without one, the local daemon
//! can take over alone.

use std::time::{Duration, Instant};

use muster_client::{Master, answer};
use muster_core::ops::steps_for_guests;
use muster_proto::v1::{
    ListInstancesRequest, MasterFailover, TakeOverRequest, TakeOverResponse, operation::Operation,
};

use super::{
    cluster,
    confirm::{confirm, is_asked},
    operation::{self, OperationBatch},
};
use crate::{
    args::{ConnectionFlags, OperationFlags},
    exit::Failure,
    output::print,
};

/// What is lost and what can go wrong without a vote.
const RISK: &str = "changes that only they have will be lost, and if one of them is still running, there will be two masters";
/// A daemon that continues alone is the master by then. It first tries to reach all nodes.
const TAKE_OVER_LIMIT: Duration = Duration::from_secs(60);
const LOOK_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn asked(flags: OperationFlags) -> OperationBatch {
    OperationBatch::message(Operation::MasterFailover(MasterFailover {}), flags)
}

/// Has the master hand over.
pub(super) async fn by_votes(
    connection: &ConnectionFlags,
    force: bool,
    flags: OperationFlags,
) -> Result<(), Failure> {
    if !is_asked(force, &flags) {
        // Without a terminal it is refused.
        confirm("This changes the master.", force, &flags)?;
    }
    let master = Master::connect(connection).await?;
    let state = ask(&master, false).await?;
    if let Some(why) = no_majority(&state) {
        return Err(Failure::Refused(why));
    }
    // Whoever reads JSON is told by the job.
    if !flags.json && is_master(&master, &state.node).await {
        return print(&format!("{} is already the master", state.node));
    }
    if !state.outdated.is_empty() && !is_master(&master, &state.node).await {
        return Err(Failure::Refused(format!(
            "cannot make {} the master while these master candidates run an older release: {}; upgrade muster-masterd there first",
            state.node,
            state.outdated.join(", ")
        )));
    }
    let question = format!("This makes {} the master.", state.node);
    confirm(&question, force, &flags)?;
    operation::carry_out(connection, asked(flags)).await
}

/// Has the daemon on this host continue without the other master candidates.
pub(super) async fn without_votes(connection: &ConnectionFlags, force: bool) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let state = ask(&master, false).await?;
    if state.missing.is_empty() {
        if is_master(&master, &state.node).await {
            return print(&format!("{} is already the master", state.node));
        }
        return Err(Failure::Refused(
            "a majority of the master candidates is reachable: run gnt-cluster master-failover without --no-voting".to_owned(),
        ));
    }
    if !state.newer.is_empty() {
        return Err(Failure::Refused(no_majority(&state).unwrap_or_default()));
    }
    let missing = state.missing.join(", ");
    let question = format!(
        "This makes {} the master without these master candidates: {missing}. Continue only if these hosts are \
         permanently down: {RISK}.",
        state.node
    );
    confirm(&question, force, &OperationFlags::default())?;
    let since = Instant::now();
    while !has_taken_over(connection, &state.node).await? {
        if since.elapsed() > TAKE_OVER_LIMIT {
            return Err(Failure::Unreachable(format!(
                "muster-masterd on {} has not become the master within {} s; check its log, then run this command again",
                state.node,
                TAKE_OVER_LIMIT.as_secs()
            )));
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
    print(&format!(
        "{} is now the master, and the only master candidate.\n\
         Keep these hosts off if you can: {missing}. If one comes back, make it a candidate again: gnt-node modify --master-candidate yes NODE",
        state.node
    ))?;
    tell_of_guests(&Master::connect(connection).await?, &state.missing).await
}

/// Says what else the lost hosts had.
async fn tell_of_guests(master: &Master, lost: &[String]) -> Result<(), Failure> {
    let has_fence_command = cluster::get(master).await?.fence_command.is_some();
    let instances = answer(master.queries().list_instances(ListInstancesRequest::default())).await?.instances;
    for node in lost {
        let there = instances.iter().filter(|instance| instance.admin_up && instance.primary == *node);
        if there.clone().any(|instance| instance.recovery.is_some()) {
            print(&format!("{node}: {}", muster_core::recovery::WAIT_ADVICE))?;
        }
        let there: Vec<&str> = there.map(|instance| instance.name.as_str()).collect();
        if let Some(steps) = steps_for_guests(node, &there, has_fence_command) {
            print(&format!("{node}: {steps}"))?;
        }
    }
    Ok(())
}

async fn ask(master: &Master, no_voting: bool) -> Result<TakeOverResponse, Failure> {
    Ok(answer(master.candidate().take_over(TakeOverRequest { no_voting })).await?)
}

async fn is_master(master: &Master, node: &str) -> bool {
    cluster::get(master).await.is_ok_and(|cluster| cluster.master == node)
}

/// Tells the daemon to continue alone until it has: it replaces itself meanwhile, and may be killed.
async fn has_taken_over(connection: &ConnectionFlags, node: &str) -> Result<bool, Failure> {
    let Ok(master) = Master::connect(connection).await else { return Ok(false) };
    match ask(&master, true).await {
        Ok(state) if !state.newer.is_empty() => {
            Err(Failure::Refused(no_majority(&state).unwrap_or_default()))
        }
        Ok(state) => Ok(state.missing.is_empty() && is_master(&master, node).await),
        Err(Failure::Unreachable(_)) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Why no master can be elected, and what can be done.
fn no_majority(state: &TakeOverResponse) -> Option<String> {
    let TakeOverResponse { node, missing, newer, outdated: _ } = state;
    if missing.is_empty() {
        return None;
    }
    let place = match newer.as_str() {
        "" => String::new(),
        newer => format!(" on {newer}, which has newer changes than {node}"),
    };
    Some(format!(
        "no master can be elected: a majority of the master candidates is required, and these are unreachable: {}. \
         Start muster-masterd there. Only if these hosts are permanently down, run{place}: gnt-cluster master-failover --no-voting \
         ({RISK})",
        missing.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_majority_the_missing_hosts_and_the_risk_are_named() {
        let state = |missing: &[&str], newer: &str| TakeOverResponse {
            node: "node3".to_owned(),
            missing: missing.iter().map(|node| (*node).to_owned()).collect(),
            newer: newer.to_owned(),
            outdated: Vec::new(),
        };
        assert_eq!(no_majority(&state(&[], "")), None);
        let text = no_majority(&state(&["node1", "node2"], "")).unwrap();
        assert!(text.contains("unreachable: node1, node2.") && text.contains("run: gnt-cluster"), "{text}");
        assert!(text.contains("permanently down") && text.contains("two masters"), "{text}");
        let text = no_majority(&state(&["node1", "node2"], "node4")).unwrap();
        assert!(text.contains("run on node4, which has newer changes than node3: gnt-cluster"), "{text}");
    }
}
