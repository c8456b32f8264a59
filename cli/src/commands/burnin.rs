//! `gnt-cluster burnin`. The master runs the jobs; this command follows them and reports their figures.

use muster_client::Master;
use muster_core::ops::ClusterBurnin;
use muster_proto::v1::{CancelJobRequest, Job};

use super::{operation, workflow::Workflow};
use crate::{
    args::{BurninFlags, ConnectionFlags, OperationFlags},
    exit::Failure,
    follow::follow,
    output::{
        burnin::{self as render, Results},
        note, print, print_json,
        progress::{Detail, bars::Bars},
    },
};

pub(super) fn asked(flags: &BurninFlags) -> ClusterBurnin {
    ClusterBurnin {
        nodes: flags.nodes.clone(),
        pools: flags.pools.clone(),
        disk_size_mib: flags.disk_size,
        cleanup_only: flags.cleanup,
    }
}

pub(super) async fn run(connection: &ConnectionFlags, flags: BurninFlags) -> Result<(), Failure> {
    let (master, burnin) = (Master::connect(connection).await?, asked(&flags));
    let flags = &flags.operation;
    if burnin.cleanup_only || flags.submit || flags.dry_run {
        return operation::run(&master, burnin, flags).await;
    }
    let workflow = Workflow::start(&master, burnin.into(), flags).await?;
    let parent = workflow.parent;
    let mut results = Results::default();
    for id in workflow.ids.iter().filter(|id| **id != parent) {
        let job = tokio::select! {
            job = follow_quietly(&master, *id, flags) => job?,
            Ok(()) = tokio::signal::ctrl_c() => return interrupt(&master, parent, flags).await,
        };
        results.add(&job).iter().for_each(|line| note(line));
    }
    let job = follow_quietly(&master, parent, flags).await?;
    if results.is_empty() {
        return operation::tell_ends(&[job], false, flags);
    }
    if flags.json {
        print_json(&render::json(&job, &results))
    } else {
        print(&render::text(&job, &results))
    }?;
    if render::has_passed(&job) { Ok(()) } else { Err(Failure::Told) }
}

/// Waits for a job, and shows only its progress bar unless `--verbose` is given.
async fn follow_quietly(master: &Master, id: u64, flags: &OperationFlags) -> Result<Job, Failure> {
    let bars = Bars::on_terminal().filter(|_| !flags.json);
    let tell = |line: &str| {
        if flags.verbose {
            note(&format!("job {id}: {line}"));
        }
        Ok(())
    };
    follow(master, id, Detail::Brief, bars.as_ref(), tell).await
}

/// Cancels the burn-in, and removes its guest by a job that outlives this command.
async fn interrupt(master: &Master, id: u64, flags: &OperationFlags) -> Result<(), Failure> {
    note(&format!("interrupted; canceling job {id} and removing its guest"));
    // If that is refused, the burn-in runs to its end first.
    let _may_have_ended =
        muster_client::answer(master.jobs().cancel_job(CancelJobRequest { id, kill: false })).await;
    let cleanup = ClusterBurnin { cleanup_only: true, ..ClusterBurnin::default() };
    operation::run(master, cleanup, &OperationFlags { depend: Vec::new(), ..flags.clone() }).await?;
    Err(Failure::Refused("the burn-in was interrupted, and has left nothing".to_owned()))
}
