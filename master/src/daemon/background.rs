//! The master's periodic tasks: retrying cleanups, missed post runs and deferred jobs, renewing certificates that are due,
//! repairing mirrors, restarting and recovering guests, scheduled backups, and upkeep.

use std::{sync::Arc, time::Duration};

use muster_core::engine::Input;
use muster_host::{
    error_chain,
    tasks::{self, Task},
    wall_clock_ms,
};
use muster_proto::transport::LEASE_RENEWAL_INTERVAL;

use super::promotion::ALIVE_PERIOD_MS;
use crate::{
    leader::{
        backup_tasks::{self, Scope},
        backups,
        events::{event_hooks, notifications},
        guests::{comparison, mirrors, recovery, watcher},
        health::{guard_audit, monitor, pools},
        hosts::{firewalls, hook_copies, hookset, host_facts, level, renewal},
        master::Master,
        state::LeaderState,
        upkeep,
    },
    services::verify,
    store::{Batch, RecordWriter, encode, keys},
};

/// How often left-over cleanups are tried again, besides when a node is back.
const CLEANUP_PERIOD: Duration = Duration::from_secs(30);
/// Between two times: nodes that come back one after the other are served together.
const CLEANUP_PAUSE: Duration = Duration::from_millis(500);
/// How often the engine learns the state of the hosts, and looks for deferred jobs that are due.
const TICK_PERIOD: Duration = Duration::from_secs(1);
/// A master that stops waits no longer for the note.
const ALIVE_LIMIT: Duration = Duration::from_secs(1);
/// How often the master's own certificate is checked: it has a wrong date if the clock was wrong when the master started.
const OWN_PERIOD: Duration = Duration::from_secs(10);

/// Starts the tasks; they end with the daemon. docs/internals/background-tasks.md says what is missing without each.
pub(crate) fn start(master: &Master) {
    let (term, events) = (&master.term, &master.events);
    let LeaderState { handle, hook_sets, host_facts, watcher, candidate, .. } = &**term;
    let restarts = watcher.clone();
    let holds_resync = Box::new(move |name: &_| restarts.holds_resync(name));
    let alive_period = Duration::from_millis(ALIVE_PERIOD_MS);
    let all = [
        Task::safeguard("cleanups").run(clean_up(term.clone())),
        Task::safeguard("replica-losses").run(mirrors::run_loss_recorder(handle.clone())),
        Task::optional("restarts").run(watcher::run(watcher.clone(), handle.clone())),
        Task::optional("recovery").run(recovery::run(
            term.recovery.clone(),
            watcher.clone(),
            handle.clone(),
            candidate.clone(),
        )),
        Task::optional("write-guards").run(recovery::run_guards(handle.clone())),
        Task::optional("mirror-repair").run(mirrors::run(handle.clone(), holds_resync)),
        Task::optional("firewalls").run(firewalls::run(handle.clone(), term.firewalls.clone())),
        Task::optional("hook-sets").run(hookset::run(hook_sets.clone())),
        Task::optional("hook-source").run(hookset::run_source_watch(hook_sets.clone())),
        Task::optional("hook-copies").run(hook_copies::run(term.hook_copies.clone())),
        Task::optional("host-facts").run(host_facts::run(
            host_facts.clone(),
            handle.commands.clone(),
            events.clone(),
        )),
        Task::optional("cluster-level").run(level::run(handle.clone(), candidate.clone())),
        Task::optional("comparison").run(comparison::run(handle.clone())),
        Task::optional("pools").run(pools::run(term.clone())),
        Task::optional("volumes").run(crate::leader::health::volumes::run(term.clone())),
        Task::optional("backup-schedules").run(backup_tasks::run(term.clone(), Scope::Schedules)),
        Task::optional("backup-records").run(backups::records::run(handle.clone())),
        Task::optional("offsite-backups").run(backup_tasks::run(term.clone(), Scope::Offsite)),
        Task::optional("followed-remotes").run(crate::leader::offsite::run_polls(term.clone())),
        Task::optional("job-history").run(upkeep::run_history(term.clone())),
        Task::optional("scheduled-checks").run(upkeep::run_checks(term.clone())),
        Task::optional("scheduled-verify").run(verify::run_scheduled(term.clone())),
        Task::optional("scheduled-audit").run(guard_audit::run_scheduled(term.clone())),
        Task::optional("removed-backups").run(upkeep::run_removed(term.clone())),
        Task::optional("trash").run(upkeep::run_trash(term.clone())),
        Task::optional("event-hooks").run(event_hooks::run_queue(events.clone(), handle.clone())),
        Task::optional("problems").run(monitor::run_problems(term.clone())),
        Task::optional("guest-events").run(monitor::run_guest_events(term.clone())),
        Task::optional("notifications").run(notifications::run(
            term.notifier.clone(),
            term.problems.clone(),
            handle.clone(),
        )),
        Task::optional("alive-record").run(every(alive_period, term.clone(), note_alive)),
        Task::optional("master-address").run(every(LEASE_RENEWAL_INTERVAL, term.clone(), renew_address)),
        Task::optional("engine-tick").run(every(TICK_PERIOD, term.clone(), tick)),
        Task::optional("node-certificates").run(renewal::run(handle.clone())),
        Task::optional("master-certificate").run(every(OWN_PERIOD, term.clone(), renew_own)),
    ];
    for task in all {
        tokio::spawn(handle.stop.clone().run_until_cancelled_owned(task));
    }
}

/// Tries left-over cleanups again: a guest that must not run any more is stopped as soon as its node is back.
async fn clean_up(term: Arc<LeaderState>) {
    let mut ticks = tokio::time::interval(CLEANUP_PERIOD);
    loop {
        tasks::pass();
        tokio::select! {
            _ = ticks.tick() => {}
            () = term.handle.nodes.connected() => {}
        }
        if term.handle.has_cluster() {
            term.handle.answer(Input::Retry).await;
            term.forget_old_keys().await;
        }
        tokio::time::sleep(CLEANUP_PAUSE).await;
    }
}

async fn every<F: Future<Output = ()>>(
    period: Duration,
    term: Arc<LeaderState>,
    work: fn(Arc<LeaderState>) -> F,
) {
    let mut ticks = tokio::time::interval(period);
    loop {
        tasks::idle(ticks.tick()).await;
        if term.handle.has_cluster() {
            work(term.clone()).await;
        }
    }
}

/// Whoever starts after a long time without a master finds out from this that it was long.
pub(crate) async fn note_alive(term: Arc<LeaderState>) {
    if !term.handle.has_cluster() {
        return;
    }
    let puts = vec![(keys::ALIVE.to_owned(), encode(&wall_clock_ms()))];
    let noted = term.handle.commands.write(Batch { puts, ..Batch::default() });
    if !matches!(tokio::time::timeout(ALIVE_LIMIT, noted).await, Ok(Ok(()))) {
        tracing::debug!("could not record that the master is running");
    }
}

async fn tick(term: Arc<LeaderState>) {
    term.handle.answer(Input::Hosts(term.hosts())).await;
    term.handle.answer(Input::Tick).await;
}

async fn renew_address(term: Arc<LeaderState>) {
    term.address.renew().await;
}

/// Renews the master's own certificate when that is due.
async fn renew_own(term: Arc<LeaderState>) {
    let Some(cluster) = term.handle.view.cluster() else { return };
    if term.port.is_renewal_due()
        && let Err(error) = term.renew_own(&cluster)
    {
        tracing::error!(error = %error_chain(&error), "could not renew the master's own certificate");
    }
}
