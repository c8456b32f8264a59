//! Has two nodes copy an image between them, and renews the grant after an outage. No data passes through this master.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::text::size;
use muster_proto::{
    progress::{amount, percent},
    v1::{self, PullOutcome, pull_event::Event, pull_request::Source},
};
use tokio::time::{sleep, timeout};
use tonic::Code;
use uuid::Uuid;

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    execute::{OnProgress, Progress},
    limits::words,
    link::Link,
};

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The source attaches the volume and counts its data first.
const OFFER_LIMIT: Duration = Duration::from_secs(3600);

/// The reason why a copy did not complete.
#[derive(Debug)]
pub(crate) enum CopyFailure {
    Source(CallError),
    /// The data that the source sent is not the uploaded image.
    Damaged,
    Target(CallError),
}

/// The result of a transfer that has not failed.
#[derive(Debug)]
pub(super) enum Transferred {
    Done {
        warnings: Vec<String>,
    },
    /// The nodes cannot do it alone, for the reason in this warning.
    NeedsRelay(String),
}

/// One copy of one job.
pub(super) struct Transfer<'a> {
    pub(super) job: u64,
    /// Names what is copied from where, among all copies of the job.
    pub(super) name: String,
    pub(super) from: (&'a NodeClient, v1::TransferEnd),
    pub(super) to: (&'a NodeClient, v1::TransferEnd),
    pub(super) length_max: Option<u64>,
    pub(super) on_progress: Option<&'a OnProgress>,
}

/// The way in which an attempt has ended.
enum Attempt {
    Pulled(v1::PullEnd),
    Impossible(String),
}

impl Transfer<'_> {
    pub(super) async fn run(&self) -> Result<Transferred, CopyFailure> {
        let result = self.retry().await;
        if let Err(failure) = &result {
            self.revoke(failure).await;
        }
        result
    }

    /// Ends the offer and the pull. A node that is not reached ends them at its next handshake or call.
    async fn revoke(&self, failure: &CopyFailure) {
        let nodes = match failure {
            CopyFailure::Source(CallError::NotReached(_)) => vec![self.to.0],
            CopyFailure::Target(CallError::NotReached(_)) => vec![self.from.0],
            CopyFailure::Source(_) | CopyFailure::Target(_) | CopyFailure::Damaged => {
                vec![self.from.0, self.to.0]
            }
        };
        for node in nodes.into_iter().filter(|node| node.up().is_some()) {
            if let Err(error) = node.end_job(self.job, &[]).await {
                tracing::warn!(node = %node.name(), job = self.job, %error, "could not revoke a transfer");
            }
        }
    }

    async fn retry(&self) -> Result<Transferred, CopyFailure> {
        let limit = self.to.0.inner.shared.limits().outage;
        // The most that any attempt has copied, and what it was when the present outage began.
        let (mut reached, mut outage, mut warnings) = (None, None::<(Option<u64>, Instant)>, Vec::new());
        loop {
            let (failure, kept_bytes, is_unreachable) = match self.attempt(&mut reached).await {
                Ok(Attempt::Impossible(why)) => return Ok(self.relay(&why)),
                Ok(Attempt::Pulled(end)) if end.outcome() == PullOutcome::Done => {
                    return Ok(Transferred::Done { warnings });
                }
                Ok(Attempt::Pulled(end)) => {
                    (failure_of(&end), end.kept_bytes, end.outcome() == PullOutcome::Unreachable)
                }
                Err(failure) => (failure, 0, false),
            };
            let (CopyFailure::Source(CallError::NotReached(why))
            | CopyFailure::Target(CallError::NotReached(why))) = &failure
            else {
                return Err(failure);
            };
            if outage.is_none_or(|(before, _)| reached > before) {
                outage = Some((reached, Instant::now()));
                let kept =
                    if kept_bytes > 0 { format!(" after {}", size(kept_bytes >> 20)) } else { String::new() };
                warnings = vec![format!("the copy was interrupted{kept}, and has continued: {why}")];
            }
            let has_begun = reached.is_some() || kept_bytes > 0;
            if !has_begun || outage.is_some_and(|(_, since)| since.elapsed() > limit) {
                let (from, to) = (self.from.0.name(), self.to.0.name());
                return match is_unreachable {
                    true => Ok(self.relay(&format!("{to} cannot connect to {from}: {why}"))),
                    false => Err(failure),
                };
            }
            tracing::info!(job = self.job, why, "retrying a transfer");
            sleep(RETRY_PAUSE).await;
        }
    }

    fn relay(&self, why: &str) -> Transferred {
        tracing::warn!(job = self.job, why, "relaying a copy");
        Transferred::NeedsRelay(format!("the data passed through the master, because {why}"))
    }

    async fn attempt(&self, reached: &mut Option<u64>) -> Result<Attempt, CopyFailure> {
        let ((from, source), (to, _)) = (&self.from, &self.to);
        let to_link = to.ready(&mut Attempts::new(false)).await.map_err(CopyFailure::Target)?;
        // It may be running already, as after a change of master.
        let earlier = self.pull(&to_link, None, reached).await?;
        if !matches!(
            earlier.outcome(),
            PullOutcome::Unspecified | PullOutcome::Unreachable | PullOutcome::Interrupted
        ) {
            return Ok(Attempt::Pulled(earlier));
        }
        if earlier.kept_bytes > 0 {
            reached.get_or_insert(0);
        }
        let from_link = from.ready(&mut Attempts::new(false)).await.map_err(CopyFailure::Source)?;
        let source = if from.name() == to.name() {
            Source::Local(source.clone())
        } else {
            let remote = self.offer(&from_link).await.map_err(CopyFailure::Source)?;
            if let Some(why) = remote.grant.as_ref().and_then(|grant| grant.unavailable.as_ref()) {
                return Ok(Attempt::Impossible(format!("{} {why}", from.name())));
            }
            Source::Remote(remote)
        };
        self.pull(&to_link, Some(source), reached).await.map(Attempt::Pulled)
    }

    async fn offer(&self, link: &Arc<Link>) -> Result<v1::pull_request::Remote, CallError> {
        let (from, source) = &self.from;
        let (shared, view) = (&from.inner.shared, &from.inner.shared.settings.view);
        let address =
            view.cluster().and_then(|cluster| Some(cluster.nodes.get(from.name())?.secondary_ip.to_string()));
        let address = address
            .ok_or_else(|| CallError::refused(Code::NotFound, "it is not in the cluster".to_owned()))?;
        let request = v1::OfferRequest {
            context: Some(shared.context()),
            job_id: self.job,
            source: Some(source.clone()),
            peer: self.to.0.name().to_string(),
            listen: address.clone(),
            copy_bandwidth: view.copy_bandwidth(self.job),
        };
        let offer = async {
            let late = |_| CallError::NotReached(format!("no response within {}", words(OFFER_LIMIT)));
            let response = timeout(OFFER_LIMIT, link.transfers().offer(request)).await.map_err(late)?;
            response.map_err(|status| shared.error_after(link.idle(), &status))
        };
        let grant = watched(from, link, offer).await?.into_inner();
        Ok(v1::pull_request::Remote { node: from.name().to_string(), address, grant: Some(grant) })
    }

    async fn pull(
        &self,
        link: &Arc<Link>,
        source: Option<Source>,
        reached: &mut Option<u64>,
    ) -> Result<v1::PullEnd, CopyFailure> {
        let (to, target) = &self.to;
        let (shared, view) = (&to.inner.shared, &to.inner.shared.settings.view);
        // A job's number is used again after a restore, but not its UUID.
        let uuid = Uuid::new_v5(&view.job_uuid(self.job).unwrap_or_default(), self.name.as_bytes());
        let request = v1::PullRequest {
            context: Some(shared.context()),
            job_id: self.job,
            transfer_uuid: uuid.to_string(),
            target: Some(target.clone()),
            source,
            length_max: self.length_max,
            copy_bandwidth: view.copy_bandwidth(self.job),
        };
        let follow = async {
            let error = |status| shared.error_after(link.idle(), &status);
            let mut events = link.transfers().pull(request).await.map_err(error)?.into_inner();
            while let Some(v1::PullEvent { event }) = events.message().await.map_err(error)? {
                link.answered();
                match event {
                    Some(Event::End(end)) => {
                        super::read_to_end::read_to_end(events);
                        return Ok(end);
                    }
                    Some(Event::Progress(copy)) => {
                        *reached = Some(copy.done_bytes).max(*reached);
                        let percent = Some(percent(copy.done_bytes, copy.total_bytes));
                        let progress = || Progress {
                            text: format!("{} copied", amount(&copy)),
                            percent,
                            copy: Some(copy),
                        };
                        self.on_progress.iter().for_each(|report| report(progress()));
                    }
                    None => {}
                }
            }
            Err(CallError::NotReached("connection lost: the response was cut off".to_owned()))
        };
        watched(to, link, follow).await.map_err(CopyFailure::Target)
    }
}

/// Awaits a call, and gives up its connection if the node is silent.
async fn watched<T>(
    node: &NodeClient,
    link: &Arc<Link>,
    call: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    let result = link.watched(&node.inner.shared, call).await;
    if let Err(CallError::NotReached(reason)) = &result {
        node.lost(link, reason);
    }
    result
}

fn failure_of(end: &v1::PullEnd) -> CopyFailure {
    let failed = || CallError::refused(Code::Aborted, end.cause.clone());
    match end.outcome() {
        PullOutcome::Unreachable | PullOutcome::Interrupted => {
            CopyFailure::Source(CallError::NotReached(end.cause.clone()))
        }
        PullOutcome::SourceFailed => CopyFailure::Source(failed()),
        PullOutcome::Damaged => CopyFailure::Damaged,
        PullOutcome::TargetFailed | PullOutcome::Unspecified | PullOutcome::Done => {
            CopyFailure::Target(failed())
        }
    }
}
