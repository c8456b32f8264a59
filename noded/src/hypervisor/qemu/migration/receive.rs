//! The target's side of a migration: starts a guest that awaits its state, and resumes it.

use std::{fs, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{
    LOOK_PERIOD, Migrations,
    channel::{has_safe_multifd, port, renew_object, set_capabilities, uri},
    ganeti_sender::check_sender,
    refused,
};
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError, Receiver, Source, StartRequest,
        qemu::{
            argv::StartMode,
            guests::guest::{Guest, ask, status},
            lifecycle::shutdown,
            migration::cpu_features,
            state::{
                files::{file_error, gone},
                record::{read_record, write_record},
                run_state::Reason,
            },
        },
    },
    network::check_mtus,
    qmp::{
        Qmp, command,
        objects::{self, End},
        reply::VmStatus,
    },
    system::program_log::{last_lines, tail},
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
            | VmStatus::InternalError
            | VmStatus::GuestPanicked
            | VmStatus::Other => {
                check_sender(guest).await?;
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
        from: &Source<'_>,
        cancel: &Cancel,
    ) -> Result<Receiver, HypervisorError> {
        let mut waiting = None;
        if let Some(guest) = self.guests.get(request.guest.uuid) {
            match Self::awaits(&guest, from.peer).await? {
                Some(port) => waiting = Some((guest, Some(port))),
                None => shutdown::remove(&self.guests, &guest).await?,
            }
        }
        let (guest, port) = match waiting {
            Some(waiting) => waiting,
            None => (self.launch_receiver(request, from.peer, cancel).await?, None),
        };
        let error = match self.prepare(&guest, from, port).await {
            Ok(receiver) => return Ok(receiver),
            Err(error @ HypervisorError::Move { .. }) => error,
            Err(error) => {
                let words = format!("{}{}", muster_host::error_chain(&error), tail(&guest.files.log));
                HypervisorError::Start { instance: guest.instance, words }
            }
        };
        shutdown::remove(&self.guests, &guest).await?;
        Err(error)
    }

    /// Checks a receiver's CPU, and has it listen unless it has a port.
    async fn prepare(
        &self,
        guest: &Guest,
        from: &Source<'_>,
        port: Option<u16>,
    ) -> Result<Receiver, HypervisorError> {
        let client = guest.control().await?;
        let missing = cpu_features::missing(guest, &client, &from.offer.cpu_features).await?;
        let lack = format!("this node lacks CPU features that the guest has: {}", missing.join(", "));
        if !missing.is_empty() && !from.ignore_cpu_mismatch {
            let advice = "fail it over, or use --ignore-cpu-mismatch if none of its programs uses them";
            return Err(refused(guest, format!("{lack}; {advice}")));
        }
        let warning = (!missing.is_empty()).then(|| format!("{lack}; programs that use them will crash"));
        let multifd = from.offer.multifd && has_safe_multifd(guest, &client).await?;
        let port = match port {
            Some(port) => port,
            None => self.listen(guest, &client, from, multifd).await?,
        };
        Ok(Receiver {
            port,
            multifd,
            warnings: warning.into_iter().chain(guest.spec().iter().flat_map(|it| check_mtus(it))).collect(),
        })
    }

    async fn listen(
        &self,
        guest: &Guest,
        client: &Qmp,
        from: &Source<'_>,
        multifd: bool,
    ) -> Result<u16, HypervisorError> {
        self.make_credentials(guest, client, CREDENTIALS_IN, End::Server).await?;
        renew_object(guest, client, PEERS, objects::only_peer(PEERS, from.peer)).await?;
        set_capabilities(guest, client, multifd).await?;
        ask(guest, client, command::migrate_set_tls_server(CREDENTIALS_IN, PEERS)).await?;
        // The kernel chooses a free port.
        ask(guest, client, command::migrate_incoming(&uri(from.listen, 0))).await?;
        let told = ask(guest, client, command::query_migrate()).await?;
        let unknown = || format!("QEMU did not report the port that it listens on: {told:?}");
        port(&told).ok_or_else(|| refused(guest, unknown()))
    }
}
