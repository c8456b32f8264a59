//! The stream to a guest's console on its node, for input and output.

use futures::{Stream, StreamExt, stream};
use muster_proto::v1::{self, console_input::Input};
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};
use uuid::Uuid;

use super::{
    client::{Attempts, NodeClient},
    error::CallError,
    limits::words,
    link::Link,
};

impl NodeClient {
    /// Opens a guest's console. It is not opened again when the connection is lost: what was typed could come twice.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn console(
        &self,
        instance: Uuid,
        typed: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<Streaming<v1::ConsoleOutput>, CallError> {
        let link = self.ready(&mut Attempts::new(false)).await?;
        let start = v1::ConsoleStart {
            context: Some(self.inner.shared.context()),
            instance_uuid: instance.to_string(),
        };
        let inputs = stream::once(async { Input::Start(start) }).chain(typed.map(Input::Data));
        let mut node = link.node();
        let opened = node.console(inputs.map(|input| v1::ConsoleInput { input: Some(input) }));
        self.opened(&link, opened).await
    }

    /// What a node answers to a stream of inputs, once it has begun to.
    pub(super) async fn opened<T>(
        &self,
        link: &Link,
        opened: impl Future<Output = Result<Response<Streaming<T>>, Status>>,
    ) -> Result<Streaming<T>, CallError> {
        let limit = self.inner.shared.limits().unary;
        let silent = |_| CallError::NotReached(format!("no answer within {}", words(limit)));
        let output = timeout(limit, opened).await.map_err(silent)?;
        let output = output.map_err(|status| self.inner.shared.error(&status))?;
        link.answered();
        Ok(output.into_inner())
    }
}
