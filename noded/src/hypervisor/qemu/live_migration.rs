//! Live migration of guests to another host, over TLS with the nodes' data certificates.
//!
//! The source QEMU pauses the guest before the last of its state is sent, and reports `pre-switchover`. Without KVM the
//! guest is paused before any of it is sent, because TCG misses some of the writes made meanwhile. Then its mirrors are
//! stopped. Until QEMU has been instructed to continue, any failure leaves the guest on the source. From then on QEMU
//! decides: the receiver's confirmation that it has everything ends the source's part, and without it the guest
//! continues to run here.
//!
//! The state needed after a daemon crash is in two files of the guest, `incoming.json` on the target and `sending.json`
//! on the source. Replicas whose mirrors were stopped count as broken until the guest has left, because they would be
//! if it had to resume here.

use std::{fs, net::IpAddr, sync::Arc, time::Duration};

use muster_core::{calls::MigrationLimits, params::Accel};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{
    super::{Destination, HypervisorError, LiveMigration, StartRequest},
    Qemu,
    argv::StartMode,
    ask, file_error,
    files::GuestFiles,
    graph,
    guest::Guest,
    machine,
    migration::{self, Migration, Stage},
    record::{read_record, write_record},
    snapshot, status,
};
use crate::{
    cancel::Cancel,
    program_log::{last_lines, tail},
    progress::{Progress, ProgressFn, copied},
    qmp::{
        Qmp,
        objects::{self, End},
    },
};

/// Between two looks at a state that is on its way: short for a guest that stands still meanwhile.
const LOOK_PERIOD: Duration = Duration::from_millis(50);
/// Between two reports of progress.
const TELL_PERIOD: Duration = Duration::from_millis(500);
/// A guest that is to be resumed may still be on its way for so long: its source has sent everything by then.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(10);
/// A sender of which no byte gets through for so long fails: the network is gone, or the receiver hangs.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// The last of the state is what the guest changed within some tenths of a second, so long may it take.
const FINISH_LIMIT: Duration = Duration::from_secs(60);
/// How long QEMU may take to give up sending; half of it is for doing so by itself.
const CANCEL_LIMIT: Duration = Duration::from_secs(10);
/// A guest that changes its memory faster than the network carries it is slowed down, more and more; one that is not
/// ready after so many rounds never will be.
const ROUNDS_MAX: u64 = 500;

/// The objects' names within QEMU.
const CREDENTIALS_IN: &str = "move-in";
const CREDENTIALS_OUT: &str = "move-out";
const PEERS: &str = "move-peers";

/// A guest that awaits the state of another, or has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Incoming {
    peer: String,
}

/// A guest that is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Sending {
    peer: String,
    address: IpAddr,
    port: u16,
    /// It computed before.
    ran: bool,
    /// The copies that were the same as its disks when their mirrors ended.
    ended: Option<Vec<Uuid>>,
    /// The receiver has it.
    gone: bool,
}

impl Sending {
    fn is_to(&self, to: &Destination) -> bool {
        (&self.peer, self.address, self.port) == (&to.peer, to.address, to.port)
    }

    fn write(&self, files: &GuestFiles) -> Result<(), HypervisorError> {
        write_record(&files.sending, self).map_err(|source| file_error("write", &files.sending, source))
    }

    fn read(files: &GuestFiles) -> Result<Option<Self>, HypervisorError> {
        Ok(read_record(&files.sending)?)
    }

    fn forget(files: &GuestFiles) -> Result<(), HypervisorError> {
        super::gone(fs::remove_file(&files.sending))
            .map_err(|source| file_error("remove", &files.sending, source))
    }
}

fn refused(guest: &Guest, why: impl Into<String>) -> HypervisorError {
    HypervisorError::Move { instance: guest.instance, why: why.into() }
}

/// Makes a guest compute that was started paused or has arrived.
pub(super) async fn resume(guest: &Guest) -> Result<(), HypervisorError> {
    let client = Qemu::control(guest).await?;
    let deadline = Instant::now() + ARRIVAL_LIMIT;
    loop {
        match status(guest, &client).await?.as_str() {
            "running" => break,
            "inmigrate" if guest.has_ended() => {}
            // Told to go on now it would compute as soon as it is there, whatever became of this call.
            "inmigrate" if Instant::now() < deadline => sleep(LOOK_PERIOD).await,
            "inmigrate" => {
                let seconds = ARRIVAL_LIMIT.as_secs();
                return Err(refused(guest, format!("its state did not arrive within {seconds} s")));
            }
            "finish-migrate" | "postmigrate" => {
                return Err(refused(guest, "it is being migrated to another node"));
            }
            _ => {
                ask(guest, &client, "cont", Value::Null).await?;
                break;
            }
        }
    }
    super::gone(fs::remove_file(&guest.files.incoming))
        .map_err(|source| file_error("remove", &guest.files.incoming, source))
}

/// Quotes the log of a guest that was to receive a migration and never resumed. Only the receiving QEMU knows why it
/// rejected a guest; the sender just sees its connection close.
pub(super) fn receiver_output(guest: &Guest) -> Option<String> {
    let output = guest.files.incoming.exists().then(|| last_lines(&guest.files.log))?;
    (!output.is_empty()).then(|| format!("the receiving QEMU said: {output}"))
}

impl Qemu {
    /// Makes credentials out of the node's certificate as it is now.
    async fn make_credentials(
        &self,
        guest: &Guest,
        client: &Qmp,
        id: &str,
        end: End,
    ) -> Result<(), HypervisorError> {
        let dir = self.users.certificates(guest.instance, &self.certificates, &guest.files.folder)?;
        renew_object(guest, client, objects::credentials(id, &dir, end)).await
    }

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
        let client = Self::control(guest).await?;
        if status(guest, &client).await? != "inmigrate" {
            return Ok(None);
        }
        Ok(port(&ask(guest, &client, "query-migrate", Value::Null).await?))
    }

    async fn receive_here(
        &self,
        request: &StartRequest,
        peer: &str,
        listen: IpAddr,
        cancel: &Cancel,
    ) -> Result<u16, HypervisorError> {
        if let Some(guest) = self.guest(request.guest.uuid) {
            if let Some(port) = Self::awaits(&guest, peer).await? {
                return Ok(port);
            }
            self.end(&guest).await?;
        }
        let files = self.files(request.guest.uuid);
        fs::create_dir_all(&files.folder).map_err(|source| file_error("create", &files.folder, source))?;
        // Before there is a process: a later daemon must not take it for a guest that computes.
        write_record(&files.incoming, &Incoming { peer: peer.to_owned() })
            .map_err(|source| file_error("write", &files.incoming, source))?;
        self.launch_or_none(request, StartMode::Incoming, cancel).await?;
        let guest = self.guest(request.guest.uuid).ok_or(HypervisorError::NotRunning(request.guest.uuid))?;
        let error = match self.listen(&guest, peer, listen).await {
            Ok(port) => return Ok(port),
            Err(error) => muster_host::error_chain(&error),
        };
        let words = format!("{error}{}", tail(&guest.files.log));
        self.end(&guest).await?;
        Err(HypervisorError::Start { instance: guest.instance, words })
    }

    async fn listen(&self, guest: &Guest, peer: &str, listen: IpAddr) -> Result<u16, HypervisorError> {
        let client = Self::control(guest).await?;
        self.make_credentials(guest, &client, CREDENTIALS_IN, End::Server).await?;
        renew_object(guest, &client, objects::only_peer(PEERS, peer)).await?;
        set_capabilities(guest, &client).await?;
        let parameters = json!({ "tls-creds": CREDENTIALS_IN, "tls-authz": PEERS });
        ask(guest, &client, "migrate-set-parameters", parameters).await?;
        // The kernel chooses a free port.
        let uri = json!({ "uri": uri(listen, 0) });
        ask(guest, &client, "migrate-incoming", uri).await?;
        let told = ask(guest, &client, "query-migrate", Value::Null).await?;
        port(&told)
            .ok_or_else(|| refused(guest, format!("QEMU did not report the port that it listens on: {told}")))
    }

    /// Begins to send a guest.
    async fn begin(&self, guest: &Guest, client: &Qmp, to: &Destination) -> Result<(), HypervisorError> {
        let disks = mirrored(guest, client, to).await?;
        let jobs = ask(guest, client, "query-block-jobs", Value::Null).await?;
        let is_ready = |job: &&Value| job["type"] == "mirror" && job["ready"] == true;
        let ready = jobs.as_array().into_iter().flatten().filter(is_ready).count();
        if ready < disks {
            let why = format!("only {ready} of its {disks} disks have a mirror in sync");
            return Err(refused(guest, why));
        }
        // One that an earlier daemon stopped, and did not come to send, ran.
        let known = Sending::read(&guest.files)?;
        let ran = status(guest, client).await? == "running" || known.is_some_and(|known| known.ran);
        let Destination { peer, address, port, .. } = to.clone();
        Sending { peer, address, port, ran, ended: None, gone: false }.write(&guest.files)?;
        if guest.spec().and_then(|spec| Some(spec.machine.as_ref()?.accel)) != Some(Accel::Kvm) {
            // It would arrive with old pages.
            ask(guest, client, "stop", Value::Null).await?;
        }
        self.make_credentials(guest, client, CREDENTIALS_OUT, End::Client).await?;
        set_capabilities(guest, client).await?;
        // It converges, at the price of a slow guest.
        let converge = json!({ "capabilities": [{ "capability": "auto-converge", "state": true }] });
        ask(guest, client, "migrate-set-capabilities", converge).await?;
        let parameters = json!({ "tls-creds": CREDENTIALS_OUT, "tls-hostname": to.peer });
        ask(guest, client, "migrate-set-parameters", parameters).await?;
        ask(guest, client, "migrate", json!({ "uri": uri(to.address, to.port) })).await.map(drop)
    }

    async fn send_away(
        &self,
        guest: &Guest,
        to: &Destination,
        limits: MigrationLimits,
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let client = Self::control(guest).await?;
        ask(guest, &client, "migrate-set-parameters", migration::parameters(limits)).await?;
        let known = Sending::read(&guest.files)?.filter(|known| known.is_to(to));
        match Migration::look(guest, &client).await?.stage {
            Stage::Going | Stage::Ready if known.is_some() => {}
            Stage::Leaving | Stage::Completed => return Err(refused(guest, "it has already been migrated")),
            Stage::Going | Stage::Ready => {
                give_up(guest, &client).await?;
                self.begin(guest, &client, to).await?;
            }
            Stage::None | Stage::Over => self.begin(guest, &client, to).await?,
        }
        follow(guest, &client, tell).await?;
        let Some(sending) = Sending::read(&guest.files)? else {
            return Err(refused(guest, "the record of its migration is missing"));
        };
        if sending.ended.is_some() {
            return Ok(());
        }
        tell(Progress { text: "the guest is paused, stopping its mirrors".to_owned(), percent: Some(100) });
        let disks = mirrored(guest, &client, to).await?;
        let ended = if disks == 0 { Vec::new() } else { self.end_mirrors_of(guest).await? };
        if ended.len() < disks {
            return Err(refused(
                guest,
                format!("only {} of its {disks} disks had a mirror in sync", ended.len()),
            ));
        }
        Sending { ended: Some(ended), ..sending }.write(&guest.files)
    }

    async fn finish_here(&self, guest: &Guest) -> Result<(), HypervisorError> {
        let known = Sending::read(&guest.files)?;
        let is_gone = known.as_ref().is_some_and(|known| known.gone);
        let Some(sending) = known.filter(|known| known.ended.is_some() && (known.gone || !guest.has_ended()))
        else {
            return Err(refused(
                guest,
                "its state was not sent, or its QEMU exited before the transfer was complete",
            ));
        };
        if !is_gone {
            let client = Self::control(guest).await?;
            complete(guest, &client, sending.ran).await?;
            Sending { gone: true, ..sending.clone() }.write(&guest.files)?;
        }
        Self::force(guest).await?;
        let instance = guest.instance;
        self.trust_copies(instance, &sending.ended.unwrap_or_default(), &[])?;
        self.forget(instance)
    }

    /// Runs a part that gives up when it is told to.
    fn until_told<T>(
        &self,
        instance: Uuid,
        cancel: &Cancel,
        part: impl Future<Output = Result<T, HypervisorError>>,
    ) -> Result<T, HypervisorError> {
        self.runtime.block_on(async {
            tokio::select! {
                done = part => done,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })
    }

    fn guest_up(&self, instance: Uuid) -> Result<Arc<Guest>, HypervisorError> {
        let guest = self.guest(instance).filter(|guest| !guest.has_ended());
        guest.ok_or(HypervisorError::NotRunning(instance))
    }
}

/// How many disks must have a mirror where a guest goes.
async fn mirrored(guest: &Guest, client: &Qmp, to: &Destination) -> Result<usize, HypervisorError> {
    match to.sees_disks {
        true => Ok(0),
        false => graph::disks(guest, client).await.map(|disks| disks.len()),
    }
}

/// Waits until all but the last of a guest was sent.
async fn follow(guest: &Guest, client: &Qmp, tell: ProgressFn<'_>) -> Result<(), HypervisorError> {
    let begun = Instant::now();
    let (mut sent_before, mut heard, mut told) = (0, begun, None::<Instant>);
    loop {
        let now = Migration::look(guest, client).await?;
        match now.stage {
            Stage::Ready => return Ok(()),
            Stage::Going => {}
            Stage::Over => return Err(refused(guest, format!("the migration failed: {}", now.words))),
            Stage::None | Stage::Leaving | Stage::Completed => {
                return Err(refused(guest, "its migration was canceled or completed by another caller"));
            }
        }
        if now.sent != sent_before {
            (sent_before, heard) = (now.sent, Instant::now());
        }
        if heard.elapsed() > SILENCE_LIMIT {
            let seconds = SILENCE_LIMIT.as_secs();
            return Err(refused(guest, format!("the migration made no progress for {seconds} s")));
        }
        if now.rounds > ROUNDS_MAX {
            return Err(refused(guest, "it modifies its memory faster than the network can transfer it"));
        }
        if told.is_none_or(|told| told.elapsed() > TELL_PERIOD) {
            told = Some(Instant::now());
            let seconds = begun.elapsed().as_secs().max(1);
            tell(copied(now.total.saturating_sub(now.remaining), now.total, now.sent / seconds));
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// Has the last of a guest sent, and waits until the receiver has it; where it never does, the guest goes on here if it ran.
async fn complete(guest: &Guest, client: &Qmp, ran: bool) -> Result<(), HypervisorError> {
    let mut deadline = Instant::now() + FINISH_LIMIT;
    let (mut is_told, mut is_cut) = (false, false);
    loop {
        let now = Migration::look(guest, client).await?;
        match now.stage {
            Stage::Completed => return Ok(()),
            Stage::Ready if !is_told => {
                is_told = true;
                let state = json!({ "state": "pre-switchover" });
                ask(guest, client, "migrate-continue", state).await?;
            }
            Stage::Ready | Stage::Leaving if Instant::now() < deadline => sleep(LOOK_PERIOD).await,
            Stage::Ready | Stage::Leaving if !is_cut => {
                // Cut off it fails, unless the receiver has said that it has everything.
                cut(client).await;
                is_cut = true;
                deadline = Instant::now() + CANCEL_LIMIT;
            }
            Stage::Ready | Stage::Leaving => {
                let seconds = (FINISH_LIMIT + CANCEL_LIMIT).as_secs();
                let why = format!("the migration has not completed after {seconds} s and cannot be canceled");
                return Err(refused(guest, why));
            }
            Stage::Over => {
                go_on(guest, client, ran).await?;
                return Err(refused(
                    guest,
                    format!("it continues to run on this node because the migration failed: {}", now.words),
                ));
            }
            Stage::None | Stage::Going => return Err(refused(guest, "its state was not sent")),
        }
    }
}

/// A guest that was not sent in the end goes on here: mostly by itself, but not one that was stopped before.
async fn go_on(guest: &Guest, client: &Qmp, ran: bool) -> Result<(), HypervisorError> {
    if ran && status(guest, client).await? != "running" {
        ask(guest, client, "cont", Value::Null).await?;
    }
    Ok(())
}

/// Cuts a migration's connection, also one that hangs.
async fn cut(client: &Qmp) {
    let instances = json!({ "instances": [{ "type": "migration" }] });
    if let Err(error) = client.execute_out_of_band("yank", instances).await {
        tracing::debug!(%error, "a migration has no connection to close");
    }
}

/// Gives up sending; the guest goes on here.
async fn give_up(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let instance = guest.instance;
    let known = Sending::read(&guest.files)?;
    let over = async {
        loop {
            match Migration::look(guest, client).await?.stage {
                Stage::None | Stage::Over => return Ok(()),
                Stage::Completed => {
                    return Err(refused(guest, "it has already been migrated to the other node"));
                }
                Stage::Going | Stage::Ready | Stage::Leaving => sleep(LOOK_PERIOD).await,
            }
        }
    };
    tokio::pin!(over);
    if Migration::look(guest, client).await?.stage != Stage::None {
        ask(guest, client, "migrate_cancel", Value::Null).await?;
    }
    let given_up = match timeout(CANCEL_LIMIT / 2, &mut over).await {
        Ok(given_up) => given_up,
        Err(_) => {
            cut(client).await;
            let silent = |_| HypervisorError::Control {
                instance,
                words: "its migration cannot be canceled".to_owned(),
            };
            timeout(CANCEL_LIMIT / 2, over).await.map_err(silent)?
        }
    };
    given_up?;
    go_on(guest, client, known.is_some_and(|known| known.ran)).await?;
    Sending::forget(&guest.files)
}

/// Puts an object in the place of one that an earlier try has made.
async fn renew_object(guest: &Guest, client: &Qmp, object: Value) -> Result<(), HypervisorError> {
    let _none_is_fine = client.execute("object-del", json!({ "id": object["id"] })).await;
    ask(guest, client, "object-add", object).await.map(drop)
}

/// What both sides must agree on: a stop before the last part, and the receiver's word at the end.
async fn set_capabilities(guest: &Guest, client: &Qmp) -> Result<(), HypervisorError> {
    let on = |name: &str| json!({ "capability": name, "state": true });
    let capabilities = [on("events"), on("pause-before-switchover"), on("return-path")];
    ask(guest, client, "migrate-set-capabilities", json!({ "capabilities": capabilities })).await.map(drop)
}

fn uri(address: IpAddr, port: u16) -> String {
    format!("tcp:{}", std::net::SocketAddr::new(address, port))
}

/// Where an incoming migration listens.
fn port(migration: &Value) -> Option<u16> {
    let port = &migration["socket-address"][0]["port"];
    port.as_str()?.parse().ok().filter(|port| *port != 0)
}

impl LiveMigration for Qemu {
    fn receive(
        &self,
        request: &StartRequest,
        peer: &str,
        listen: IpAddr,
        ignore_cpu_mismatch: bool,
        cancel: &Cancel,
    ) -> Result<u16, HypervisorError> {
        let mut request = request.clone();
        machine::accept_cpu(&mut request.guest, ignore_cpu_mismatch)?;
        // Cancelled in its middle it leaves no guest: it waits for nothing but the start, which is.
        self.runtime.block_on(self.receive_here(&request, peer, listen, cancel))
    }

    fn send(
        &self,
        instance: Uuid,
        to: &Destination,
        limits: MigrationLimits,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let guest = self.guest_up(instance)?;
        let sent = self.until_told(instance, cancel, self.send_away(&guest, to, limits, tell));
        if sent.is_err() && !guest.has_ended() {
            let keeping =
                self.runtime.block_on(async { give_up(&guest, &*Self::control(&guest).await?).await });
            if let Err(error) = keeping {
                tracing::warn!(guest = %instance, %error, "a guest whose migration failed may be left paused");
            }
        }
        sent.map_err(|error| match guest.has_ended() {
            true => refused(&guest, format!("its QEMU has exited{}", tail(&guest.files.log))),
            false => error,
        })
    }

    fn finish(&self, instance: Uuid, _cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(guest) = self.guest(instance) else { return Ok(()) };
        // Once it is told to go nothing may break it off: it has limits of its own.
        self.runtime.block_on(self.finish_here(&guest))
    }

    fn cancel(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(guest) = self.guest(instance).filter(|guest| !guest.has_ended()) else { return Ok(()) };
        self.until_told(instance, cancel, async { give_up(&guest, &*Self::control(&guest).await?).await })
    }

    fn snapshot(
        &self,
        instance: Uuid,
        disks: &[(Uuid, Uuid)],
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let guest = self.guest_up(instance)?;
        let filled = self.until_told(instance, cancel, self.fill(&guest, disks, tell));
        // However it ended, nothing of it may stay in the guest.
        let cleared =
            self.runtime.block_on(async { snapshot::clear(&guest, &*Self::control(&guest).await?).await });
        filled.and(cleared)?;
        self.sync_filled(instance, disks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_it_listens() {
        let at =
            |port: &str| json!({ "socket-address": [{ "port": port, "host": "127.0.0.1", "type": "inet" }] });
        assert_eq!(port(&at("35557")), Some(35557));
        assert_eq!(port(&at("0")), None);
        assert_eq!(port(&json!({})), None);
        assert_eq!(uri("127.0.0.1".parse().unwrap(), 9), "tcp:127.0.0.1:9");
        assert_eq!(uri("fd00::1".parse().unwrap(), 9), "tcp:[fd00::1]:9");
    }
}
