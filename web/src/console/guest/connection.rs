//! Byte streams to a guest's devices through the master, and the limit on their number.

use std::sync::Arc;

use futures::{StreamExt, stream};
use http::StatusCode;
use muster_client::{Master, answer};
use muster_proto::v1::{ConsoleOutput, InstanceConsoleInput, instance_console_input::Input};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{answer::Refusal, console::rights::Roles};

/// Screens and serial consoles together. Each is one of the 256 calls that the master takes on a connection.
const OPEN_MAX: usize = 50;
/// Of those, the number that is kept for operators of the whole cluster.
const RESERVED: usize = 5;
/// Messages to the guest that may wait: it takes input only as fast as its serial line.
const INPUTS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Device {
    Screen,
    Serial,
}

impl Device {
    /// Returns its name in URLs, which is also that of its script.
    pub(super) fn name(self) -> &'static str {
        match self {
            Device::Screen => "screen",
            Device::Serial => "terminal",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        [Device::Screen, Device::Serial].into_iter().find(|device| device.name() == name)
    }

    /// Returns the device's input and output. Dropping the input closes the connection.
    pub(super) async fn connect(
        self,
        master: &Master,
        instance: &str,
    ) -> Result<(mpsc::Sender<Vec<u8>>, Streaming<ConsoleOutput>), Status> {
        let (input, waiting) = mpsc::channel(INPUTS_MAX);
        let inputs = stream::iter([Input::Instance(instance.to_owned())])
            .chain(ReceiverStream::new(waiting).map(Input::Data));
        let inputs = inputs.map(|input| InstanceConsoleInput { input: Some(input), reason: String::new() });
        let output = match self {
            Device::Screen => answer(master.queries().instance_screen(inputs)).await?,
            Device::Serial => answer(master.queries().instance_console(inputs)).await?,
        };
        Ok((input, output))
    }
}

/// The permits for open connections.
#[derive(Clone)]
pub(super) struct Slots(Arc<Semaphore>);

impl Slots {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(OPEN_MAX)))
    }

    pub(super) fn take(&self, roles: &Roles) -> Result<OwnedSemaphorePermit, Refusal> {
        let reserved = if roles.is_restricted() { RESERVED } else { 0 };
        let why = format!("{} screens and consoles are already open; try again later", OPEN_MAX - reserved);
        let slot = self.0.clone().try_acquire_owned().ok().filter(|_| self.0.available_permits() >= reserved);
        slot.ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }
}
