//! Notifies clients of changes, so that they need not poll.

use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use muster_proto::v1::ClusterChange;
use tokio::{
    sync::broadcast::{
        Receiver,
        error::{RecvError, TryRecvError},
    },
    time::sleep,
};
use tonic::Status;

use super::access::ClientRequest;
use crate::{driver::view::Changed, leader::cluster_handle::ClusterHandle};

/// Between two messages: what changes meanwhile is told in one.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) type Output = Pin<Box<dyn Stream<Item = Result<ClusterChange, Status>> + Send>>;

pub(super) fn watch(handle: &ClusterHandle, call: Arc<ClientRequest>) -> Output {
    let begin = ClusterChange { all: true, ..ClusterChange::default() };
    let changes = stream::unfold(handle.view.changes(), |mut changes| async move {
        let change = next(&mut changes).await?;
        Some((change, changes))
    });
    let view = handle.view.clone();
    let changes = changes.filter_map(move |mut change| {
        if call.is_confined() {
            change
                .jobs
                .retain(|id| super::job_access::listed(&view, *id).is_some_and(|job| call.sees_job(&job)));
        }
        std::future::ready((change != ClusterChange::default()).then_some(change))
    });
    let stopped = handle.stop.clone().cancelled_owned();
    Box::pin(stream::iter([begin]).chain(changes).map(Ok).take_until(stopped))
}

/// What has changed since the last one; `None` when nothing changes any more.
async fn next(changes: &mut Receiver<Changed>) -> Option<ClusterChange> {
    let (mut change, mut jobs) = (ClusterChange::default(), BTreeSet::new());
    let mut note = |changed| match changed {
        Changed::Cluster => change.cluster = true,
        Changed::Job(id) => drop(jobs.insert(id)),
    };
    let mut is_behind = false;
    match changes.recv().await {
        Ok(changed) => note(changed),
        Err(RecvError::Lagged(_)) => is_behind = true,
        Err(RecvError::Closed) => return None,
    }
    sleep(PAUSE).await;
    loop {
        match changes.try_recv() {
            Ok(changed) => note(changed),
            Err(TryRecvError::Lagged(_)) => is_behind = true,
            Err(TryRecvError::Closed | TryRecvError::Empty) => break,
        }
    }
    change.all = is_behind;
    change.jobs = jobs.into_iter().collect();
    Some(change)
}
