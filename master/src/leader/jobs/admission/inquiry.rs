//! Reads from the nodes what an operation must know before it can be planned.

use muster_core::{
    model::Cluster,
    offsite::Selection,
    ops::{Inquiry, Op},
    text::visible_line,
};
use tonic::Status;

use super::{ganeti::Reader, import, site};
use crate::leader::{
    backups::records,
    guests::comparison::{Scope, Survey, confirm_now},
    offsite,
    state::LeaderState,
};

/// Answers the operation's inquiry, and updates the records by which it will decide.
pub(super) async fn complete(term: &LeaderState, cluster: &Cluster, op: &mut Op) -> Result<(), Status> {
    let handle = &term.handle;
    // The periodic comparison may not have reached its instance yet.
    if op.awaits_confirmation(cluster).is_some() {
        confirm_now(handle).await?;
    }
    let (row, target, ganeti) = (op.row(), op.target(), Reader { handle, cluster });
    let refuse = |why: String| {
        Status::failed_precondition(format!("cannot {}: {}", row.action_on(&target), visible_line(&why)))
    };
    match op.inquiry(cluster) {
        None => {}
        Some(Inquiry::Backups { node, instance, context }) => {
            records::prepare(handle, cluster, node, instance.as_str(), context).await
        }
        Some(Inquiry::Source(add)) => import::read_source(term, cluster, add).await?,
        Some(Inquiry::RemoteBackup(source, purpose)) => {
            offsite::read_backup(term, cluster, source, purpose).await?
        }
        Some(Inquiry::GanetiCluster { node, found, advice }) => {
            *found = ganeti.configuration(node).await.map_err(|why| refuse(format!("{why}; {advice}")))?;
        }
        Some(Inquiry::GanetiInstance { name, found }) => {
            let source = ganeti.instance(name).await.map_err(refuse)?;
            (*name, *found) = (source.record.name.clone(), Some(source));
        }
        Some(Inquiry::GanetiMaster(found)) => *found = Some(ganeti.master(None).await.map_err(refuse)?),
        Some(Inquiry::Site(restore)) => site::survey(term, restore).await.map_err(refuse)?,
        Some(Inquiry::Offer(update)) => offsite::read_offer(term, cluster, update).await.map_err(refuse)?,
        Some(Inquiry::Promotion(op)) => offsite::read_news(term, cluster, op).await.map_err(refuse)?,
        Some(Inquiry::Pruning(prune)) => {
            let remote = cluster.offsite.remote(&prune.name).map_err(|why| refuse(why.message))?;
            let listing = offsite::list(term, remote, &remote.node, Selection::default()).await?;
            prune.choose(cluster, remote, &listing);
        }
        Some(Inquiry::Comparison(request)) => {
            let survey = Survey::take(handle, Scope::Named(&request.instances)).await?;
            request.found = Some(Box::new(survey.reconciliation(request)?));
        }
    }
    Ok(())
}
