//! The owner of a guest's run state: only this file sends `stop`, `cont` and `query-status`.
//!
//! An operation announces its [`Reason`], pauses the guest, and releases the reason later. The guest resumes
//! when none is left. Each reason is on disk from before `stop` until after `cont`, so the next daemon
//! knows it. A guest that is found paused without one gets [`Reason::Unknown`], which no operation releases.
//!
//! Two kinds of pause are not recorded here. QEMU itself remembers an I/O error, and `stop` does not
//! overwrite that. An expired lease stops the whole process by a signal, because it must not wait for QMP.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::Path,
};

use serde_json::Value;
use tokio::sync::{Mutex, MutexGuard};
use uuid::Uuid;

use super::{
    files::{GuestFiles, file_error, gone},
    record::{Moving, read_record},
};
use crate::{
    hypervisor::HypervisorError,
    qmp::{
        Qmp, QmpError,
        command::Command,
        reply::{StatusInfo, VmStatus},
    },
};

/// A reason for which a guest must not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// It awaits its state from another QEMU, or has it and was not resumed since.
    Arrival,
    /// It is being sent to another node.
    Migration,
    /// Its old and new volumes must stay identical until the master has chosen.
    DiskMove,
    /// The size limit of one of its disks is lifted.
    Growth,
    /// Its volumes are being cloned.
    Capture,
    /// It is being forced off, and its replicas may count as identical already.
    PowerOff,
    /// It was paused before any other reason applied, for example through the operator's socket.
    Unknown,
}

impl Reason {
    const ALL: [Reason; 7] = [
        Reason::Arrival,
        Reason::Migration,
        Reason::DiskMove,
        Reason::Growth,
        Reason::Capture,
        Reason::PowerOff,
        Reason::Unknown,
    ];

    /// Returns the empty file that stands for it, unless its operation has a record that does.
    fn marker(self, files: &GuestFiles) -> Option<&Path> {
        match self {
            Reason::Arrival | Reason::Migration | Reason::DiskMove | Reason::Growth => None,
            Reason::Capture => Some(&files.paused),
            Reason::PowerOff => Some(&files.powering_off),
            Reason::Unknown => Some(&files.found_paused),
        }
    }

    /// Reads it from the guest's files, which for the reasons that 0.2.0 had are those of that release.
    fn is_stored(self, files: &GuestFiles) -> bool {
        match self {
            Reason::Arrival => files.incoming.exists(),
            Reason::Migration => files.sending.exists(),
            // A record that cannot be read may be that of a pause.
            Reason::DiskMove => {
                !matches!(read_record(&files.moving), Ok(None | Some(Moving { paused: false, .. })))
            }
            Reason::Growth => files.growing.exists(),
            Reason::Capture | Reason::PowerOff | Reason::Unknown => {
                self.marker(files).is_some_and(Path::exists)
            }
        }
    }
}

/// The reasons that apply to a guest, and their marker files.
struct Reasons {
    files: GuestFiles,
    held: BTreeSet<Reason>,
    /// The reason of a `stop` that has timed out. QEMU still executes it, and no operation awaits that.
    abandoned: Option<Reason>,
}

impl Reasons {
    /// Adds a reason. It applies in this process even if its marker cannot be created.
    fn add(&mut self, reason: Reason) -> Result<(), HypervisorError> {
        self.held.insert(reason);
        let Some(path) = reason.marker(&self.files) else { return Ok(()) };
        // No guest outlives a loss of power, so this needs no flush.
        File::create(path).map(drop).map_err(|source| file_error("create", path, source))
    }

    fn remove(&mut self, which: impl Fn(Reason) -> bool) -> Result<(), HypervisorError> {
        self.abandoned.take_if(|reason| which(*reason));
        for reason in Reason::ALL.into_iter().filter(|reason| which(*reason)) {
            if self.held.remove(&reason)
                && let Some(path) = reason.marker(&self.files)
            {
                gone(fs::remove_file(path)).map_err(|source| file_error("remove", path, source))?;
            }
        }
        Ok(())
    }

    fn has_none_but(&self, reason: Reason) -> bool {
        self.held.iter().all(|held| *held == reason)
    }
}

/// A reason that has been announced, and the state in which that found the guest.
pub(crate) struct Announced {
    reason: Reason,
    /// The guest ran, or had suspended itself.
    pub(crate) was_live: bool,
    /// [`Reason::Unknown`] applies, and the guest does not merely await the end of its start.
    pub(crate) was_found_paused: bool,
}

/// The run state of one guest.
pub(crate) struct RunControl {
    instance: Uuid,
    /// Held from a decision until QEMU has answered it. No other lock of the guest is taken meanwhile.
    reasons: Mutex<Reasons>,
}

impl RunControl {
    pub(crate) fn load(instance: Uuid, files: &GuestFiles) -> Self {
        let held = Reason::ALL.into_iter().filter(|reason| reason.is_stored(files)).collect();
        RunControl { instance, reasons: Mutex::new(Reasons { files: files.clone(), held, abandoned: None }) }
    }

    async fn lock(&self) -> MutexGuard<'_, Reasons> {
        let mut reasons = self.reasons.lock().await;
        // The thaw guard releases this one from another process.
        if !Reason::Capture.is_stored(&reasons.files) {
            reasons.held.remove(&Reason::Capture);
        }
        reasons
    }

    fn failed(&self, why: impl ToString) -> HypervisorError {
        HypervisorError::Control { instance: self.instance, words: why.to_string() }
    }

    async fn status(&self, client: &Qmp) -> Result<VmStatus, HypervisorError> {
        query(client).await.map_err(|error| self.failed(error))
    }

    async fn send(&self, client: &Qmp, command: Command) -> Result<(), HypervisorError> {
        client.run(command).await.map_err(|error| self.failed(error))
    }

    /// Adds a reason, without pausing the guest yet. An operation that has a record writes it after this
    /// and before [`RunControl::pause`], and removes it after the release.
    pub(crate) async fn announce(&self, client: &Qmp, reason: Reason) -> Result<Announced, HypervisorError> {
        let mut reasons = self.lock().await;
        let status = self.status(client).await?;
        let was_live = matches!(status, VmStatus::Running | VmStatus::Suspended);
        if was_live {
            // Leftovers, which would make this pause last. A capture has a guard that releases it.
            reasons.remove(|held| held != Reason::Capture)?;
        } else if status == VmStatus::IoError {
            reasons.remove(|held| held == Reason::Unknown)?;
        } else if reasons.has_none_but(Reason::Unknown) {
            reasons.add(Reason::Unknown)?;
        }
        reasons.add(reason)?;
        let was_found_paused = reasons.held.contains(&Reason::Unknown) && status != VmStatus::Prelaunch;
        Ok(Announced { reason, was_live, was_found_paused })
    }

    /// Pauses the guest. That completes its requests and flushes its volumes.
    pub(crate) async fn pause(&self, client: &Qmp, announced: Announced) -> Result<(), HypervisorError> {
        let mut reasons = self.lock().await;
        // Someone else may have paused it since: freezing its file systems takes a while.
        if announced.was_live
            && reasons.has_none_but(announced.reason)
            && self.status(client).await? == VmStatus::Paused
        {
            reasons.add(Reason::Unknown)?;
        }
        reasons.add(announced.reason)?;
        let stopped = client.run(stop().awaiting_flush()).await;
        reasons.abandoned = matches!(stopped, Err(QmpError::Silent { .. })).then_some(announced.reason);
        stopped.map_err(|error| self.failed(error))
    }

    /// Releases the reason of a pause that took effect only after its operation had failed.
    pub(crate) async fn release_abandoned(&self, client: &Qmp) -> Result<(), HypervisorError> {
        let abandoned = self.reasons.try_lock().ok().and_then(|reasons| reasons.abandoned);
        match abandoned {
            Some(reason) => self.release(client, reason).await,
            None => Ok(()),
        }
    }

    /// Flushes the volumes of a guest that the caller has paused.
    pub(crate) async fn flush(&self, client: &Qmp) -> Result<(), HypervisorError> {
        self.send(client, stop().awaiting_flush()).await
    }

    /// Removes a reason, and resumes the guest if it was the last. Does nothing if it does not apply.
    pub(crate) async fn release(&self, client: &Qmp, reason: Reason) -> Result<(), HypervisorError> {
        let mut reasons = self.lock().await;
        if reasons.held == BTreeSet::from([reason]) {
            let resumes = match self.status(client).await? {
                VmStatus::Paused | VmStatus::IoError => true,
                // Only the migration knows that the guest has not left.
                VmStatus::FinishMigrate | VmStatus::Postmigrate => reason == Reason::Migration,
                VmStatus::Running
                | VmStatus::Prelaunch
                | VmStatus::Inmigrate
                | VmStatus::Suspended
                | VmStatus::Shutdown
                | VmStatus::InternalError
                | VmStatus::GuestPanicked
                | VmStatus::Other => false,
            };
            if resumes {
                self.send(client, cont()).await?;
            }
        }
        reasons.remove(|held| held == reason)
    }

    /// Removes reasons, and leaves the guest as it is.
    pub(crate) async fn withdraw(&self, reasons: &[Reason]) -> Result<(), HypervisorError> {
        self.lock().await.remove(|held| reasons.contains(&held))
    }

    /// Resumes the guest because the master has asked for that. It overrides every reason but those whose
    /// outcome decides where the guest's writes belong.
    pub(crate) async fn resume(&self, client: &Qmp) -> Result<(), HypervisorError> {
        let mut reasons = self.lock().await;
        for reason in &reasons.held {
            match reason {
                Reason::Migration => return Err(self.failed("it is paused for a migration to another node")),
                Reason::DiskMove => return Err(self.failed("it is paused for a move of its disks")),
                Reason::Arrival | Reason::Growth | Reason::Capture | Reason::PowerOff | Reason::Unknown => {}
            }
        }
        self.send(client, cont()).await?;
        reasons.remove(|_| true)
    }

    /// Resumes a guest that QEMU has paused for an I/O error, unless a reason applies. Such a guest has run
    /// since it was last found paused, so [`Reason::Unknown`] is outdated.
    pub(crate) async fn retry_io(&self, client: &Qmp) -> Result<(), HypervisorError> {
        let reasons = self.lock().await;
        if reasons.has_none_but(Reason::Unknown) {
            self.send(client, cont()).await?;
        }
        Ok(())
    }

    /// Keeps everything but a request from resuming the guest. Needs neither QEMU nor free space.
    pub(crate) async fn announce_power_off(&self) {
        let _applies_without_its_marker = self.lock().await.add(Reason::PowerOff);
    }

    /// Pauses a guest that is about to be forced off or reset.
    pub(crate) async fn halt(&self, client: &Qmp) -> Result<(), HypervisorError> {
        let mut reasons = self.lock().await;
        let _applies_without_its_marker = reasons.add(Reason::PowerOff);
        self.send(client, stop()).await
    }

    /// Pauses the QEMU of another manager from which this guest is taken over.
    pub(crate) async fn pause_sender(&self, sender: &Qmp) -> Result<(), HypervisorError> {
        self.send(sender, stop().awaiting_flush()).await
    }

    /// Resumes that QEMU, once this guest's own has been killed.
    pub(crate) async fn resume_sender(&self, sender: &Qmp) -> Result<(), HypervisorError> {
        self.send(sender, cont()).await
    }
}

pub(crate) async fn query(client: &Qmp) -> Result<VmStatus, QmpError> {
    Ok(client.run(Command::<StatusInfo>::query("query-status", Value::Null)).await?.status)
}

fn stop() -> Command {
    Command::action("stop", Value::Null)
}

fn cont() -> Command {
    Command::action("cont", Value::Null)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::qmp::{FLUSH_LIMIT, mock};

    #[tokio::test]
    async fn a_guest_resumes_after_a_flush_that_outlasts_its_limit() {
        let mut status = "running";
        let client = mock::connect(move |name| {
            status = match name {
                "stop" => "paused",
                "cont" => "running",
                _ => status,
            };
            (
                if name == "stop" { 2 * FLUSH_LIMIT.as_secs() } else { 0 },
                json!({ "return": { "status": status } }),
            )
        })
        .await;
        let folder = tempfile::tempdir().unwrap();
        let control =
            RunControl::load(Uuid::nil(), &GuestFiles::of(folder.path(), folder.path(), Uuid::nil()));
        let announced = control.announce(&client, Reason::DiskMove).await.unwrap();
        let error = control.pause(&client, announced).await.unwrap_err().to_string();
        assert!(error.contains("no answer to stop within 20 s"), "{error}");
        assert_eq!(query(&client).await.unwrap(), VmStatus::Paused);
        control.release_abandoned(&client).await.unwrap();
        assert_eq!(query(&client).await.unwrap(), VmStatus::Running);
    }
}
