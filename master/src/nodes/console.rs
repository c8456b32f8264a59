//! Access to the guests of a node: their serial consoles, screens, logs and agents.

use std::time::Duration;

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

/// Longest wait for the agents of a node, including the wait for earlier requests. The node gives up on an agent sooner.
const AGENTS_TIMEOUT: Duration = Duration::from_secs(8);

/// Puts the message that names the guest before a client's bytes.
fn console_inputs(
    context: v1::CallContext,
    instance: Uuid,
    data: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> impl Stream<Item = v1::ConsoleInput> + Send + 'static {
    let start = v1::ConsoleStart { context: Some(context), instance_uuid: instance.to_string() };
    let inputs = stream::once(async { Input::Start(start) }).chain(data.map(Input::Data));
    inputs.map(|input| v1::ConsoleInput { input: Some(input) })
}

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
        let inputs = console_inputs(self.inner.shared.context(), instance, typed);
        self.opened(&link, link.node().console(inputs)).await
    }

    /// Connects to a guest's VNC server. Like a console, it is not opened again.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn screen(
        &self,
        instance: Uuid,
        sent: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<Streaming<v1::ConsoleOutput>, CallError> {
        let link = self.ready(&mut Attempts::new(false)).await?;
        let inputs = console_inputs(self.inner.shared.context(), instance, sent);
        self.opened(&link, link.node().screen(inputs)).await
    }

    /// Reads the logs that the node has of an instance's guests.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn read_guest_log(&self, instance: Uuid) -> Result<v1::GuestLog, CallError> {
        let answer = self.unary(|link, context| async move {
            let request =
                v1::ReadGuestLogRequest { context: Some(context), instance_uuid: instance.to_string() };
            link.node().read_guest_log(request).await
        });
        answer.await
    }

    /// Asks the agents of guests for their addresses. The caller must validate the reports.
    ///
    /// # Errors
    /// When the node is not reached, refuses, or is busy with earlier requests for too long.
    pub async fn ask_agents(&self, instances: &[Uuid]) -> Result<v1::AskAgentsResponse, CallError> {
        let asked = async {
            let _turn = self.inner.agents_gate.acquire().await;
            self.hello(true).await?;
            let answer = self.unary(|link, context| async move {
                let instance_uuids = instances.iter().map(Uuid::to_string).collect();
                link.node().ask_agents(v1::AskAgentsRequest { context: Some(context), instance_uuids }).await
            });
            answer.await
        };
        let silent = |_| CallError::NotReached(format!("no answer within {}", words(AGENTS_TIMEOUT)));
        timeout(AGENTS_TIMEOUT, asked).await.map_err(silent)?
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
