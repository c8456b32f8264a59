//! Reads followed remotes: regularly for the scheduler, and again for each job, which must not act on an old listing.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use muster_core::{
    model::Cluster,
    names::RemoteName,
    offsite::{Listing, Remote, Selection},
    ops::{BackupPromote, SiteRestore, StandbyUpdate},
};
use muster_host::{lock, wall_clock_ms};
use tokio::time::sleep;
use tonic::Status;

use super::access::{list, query};
use crate::leader::state::LeaderState;

const PERIOD: Duration = Duration::from_millis(500);
/// A listing that has failed is repeated at least this often.
const RETRY_PERIOD: Duration = Duration::from_secs(60);

fn text(status: Status) -> String {
    status.message().to_owned()
}

async fn list_all(term: &LeaderState, cluster: &Cluster, remote: &Remote) -> Result<Listing, String> {
    list(term, remote, SiteRestore::reader(cluster, remote), Selection::default()).await.map_err(text)
}

async fn poll(term: &LeaderState, cluster: Arc<Cluster>, name: RemoteName) -> (RemoteName, bool) {
    let begun_ms = wall_clock_ms();
    let listed = list_all(term, &cluster, &cluster.offsite.remotes[&name]).await;
    let offers = listed.map(|listing| listing.offers(cluster.uuid));
    let mut polls = lock(&term.polls);
    let poll = polls.entry(name.clone()).or_default();
    match offers {
        Ok(offers) => (poll.offers, poll.listed_ms, poll.error) = (offers, Some(begun_ms), None),
        Err(why) => poll.error = Some(why),
    }
    (name, poll.error.is_none())
}

/// Lists each followed remote at its interval. One that hangs delays no other. Runs until it is dropped.
pub(crate) async fn run_polls(term: Arc<LeaderState>) {
    // The end of each remote's last listing and whether that has succeeded; `None` while one runs.
    let mut ended = BTreeMap::<RemoteName, Option<(Instant, bool)>>::new();
    let mut running = FuturesUnordered::new();
    loop {
        muster_host::tasks::pass();
        tokio::select! {
            Some((name, is_listed)) = running.next() => drop(ended.insert(name, Some((Instant::now(), is_listed)))),
            () = sleep(PERIOD) => {}
        }
        let Some(cluster) = term.handle.view.cluster() else { continue };
        let is_followed = |name: &RemoteName| cluster.offsite.followed(name).is_ok();
        lock(&term.polls).retain(|name, _| is_followed(name));
        ended.retain(|name, end| end.is_none() || is_followed(name));
        for remote in cluster.offsite.remotes.values() {
            let Some(every) = remote.following().map(|it| Duration::from_millis(it.every_ms)) else {
                continue;
            };
            let is_due = |(end, is_listed): (Instant, bool)| {
                end.elapsed() >= if is_listed { every } else { every.min(RETRY_PERIOD) }
            };
            if ended.get(&remote.name).is_none_or(|end| end.is_some_and(is_due)) {
                ended.insert(remote.name.clone(), None);
                running.push(poll(&term, cluster.clone(), remote.name.clone()));
            }
        }
    }
}

/// Finds the backup that an update takes.
pub(crate) async fn read_offer(
    term: &LeaderState,
    cluster: &Cluster,
    update: &mut StandbyUpdate,
) -> Result<(), String> {
    let remote = update.followed(cluster).map_err(|why| why.message)?;
    let node = SiteRestore::reader(cluster, remote);
    let listing = list(term, remote, node, update.selection(cluster)).await.map_err(text)?;
    let chosen = update.choose(cluster, &listing).map_err(|why| why.message)?;
    let snapshot = Some(chosen.backup.snapshot.clone());
    let record = query(term, (remote, node), Selection::default(), snapshot).await.map_err(text)?.record;
    update.accept(cluster, chosen, &record).map_err(|why| why.message)
}

/// Finds the backups that are newer than the standby instances to promote.
pub(crate) async fn read_news(
    term: &LeaderState,
    cluster: &Cluster,
    promotion: &mut BackupPromote,
) -> Result<(), String> {
    for remote in promotion.remotes(cluster) {
        let listing = list_all(term, cluster, remote).await;
        let listing =
            listing.map_err(|why| format!("{why}; to take the data that is here, specify --no-update"))?;
        promotion.add_listing(cluster, remote, &listing);
    }
    Ok(())
}
