//! The node call for a rehearsal: streams scripts and cases to the node, and its reports back.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use muster_core::rehearse::Report;
use muster_proto::{
    convert::rehearsal::report_from_wire,
    v1::{self, rehearse_input::Input, rehearse_report::Report as WireReport},
};
use tokio::sync::oneshot;
use tonic::{Code, Status, Streaming};

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
};

impl NodeClient {
    /// Has hook scripts tried. It ends when the answer is dropped, and does not begin again when the connection is lost.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn rehearse(
        &self,
        begin: v1::RehearseBegin,
        inputs: impl Stream<Item = v1::RehearseInput> + Send + 'static,
    ) -> Result<Streaming<v1::RehearseReport>, CallError> {
        let link = self.ready(&mut Attempts::new(false)).await?;
        let begin = v1::RehearseBegin { context: Some(self.inner.shared.context()), ..begin };
        let begin = v1::RehearseInput { input: Some(Input::Begin(begin)) };
        // What a node does not read yet would hold up all other calls on this connection: it waits until this returns.
        let (_begins, begun) = oneshot::channel::<()>();
        let rest = stream::once(async move {
            let _sender_is_gone = begun.await;
            inputs
        });
        let mut hooks = link.hooks();
        let opened = hooks.rehearse_hooks(stream::once(async { begin }).chain(rest.flatten()));
        self.opened(&link, opened).await
    }

    /// Runs each script once on each case in the node's sandbox, and passes the reports on as they arrive.
    ///
    /// # Errors
    /// When the node is not reached, refuses, or does not get to the end.
    pub(crate) async fn rehearse_answers(
        &self,
        begin: v1::RehearseBegin,
        files: Arc<Vec<v1::SentFile>>,
        cases: Vec<v1::HookCase>,
        on_report: &mut (dyn FnMut(Report) + Send),
    ) -> Result<(), CallError> {
        let begin = v1::RehearseBegin { node: self.name().to_string(), answers_only: true, ..begin };
        let files = (0..files.len()).map(move |index| Input::File(files[index].clone()));
        let inputs = files.chain(cases.into_iter().map(Input::HookCase));
        let inputs = inputs.map(|input| v1::RehearseInput { input: Some(input) });
        let mut reports = self.rehearse(begin, stream::iter(inputs)).await?;
        let failed = |status: Status| CallError::refused(status.code(), status.message().to_owned());
        while let Some(message) = reports.message().await.map_err(failed)? {
            if let Some(WireReport::Done(_)) = message.report {
                return Ok(());
            }
            if let Some(report) = message.report.and_then(report_from_wire) {
                on_report(report);
            }
        }
        Err(CallError::refused(Code::Internal, "the rehearsal ended early".to_owned()))
    }
}
