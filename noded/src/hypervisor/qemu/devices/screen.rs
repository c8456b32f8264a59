//! Connects to a guest's VNC server by passing QEMU one end of a socket pair.
//!
//! QEMU therefore needs no listener and opens no file, and the connection skips the password of a VNC port.

use std::os::{fd::AsFd, unix::net::UnixStream};

use uuid::Uuid;

use crate::{
    hypervisor::{
        HypervisorError, Screens,
        qemu::guests::{
            Guests,
            guest::{Guest, ask},
        },
    },
    qmp::command,
};

impl Screens for Guests {
    fn screen(&self, instance: Uuid) -> Result<UnixStream, HypervisorError> {
        let guest = self.get(instance).ok_or(HypervisorError::NotRunning(instance))?;
        self.runtime.block_on(connect(&guest))
    }
}

async fn connect(guest: &Guest) -> Result<UnixStream, HypervisorError> {
    let instance = guest.instance;
    let client = guest.control().await?;
    // Without a VNC server, `add_client` succeeds and the connection stays silent.
    let servers = ask(guest, &client, command::query_vnc_servers()).await?;
    if servers.is_empty() {
        return Err(HypervisorError::NoDisplay(instance));
    }
    let failed = |words: String| HypervisorError::Control { instance, words };
    let (ours, theirs) =
        UnixStream::pair().map_err(|error| failed(format!("cannot create a socket pair: {error}")))?;
    let added = client.run_with_fd(command::add_vnc_client(), theirs.as_fd()).await;
    added.map_err(|error| failed(error.to_string()))?;
    Ok(ours)
}
