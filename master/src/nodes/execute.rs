//! Executes one call of an operation on a node, which may take hours.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::calls::{CallAnswer, NodeCall};
use muster_proto::{
    convert::WireError,
    v1::{self, execute_event::Event},
};
use tonic::Code;

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    link::Link,
    read_to_end::read_to_end,
};

/// The progress of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    pub text: String,
    /// 0 to 100, where it can be told.
    pub percent: Option<u32>,
    pub copy: Option<v1::CopyProgress>,
}

/// A callback for a call's progress.
pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// Between two reports of a copy whose percentage is unchanged.
const REPORT_PERIOD: Duration = Duration::from_millis(500);

/// A limit on the reports of a copy that goes through this master.
#[derive(Debug, Default)]
pub(super) struct ReportPace {
    last: Option<(u32, Instant)>,
}

impl ReportPace {
    /// Returns whether to report now, and assumes that the caller does.
    pub(super) fn is_due(&mut self, percent: u32) -> bool {
        let is_due = self.last.is_none_or(|(last, at)| last != percent || at.elapsed() >= REPORT_PERIOD);
        if is_due {
            self.last = Some((percent, Instant::now()));
        }
        is_due
    }
}

impl NodeClient {
    /// Carries out one call. A repeat with the same id joins the running call or gets the first answer.
    pub async fn execute(
        &self,
        call_id: &str,
        job: u64,
        call: &NodeCall,
        on_progress: Option<&OnProgress>,
    ) -> CallAnswer {
        let request = v1::ExecuteRequest {
            context: None,
            call_id: call_id.to_owned(),
            job_id: job,
            pools: self.definitions(call.describe().pools()),
            call: Some(call.clone().into()),
            copy_bandwidth: self.inner.shared.settings.view.copy_bandwidth(job),
        };
        self.execute_tries(request, on_progress).await.unwrap_or_else(CallError::into_answer)
    }

    async fn execute_tries(
        &self,
        request: v1::ExecuteRequest,
        on_progress: Option<&OnProgress>,
    ) -> Result<CallAnswer, CallError> {
        let mut tries = Attempts::new(false);
        loop {
            let link = self.ready(&mut tries).await?;
            match link
                .watched(&self.inner.shared, self.execute_once(&link, request.clone(), on_progress))
                .await
            {
                Err(CallError::NotReached(reason)) => {
                    self.lost(&link, &reason);
                    tries.lost(&link, reason)?;
                }
                ended => return ended,
            }
        }
    }

    async fn execute_once(
        &self,
        link: &Arc<Link>,
        mut request: v1::ExecuteRequest,
        on_progress: Option<&OnProgress>,
    ) -> Result<CallAnswer, CallError> {
        request.context = Some(self.inner.shared.context());
        let error = |status| self.inner.shared.error_after(link.idle(), &status);
        let mut events = link.node().execute(request).await.map_err(error)?.into_inner();
        loop {
            let Some(event) = events.message().await.map_err(error)? else {
                return Err(CallError::NotReached("connection lost: the response was cut off".to_owned()));
            };
            link.answered();
            match event.event {
                Some(Event::Progress(v1::Progress { text, percent, copy })) => {
                    if let Some(on_progress) = on_progress {
                        on_progress(Progress {
                            text,
                            percent: percent.map(|percent| percent.min(100)),
                            copy,
                        });
                    }
                }
                Some(Event::Answer(answer)) => {
                    read_to_end(events);
                    return read_answer(answer);
                }
                // An event of a newer node says at least that it is there.
                Some(Event::Going(_)) | None => {}
            }
        }
    }
}

fn read_answer(wire: v1::Answer) -> Result<CallAnswer, CallError> {
    wire.try_into().map_err(|error: WireError| {
        let message = format!("cannot decode the node's response: {error}");
        CallError::refused(Code::Internal, message)
    })
}

impl CallError {
    /// The error as the answer of a call.
    pub(super) fn into_answer(self) -> CallAnswer {
        match self {
            CallError::NotReached(reason) => CallAnswer::NotReached(reason),
            CallError::Refused { message, .. } | CallError::Incompatible(message) => {
                CallAnswer::Failed(message)
            }
        }
    }
}
