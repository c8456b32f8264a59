//! This daemon's reactions to a committed configuration change: updating the accepted certificates and the node
//! connections, and notifying nodes and scripts.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{
    access::{CallerKind, Grantee, Key, Subject},
    edit::ConfigPart,
    engine::Job,
    hooks::Env,
    model::Cluster,
    names::NodeName,
    ops::Op,
};
use muster_host::{error_chain, lock};

use crate::{
    candidate::CertifyError,
    leader::{events::event_hooks::Event, master::Master, state::LeaderState},
    nodes::epoch::epoch,
    store::{Batch, RecordWriter, keys},
};

/// Clients elsewhere are told of the end of the job that destroyed the cluster; with scripts after it that never end they wait
/// no longer than this.
const FAREWELL_LIMIT: Duration = Duration::from_secs(600);
/// Who lost the connection at that moment can ask once more.
const FAREWELL_PAUSE: Duration = Duration::from_secs(5);

/// Replaces keys that a host had which is no master candidate any more, and tells the nodes. Nobody waits for it.
pub(crate) fn follow_candidates(term: &Arc<LeaderState>, cluster: &Cluster) {
    term.authority.see(cluster);
    let term = term.clone();
    tokio::spawn(async move {
        let Some(cluster) = term.handle.view.cluster() else { return };
        if let Err(error) = replace_keys(&term, &cluster).await {
            tracing::error!(error = error_chain(&error), "could not replace the cluster's keys");
        }
    });
}

async fn replace_keys(term: &LeaderState, cluster: &Cluster) -> Result<(), CertifyError> {
    if term.authority.follow(cluster).await? {
        tracing::warn!("a host is no longer a master candidate: the cluster has a new master key");
        term.renew_own(cluster)?;
    }
    Ok(())
}

/// Dials nodes by all certificates that are accepted of them: one of a renewal that was not committed counts too.
pub(crate) fn accept_renewals<'a>(term: &LeaderState, names: impl Iterator<Item = &'a NodeName>) {
    for name in names {
        term.handle.nodes.accept(name, term.accepted.of_node(name));
    }
}

/// Ends the sessions of the users that a commit has removed. The provider's users count as removed with their last grant, and with
/// a stored user of their name, who is most likely the same person. Nobody waits for it.
fn end_sessions(term: &Arc<LeaderState>, cluster: &Cluster, touched: &BTreeSet<ConfigPart>) {
    let mut removed = Vec::new();
    for part in touched {
        let ConfigPart::Access(key) = part else { continue };
        if cluster.access.get(key).is_some() {
            continue;
        }
        if let Key::User(name) = key {
            let kinds = [CallerKind::Password, CallerKind::Oidc];
            removed.extend(kinds.map(|kind| Subject { kind, name: name.to_string() }));
        } else if let Key::Grants(Grantee { is_group: false, subject }) = key
            && subject.kind == CallerKind::Oidc
        {
            removed.push(subject.clone());
        }
    }
    if removed.is_empty() {
        return;
    }
    let term = term.clone();
    tokio::spawn(async move {
        if let Err(error) = term.sessions.end_of(&term.handle, &removed).await {
            tracing::error!(error = error.message(), "could not end the sessions of a removed user");
        }
    });
}

/// Follows a commit that is durable: who is accepted, who is dialled, what nodes are told.
/// Scripts hear of it where it `is_news`.
pub(crate) async fn follow(master: &Master, touched: &BTreeSet<ConfigPart>, is_news: bool) {
    let term = &master.term;
    let cluster = term.handle.view.cluster();
    if touched.contains(&ConfigPart::All) {
        end_farewell(master).await;
    }
    let Some(cluster) = cluster else { return leave(master) };
    let mut settled = term.accepted.settled(&cluster, touched);
    if touched.contains(&ConfigPart::All) {
        let epoch = epoch(0, term.candidate.state().term);
        if let Err(error) = term.enter(&cluster, epoch) {
            return master.fatal(&error_chain(&error));
        }
        if let Err(error) = term.port.open().await {
            return master.fatal(&error_chain(&error));
        }
    }
    term.accepted.apply(&cluster, touched);
    settled.extend(term.enrolment.follow(&cluster, touched));
    settled.extend(term.host_facts.follow(&cluster, touched));
    term.watcher.follow(&cluster, touched);
    end_sessions(term, &cluster, touched);
    term.handle.nodes.follow(&cluster, touched);
    accept_renewals(term, touched.iter().filter_map(ConfigPart::node));
    if touched.iter().any(|part| matches!(part, ConfigPart::All | ConfigPart::Node(_))) {
        follow_candidates(term, &cluster);
        term.hook_copies.wake();
    }
    if is_news {
        let serial = Env::new().set("CONFIG_SERIAL", cluster.serial.to_string());
        master.events.push(Event::new("config-update").env(serial));
    }
    if !settled.is_empty() {
        delete(term, settled);
    }
}

/// Has records deleted. Nobody waits for it: the driver, which does it, waits for what is done here.
pub(crate) fn delete(term: &LeaderState, deletes: Vec<String>) {
    let commands = term.handle.commands.clone();
    tokio::spawn(async move {
        if commands.write(Batch { deletes, ..Batch::default() }).await.is_err() {
            tracing::debug!("the driver stopped before obsolete records were deleted");
        }
    });
}

/// The cluster is gone: there is nothing to be served but the end of its last job, and the local socket.
fn leave(master: &Master) {
    let term = &master.term;
    delete(term, vec![keys::HOOK_SET.to_owned(), keys::HOOK_ORIGINS.to_owned()]);
    term.enrolment.clear();
    term.hook_sets.clear();
    term.hook_copies.clear();
    term.host_facts.clear();
    term.watcher.clear();
    term.recovery.clear();
    term.problems.clear();
    term.upkeep.clear();
    term.notifier.clear();
    term.handle.nodes.end_members();
    *lock(&master.farewell) = Some(tokio::spawn(farewell(term.clone())));
}

/// Nobody is accepted from outside once those who follow the job that destroyed the cluster can know how it ended: it goes on
/// behind its commit, and where they come back to there is nobody.
async fn farewell(term: Arc<LeaderState>) {
    let destroys = |job: &Job| matches!(job.submission.op, Op::ClusterDestroy(_)) && job.started_ms.is_some();
    let going = term.handle.view.jobs().into_iter().filter(|view| destroys(&view.job) && !view.job.over());
    let ends = going.filter_map(|view| term.handle.view.follow(view.job.id()));
    let told = async {
        for mut views in ends {
            if views.wait_for(|view| view.job.over()).await.is_err() {
                tracing::debug!("the job that destroyed the cluster is in the archive");
            }
        }
        tokio::time::sleep(FAREWELL_PAUSE).await;
    };
    if tokio::time::timeout(FAREWELL_LIMIT, told).await.is_err() {
        tracing::warn!(
            "the job that destroyed the cluster is still running; remote clients can no longer watch it"
        );
    }
    term.port.close();
    term.accepted.clear();
}

/// A new cluster accepts nobody of the one before.
async fn end_farewell(master: &Master) {
    let farewell = lock(&master.farewell).take();
    if let Some(farewell) = farewell {
        farewell.abort();
        // Its end is an error where it was still waiting.
        farewell.await.unwrap_or_default();
        master.term.accepted.clear();
    }
}
