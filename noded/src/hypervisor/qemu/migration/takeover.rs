//! Migrates a guest out of Ganeti's QEMU on the same host.
//!
//! The stream goes through a socket pair, so neither Ganeti's chroot nor its user matters. The receiver's record exists from
//! before the sender is touched until the sender runs again, so a later daemon knows whether there is anything to undo.

use std::{
    io,
    os::{fd::AsFd, unix::net::UnixStream},
    path::Path,
    time::Duration,
};

use muster_core::{
    calls::MigrationLimits,
    params::{Accel, KvmFlag},
    spec::GuestSpec,
};
use muster_host::error_chain;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{Migrations, ganeti_sender::Sender, receiver_output, refused, send::follow};
use crate::{
    cancel::Cancel,
    hypervisor::{
        HypervisorError, StartRequest,
        qemu::{
            guests::{
                guest::{Guest, ask, status},
                migration_state::{self, Migration, Stage},
            },
            lifecycle::shutdown,
            state::{files::file_error, record::write_record, run_state},
        },
    },
    progress::ProgressFn,
    qmp::{Qmp, QmpError, command, reply::VmStatus},
};

/// The wait for the receiver to load the last state, and for the sender to end a canceled migration.
const SETTLE_LIMIT: Duration = Duration::from_secs(30);
const SETTLE_PERIOD: Duration = Duration::from_millis(5);
const STREAM: &str = "takeover";

/// Turns on exactly these capabilities. Ganeti sets its own before each migration.
async fn set_capabilities(guest: &Guest, client: &Qmp, wanted: &[&str]) -> Result<(), HypervisorError> {
    let mut all = ask(guest, client, command::query_migrate_capabilities()).await?;
    all.retain_mut(|it| {
        let state = wanted.contains(&it.capability.as_str());
        std::mem::replace(&mut it.state, state) != state
    });
    ask(guest, client, command::migrate_set_capabilities(&all)).await
}

async fn uses_kvm(sender: &Qmp) -> Result<bool, QmpError> {
    match sender.run(command::query_kvm()).await {
        Err(QmpError::Refused { .. }) => {
            Ok(sender.run(command::query_accelerators()).await?.enabled == "kvm")
        }
        answer => Ok(answer?.enabled),
    }
}

async fn settle(
    guest: &Guest,
    is_done: impl AsyncFn() -> Result<bool, HypervisorError>,
) -> Result<(), HypervisorError> {
    let deadline = Instant::now() + SETTLE_LIMIT;
    while !is_done().await? {
        if Instant::now() > deadline {
            return Err(refused(
                guest,
                format!("its migration did not end within {} s", SETTLE_LIMIT.as_secs()),
            ));
        }
        sleep(SETTLE_PERIOD).await;
    }
    Ok(())
}

async fn transfer(
    guest: &Guest,
    sender: &Qmp,
    spec: &GuestSpec,
    tell: ProgressFn<'_>,
) -> Result<(), HypervisorError> {
    let (receiver, uri) = (guest.control().await?, format!("fd:{STREAM}"));
    let (one, other) =
        UnixStream::pair().map_err(|why| refused(guest, format!("cannot create a socket pair: {why}")))?;
    for (client, end) in [(&*receiver, one), (sender, other)] {
        set_capabilities(guest, client, &["return-path", "auto-converge"]).await?;
        client.pass_fd(STREAM, end.as_fd()).await.map_err(|why| refused(guest, why.to_string()))?;
    }
    let limits = MigrationLimits { bandwidth_mib_s: 0, downtime_ms: spec.hv.migration_downtime.0 };
    ask(guest, sender, migration_state::set_limits(limits)).await?;
    ask(guest, &receiver, command::migrate_incoming(&uri)).await?;
    if spec.machine.as_ref().is_none_or(|it| it.accel != Accel::Kvm) {
        // TCG misses some of the writes made during a migration.
        guest.run_state.pause_sender(sender).await?;
    }
    ask(guest, sender, command::migrate(&uri)).await?;
    follow(guest, sender, Stage::Completed, limits, tell).await?;
    settle(guest, async || Ok(status(guest, &receiver).await? != VmStatus::Inmigrate)).await
}

impl Migrations {
    pub(super) async fn pull(
        &self,
        request: &StartRequest,
        monitor: &Path,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<Vec<String>, HypervisorError> {
        let (instance, memory_mib, mut request) =
            (request.guest.uuid, request.guest.be.memory_mib(), request.clone());
        let refuse = |why: String| HypervisorError::Move { instance, why };
        let sender = Qmp::connect(monitor)
            .await
            .map_err(|why| refuse(format!("Ganeti's QEMU: {}", error_chain(&why))))?;
        let failed = |why: QmpError| refuse(format!("Ganeti's QEMU: {why}"));
        let state = run_state::query(&sender).await.map_err(failed)?;
        let stage = Migration::of(sender.run(command::query_migrate()).await.map_err(failed)?).stage;
        if state != VmStatus::Running
            || !matches!(stage, Stage::None | Stage::Completed | Stage::Over)
            || sender.run(command::query_uuid()).await.map_err(failed)?.uuid != instance
        {
            return Err(refuse(format!(
                "Ganeti's guest is paused, is migrating or has another UUID (its state is {state:?})"
            )));
        }
        let available_mib = muster_node::available_memory_mib();
        if available_mib < memory_mib {
            return Err(refuse(format!(
                "a second copy of its memory needs {memory_mib} MiB, but {available_mib} MiB are available: import it with a reboot"
            )));
        }
        let balloon = sender.run(command::query_balloon()).await.ok();
        let ballooned = balloon.map(|it| it.actual >> 20).filter(|mib| *mib < memory_mib);
        let mut actual = request.guest.clone();
        actual.hv.kvm_flag =
            Some(if uses_kvm(&sender).await.map_err(failed)? { KvmFlag::Enabled } else { KvmFlag::Disabled });
        request.guest.machine = Some(self.launcher.machine_types.resolve(&self.users, &actual).await?);
        let guest = self.launch_receiver(&request, "Ganeti", cancel).await?;
        write_record(&guest.files.sender, &Sender::at(monitor))
            .map_err(|source| file_error("write", &guest.files.sender, source))?;
        let sent = tokio::select! {
            sent = transfer(&guest, &sender, &request.guest, tell) => sent,
            () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
        };
        // Only the receiver knows why it has rejected the guest.
        sent.map_err(|error| match (error, receiver_output(&guest)) {
            (HypervisorError::Move { why, .. }, Some(said)) => refuse(format!("{why}; {said}")),
            (error, _) => error,
        })?;
        Ok(Vec::from_iter(ballooned.map(|mib| {
            format!("its balloon keeps it at {mib} MiB until its next start or --runtime-memory")
        })))
    }

    pub(super) async fn abort_pull(&self, instance: Uuid, monitor: &Path) -> Result<(), HypervisorError> {
        let Some(guest) = self.guests.get(instance) else { return Ok(()) };
        if !guest.files.incoming.exists() {
            return if guest.has_ended() {
                self.guests.forget(instance)
            } else {
                Err(refused(&guest, "it already runs in Muster"))
            };
        }
        // The receiver holds the locks on the disks once it has the state.
        shutdown::killed(&guest).await?;
        match Qmp::connect(monitor).await {
            // Ganeti's process is gone, and its watcher starts another.
            Err(QmpError::Connect { source, .. })
                if matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {}
            Err(why) => return Err(refused(&guest, format!("Ganeti's QEMU: {}", error_chain(&why)))),
            Ok(sender) => {
                ask(&guest, &sender, command::migrate_cancel()).await?;
                let is_over = async || {
                    Ok(matches!(
                        Migration::look(&guest, &sender).await?.stage,
                        Stage::None | Stage::Over | Stage::Completed
                    ))
                };
                settle(&guest, is_over).await?;
                // It refuses until it has cleaned up, and until the kernel has released the receiver's locks.
                let resume = async || guest.run_state.resume_sender(&sender).await;
                if settle(&guest, async || Ok(resume().await.is_ok())).await.is_err() {
                    resume().await?;
                }
                set_capabilities(&guest, &sender, &[]).await?;
            }
        }
        self.guests.forget(instance)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::qmp::mock;

    #[tokio::test]
    async fn a_qemu_without_query_kvm_names_its_accelerator() {
        let answer = |name: &str| match name {
            "query-kvm" => (0, json!({ "error": { "class": "CommandNotFound", "desc": "not found" } })),
            _ => (0, json!({ "return": { "enabled": "kvm", "present": ["kvm", "tcg"] } })),
        };
        assert!(uses_kvm(&mock::connect(answer).await).await.unwrap());
    }
}
