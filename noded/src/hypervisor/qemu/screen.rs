//! Connects to a guest's VNC server by passing QEMU one end of a socket pair.
//!
//! QEMU therefore needs no listener and opens no file, and the connection skips the password of a VNC port.

use std::os::{fd::AsFd, unix::net::UnixStream};

use serde_json::{Value, json};
use uuid::Uuid;

use super::{Qemu, ask, guest::Guest};
use crate::hypervisor::{HypervisorError, Screens};

impl Screens for Qemu {
    fn screen(&self, instance: Uuid) -> Result<UnixStream, HypervisorError> {
        let guest = self.guest(instance).ok_or(HypervisorError::NotRunning(instance))?;
        self.runtime.block_on(connect(&guest))
    }
}

async fn connect(guest: &Guest) -> Result<UnixStream, HypervisorError> {
    let instance = guest.instance;
    let client = Qemu::control(guest).await?;
    // Without a VNC server, `add_client` succeeds and the connection stays silent.
    let servers = ask(guest, &client, "query-vnc-servers", Value::Null).await?;
    if servers.as_array().is_none_or(Vec::is_empty) {
        return Err(HypervisorError::NoDisplay(instance));
    }
    let failed = |words: String| HypervisorError::Control { instance, words };
    let (ours, theirs) =
        UnixStream::pair().map_err(|error| failed(format!("cannot create a socket pair: {error}")))?;
    let arguments = json!({ "protocol": "vnc", "skipauth": true });
    let added = client.execute_with_fd("add_client", arguments, theirs.as_fd()).await;
    added.map_err(|error| failed(error.to_string()))?;
    Ok(ours)
}
