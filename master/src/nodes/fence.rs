//! Fencing: the node daemon on the master's host runs the fence command for as long as the master confirms its
//! leadership.

use futures::{StreamExt, stream};
use muster_proto::{
    transport::{FENCE_LIMIT, LEASE_RENEWAL_INTERVAL},
    v1,
};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    limits::words,
};

/// What the daemon may take beyond the command's own limit: 2 s of grace, 5 s after the kill, and the reading of the output.
const FENCE_END_LIMIT: Duration = Duration::from_secs(20);

impl NodeClient {
    /// Runs the fence command on this node; why the other node does not count as fenced, if it does not. The command is killed when
    /// `is_master` says no, and when this is dropped. It is not begun again when the connection is lost.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn fence(
        &self,
        what: v1::FenceStart,
        is_master: impl Fn() -> bool + Send + 'static,
    ) -> Result<Option<String>, CallError> {
        let link = self.ready(&mut Attempts::new(false)).await?;
        let start = v1::FenceStart { context: Some(self.inner.shared.context()), ..what };
        let given_up = CancellationToken::new();
        let _guard = given_up.clone().drop_guard();
        // The end of the stream tells the daemon, whatever becomes of the call itself.
        let renewals = stream::unfold((given_up, is_master), |(given_up, is_master)| async move {
            tokio::select! {
                () = given_up.cancelled() => None,
                () = sleep(LEASE_RENEWAL_INTERVAL) => {
                    is_master().then(|| (v1::FenceRequest::default(), (given_up, is_master)))
                }
            }
        });
        let requests = stream::iter([v1::FenceRequest { start: Some(start) }]).chain(renewals);
        let limit = FENCE_LIMIT + FENCE_END_LIMIT;
        let mut agent = link.agent();
        let answer = timeout(limit, agent.fence(requests)).await;
        let silent = |_| CallError::NotReached(format!("no answer within {}", words(limit)));
        let answer = self.answered_once(&link, answer.map_err(silent)?);
        Ok(answer?.into_inner().failure)
    }
}
