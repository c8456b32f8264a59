//! The node call for a rehearsal: streams scripts and cases to the node, and its reports back.

use futures::{Stream, StreamExt, stream};
use muster_proto::v1::{self, rehearse_input::Input};
use tokio::sync::oneshot;
use tonic::Streaming;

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
}
