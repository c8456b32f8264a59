//! The target's side of a migration: starts a guest that awaits its state, and resumes it.

use std::{fs, net::IpAddr, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{
    LOOK_PERIOD, Migrations,
    channel::{port, renew_object, set_capabilities, uri},
    refused,
};
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError, StartRequest,
        qemu::{
            argv::StartMode,
            files::{file_error, gone},
            guest::{Guest, ask, status},
            record::{read_record, write_record},
            run_state::Reason,
            shutdown,
        },
    },
    program_log::{last_lines, tail},
    qmp::{
        command,
        objects::{self, End},
        reply::VmStatus,
    },
};

/// A guest that is to be resumed may still be on its way for so long: its source has sent everything by then.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(10);

/// The objects' names within QEMU.
const CREDENTIALS_IN: &str = "move-in";
const PEERS: &str = "move-peers";

/// A guest that awaits the state of another, or has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Incoming {
    peer: String,
}

/// Makes a guest compute that was started paused or has arrived.
pub(crate) async fn resume(guest: &Guest) -> Result<(), HypervisorError> {
    let client = guest.control().await?;
    let deadline = Instant::now() + ARRIVAL_LIMIT;
    loop {
        match status(guest, &client).await? {
            VmStatus::Running => {
                guest.run_state.withdraw(&[Reason::Arrival, Reason::PowerOff]).await?;
                break;
            }
            VmStatus::Inmigrate if guest.has_ended() => {}
            // Told to go on now it would compute as soon as it is there, whatever became of this call.
            VmStatus::Inmigrate if Instant::now() < deadline => sleep(LOOK_PERIOD).await,
            VmStatus::Inmigrate => {
                let seconds = ARRIVAL_LIMIT.as_secs();
                return Err(refused(guest, format!("its state did not arrive within {seconds} s")));
            }
            VmStatus::FinishMigrate | VmStatus::Postmigrate => {
                return Err(refused(guest, "it is being migrated to another node"));
            }
            VmStatus::Paused
            | VmStatus::Prelaunch
            | VmStatus::IoError
            | VmStatus::Suspended
            | VmStatus::Shutdown
            | VmStatus::Other => {
                super::takeover::check_sender(guest).await?;
                guest.run_state.resume(&client).await?;
                break;
            }
        }
    }
    gone(fs::remove_file(&guest.files.incoming))
        .map_err(|source| file_error("remove", &guest.files.incoming, source))
}

/// Quotes the log of a guest that was to receive a migration and never resumed. Only the receiving QEMU knows why it
/// rejected a guest; the sender just sees its connection close.
pub(crate) fn receiver_output(guest: &Guest) -> Option<String> {
    let output = guest.files.incoming.exists().then(|| last_lines(&guest.files.log))?;
    (!output.is_empty()).then(|| format!("the receiving QEMU said: {output}"))
}

impl Migrations {
    /// The port at which a guest already awaits this peer.
    async fn awaits(guest: &Guest, peer: &str) -> Result<Option<u16>, HypervisorError> {
        let files = &guest.files;
        let known: Option<Incoming> = read_record(&files.incoming)?;
        let Some(known) = known else {
            return match guest.has_ended() {
                true => Ok(None),
                false => Err(refused(guest, "it is already running on this node")),
            };
        };
        if guest.has_ended() || known.peer != peer {
            return Ok(None);
        }
        let client = guest.control().await?;
        if status(guest, &client).await? != VmStatus::Inmigrate {
            return Ok(None);
        }
        Ok(port(&ask(guest, &client, command::query_migrate()).await?))
    }

    /// Starts a guest that awaits its state from a peer.
    pub(super) async fn launch_receiver(
        &self,
        request: &StartRequest,
        peer: &str,
        cancel: &Cancel,
    ) -> Result<Arc<Guest>, HypervisorError> {
        let files = self.guests.files(request.guest.uuid);
        fs::create_dir_all(&files.folder).map_err(|source| file_error("create", &files.folder, source))?;
        // Before there is a process: a later daemon must not take it for a running guest.
        write_record(&files.incoming, &Incoming { peer: peer.to_owned() })
            .map_err(|source| file_error("write", &files.incoming, source))?;
        self.launcher.launch_or_none(request, StartMode::Incoming, cancel).await?;
        self.guests.get(request.guest.uuid).ok_or(HypervisorError::NotRunning(request.guest.uuid))
    }

    pub(super) async fn receive_here(
        &self,
        request: &StartRequest,
        peer: &str,
        listen: IpAddr,
        cancel: &Cancel,
    ) -> Result<u16, HypervisorError> {
        if let Some(guest) = self.guests.get(request.guest.uuid) {
            if let Some(port) = Self::awaits(&guest, peer).await? {
                return Ok(port);
            }
            shutdown::remove(&self.guests, &guest).await?;
        }
        let guest = self.launch_receiver(request, peer, cancel).await?;
        let error = match self.listen(&guest, peer, listen).await {
            Ok(port) => return Ok(port),
            Err(error) => muster_host::error_chain(&error),
        };
        let words = format!("{error}{}", tail(&guest.files.log));
        shutdown::remove(&self.guests, &guest).await?;
        Err(HypervisorError::Start { instance: guest.instance, words })
    }

    async fn listen(&self, guest: &Guest, peer: &str, listen: IpAddr) -> Result<u16, HypervisorError> {
        let client = guest.control().await?;
        self.make_credentials(guest, &client, CREDENTIALS_IN, End::Server).await?;
        renew_object(guest, &client, PEERS, objects::only_peer(PEERS, peer)).await?;
        set_capabilities(guest, &client).await?;
        ask(guest, &client, command::migrate_set_tls_server(CREDENTIALS_IN, PEERS)).await?;
        // The kernel chooses a free port.
        ask(guest, &client, command::migrate_incoming(&uri(listen, 0))).await?;
        let told = ask(guest, &client, command::query_migrate()).await?;
        let unknown = || format!("QEMU did not report the port that it listens on: {told:?}");
        port(&told).ok_or_else(|| refused(guest, unknown()))
    }
}
