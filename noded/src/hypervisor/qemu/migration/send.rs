//! The source's side of a migration, up to the moment when the guest is paused and all but the last of it is sent.

use std::time::Duration;

use muster_core::calls::MigrationLimits;
use muster_proto::v1::{CopyKind, CopyProgress};
use tokio::time::Instant;

use super::{
    Migrations,
    channel::{set_capabilities, uri},
    convergence::{Convergence, diverges},
};
use crate::{
    hypervisor::{
        Destination, HypervisorError,
        qemu::{
            block::{block_jobs, graph},
            guests::{
                guest::{Guest, ask},
                migration_state::{self, Migration, Stage, next_look},
                sending::{Sending, give_up, is_sent_paused, refused},
            },
            lifecycle::abandoned::MASTER_LIMIT,
            mirror, quiesce,
            state::run_state::Reason,
        },
    },
    progress::{Progress, ProgressFn},
    qmp::{
        Qmp, command,
        objects::End,
        reply::{Capability, JobKind},
    },
};

/// Between two reports of progress.
const REPORT_PERIOD: Duration = Duration::from_millis(500);
/// A sender of which no byte gets through for so long fails: the network is gone, or the receiver hangs.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// The object's name within QEMU.
const CREDENTIALS_OUT: &str = "move-out";

impl Migrations {
    /// Begins to send a guest.
    async fn begin(&self, guest: &Guest, client: &Qmp, to: &Destination) -> Result<(), HypervisorError> {
        if quiesce::is_marked(&guest.files) {
            return Err(refused(
                guest,
                "it may still be frozen after a snapshot or backup, and only this node would thaw it",
            ));
        }
        let disks = mirrored(guest, client, to).await?;
        let jobs = block_jobs::list(guest, client, "").await?;
        let ready = jobs.iter().filter(|job| job.kind == JobKind::Mirror && job.ready).count();
        if ready < disks {
            let why = format!("only {ready} of its {disks} disks have a mirror in sync");
            return Err(refused(guest, why));
        }
        let announced = guest.run_state.announce(client, Reason::Migration).await?;
        if announced.was_found_paused {
            // The target cannot tell this pause from that of the migration.
            let why = "it is paused, and a migration would resume it; resume it with `gnt-instance start`, \
                       or use `gnt-instance failover`";
            return Err(refused(guest, why));
        }
        // One that an earlier daemon stopped, and did not come to send, ran.
        let known = Sending::read(&guest.files)?;
        let ran = announced.was_live || known.is_some_and(|known| known.ran);
        let Destination { peer, address, port, .. } = to.clone();
        Sending { peer, address, port, ran, ended: None, gone: false }.write(&guest.files)?;
        if is_sent_paused(guest) {
            guest.run_state.pause(client, announced).await?;
        }
        self.make_credentials(guest, client, CREDENTIALS_OUT, End::Client).await?;
        set_capabilities(guest, client, to.multifd).await?;
        // It converges, at the price of a slow guest.
        ask(guest, client, command::migrate_set_capabilities(&[Capability::new("auto-converge", true)]))
            .await?;
        ask(guest, client, command::migrate_set_tls_client(CREDENTIALS_OUT, &to.peer)).await?;
        ask(guest, client, command::migrate(&uri(to.address, to.port))).await
    }

    pub(super) async fn send_away(
        &self,
        guest: &Guest,
        to: &Destination,
        limits: MigrationLimits,
        tell: ProgressFn<'_>,
    ) -> Result<(), HypervisorError> {
        let client = guest.control().await?;
        ask(guest, &client, migration_state::set_limits(limits)).await?;
        let known = Sending::read(&guest.files)?.filter(|known| known.is_to(to));
        match Migration::look(guest, &client).await?.stage {
            Stage::Going | Stage::Ready if known.is_some() => {}
            Stage::Leaving | Stage::Completed => return Err(refused(guest, "it has already been migrated")),
            Stage::Going | Stage::Ready | Stage::Ending => {
                give_up(guest, &client).await?;
                self.begin(guest, &client, to).await?;
            }
            Stage::None | Stage::Over => self.begin(guest, &client, to).await?,
        }
        follow(guest, &client, Stage::Ready, limits, tell).await?;
        let Some(sending) = Sending::read(&guest.files)? else {
            return Err(refused(guest, "the record of its migration is missing"));
        };
        if sending.ended.is_some() {
            return Ok(());
        }
        tell(Progress {
            text: "the guest is paused, stopping its mirrors".to_owned(),
            percent: Some(100),
            copy: None,
        });
        let disks = mirrored(guest, &client, to).await?;
        let ended = if disks == 0 { Vec::new() } else { mirror::end_mirrors_of(guest, MASTER_LIMIT).await? };
        if ended.len() < disks {
            return Err(refused(
                guest,
                format!("only {} of its {disks} disks had a mirror in sync", ended.len()),
            ));
        }
        Sending { ended: Some(ended), ..sending }.write(&guest.files)
    }
}

/// How many disks must have a mirror where a guest goes.
async fn mirrored(guest: &Guest, client: &Qmp, to: &Destination) -> Result<usize, HypervisorError> {
    match to.sees_disks {
        true => Ok(0),
        false => graph::disks(guest, client)
            .await
            .map(|disks| disks.iter().filter(|disk| !to.shared.iter().any(|it| disk.is(*it))).count()),
    }
}

/// Waits until the migration that `client` sends has reached a stage: `Ready` or `Completed`.
pub(super) async fn follow(
    guest: &Guest,
    client: &Qmp,
    goal: Stage,
    limits: MigrationLimits,
    tell: ProgressFn<'_>,
) -> Result<(), HypervisorError> {
    let started = Instant::now();
    let (mut convergence, mut events) = (Convergence::default(), client.events());
    let (mut sent_before, mut advanced, mut reported) = (0, started, None::<Instant>);
    loop {
        let asked = Instant::now();
        let now = Migration::look(guest, client).await?;
        // QEMU sends nothing while it flushes.
        advanced += asked.elapsed().saturating_sub(REPORT_PERIOD);
        match now.stage {
            stage if stage == goal => return Ok(()),
            Stage::Going | Stage::Ending => {}
            Stage::Leaving if goal == Stage::Completed => {}
            Stage::Over => return Err(refused(guest, format!("the migration failed: {}", now.words))),
            Stage::None | Stage::Ready | Stage::Leaving | Stage::Completed => {
                return Err(refused(guest, "its migration was canceled or completed by another caller"));
            }
        }
        if now.sent != sent_before {
            (sent_before, advanced) = (now.sent, Instant::now());
        }
        if advanced.elapsed() > SILENCE_LIMIT {
            let seconds = SILENCE_LIMIT.as_secs();
            return Err(refused(guest, format!("the migration made no progress for {seconds} s")));
        }
        if convergence.observe(started.elapsed(), &now).is_break() {
            return Err(refused(guest, diverges(&now, limits)));
        }
        if reported.is_none_or(|reported| reported.elapsed() > REPORT_PERIOD) {
            reported = Some(Instant::now());
            let copy = CopyProgress {
                kind: CopyKind::Memory.into(),
                done_bytes: now.total.saturating_sub(now.remaining),
                total_bytes: now.total,
                sent_bytes: Some(now.sent),
                pass: convergence.pass(),
                dirty_bytes_per_second: now.dirty_bytes_per_second,
                ..CopyProgress::default()
            };
            tell(Progress::of_copy(copy));
        }
        next_look(&mut events).await;
    }
}
