//! Has QEMU write the state of a TPM to its volume.
//!
//! Nothing is written for a paused guest: its volumes may be changing hands, and a migration awaits the TPM's answer with
//! QEMU's main loop blocked. The state is written whenever the guest resumes instead.

use std::{
    convert::Infallible,
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileExt,
    time::Duration,
};

use tokio::{net::UnixStream, sync::watch, time::sleep};

use super::record::{self, COPY_BYTES};
use crate::{
    hypervisor::qemu::{argv::roots::TPM_ROOT, state::run_state},
    qmp::{Qmp, command, reply::VmStatus},
};

/// The file in which `swtpm` keeps all that is permanent. It replaces it by a rename.
pub(super) const STATE_FILE: &str = "tpm2-00.permall";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Progress {
    /// The content of the state file when it was last read; empty while there is none.
    state: Vec<u8>,
    /// The number of writes that were asked for, and how many of those the volume reflects.
    wanted: u64,
    written: u64,
    /// `None` until QEMU has said so.
    is_running: Option<bool>,
}

pub(super) struct Writer {
    /// With its path in QEMU.
    staging: (File, String),
    /// The only place in which QEMU reports the result of such a write.
    qemu_output: File,
    first_copy: usize,
    progress: watch::Sender<Progress>,
}

fn read_state() -> io::Result<Vec<u8>> {
    fs::read(STATE_FILE)
        .or_else(|error| (error.kind() == io::ErrorKind::NotFound).then(Vec::new).ok_or(error))
}

impl Writer {
    pub(super) fn new(staging: (File, String), qemu_output: File, first_copy: usize) -> io::Result<Self> {
        let progress = watch::Sender::new(Progress { state: read_state()?, ..Progress::default() });
        Ok(Writer { staging, qemu_output, first_copy, progress })
    }

    async fn wait_for(&self, condition: impl Fn(&Progress) -> bool) {
        let _sender_is_here = self.progress.subscribe().wait_for(condition).await.is_ok();
    }

    /// Waits until the volume has the present state, or the guest is paused.
    pub(super) async fn store(&self) -> io::Result<()> {
        let state = read_state()?;
        self.progress
            .send_modify(|it| (it.wanted, it.state) = (it.wanted + u64::from(it.state != state), state));
        self.wait_for(|it| it.written == it.wanted || it.is_running == Some(false)).await;
        Ok(())
    }

    /// Serves [`Writer::store`] until QEMU exits.
    pub(super) async fn run(&self, monitor: UnixStream) -> io::Result<()> {
        let Ok(client) = Qmp::greet(monitor).await else { return Ok(()) };
        tokio::select! {
            () = client.ended() => Ok(()),
            Err(error) = self.follow_run_state(&client) => Err(error),
            never = self.write_changes(&client) => match never {},
        }
    }

    fn set_running(&self, is_running: bool) -> io::Result<()> {
        let state = read_state()?;
        self.progress.send_modify(|it| {
            it.wanted += u64::from(!state.is_empty());
            (it.state, it.is_running) = (state, Some(is_running));
        });
        Ok(())
    }

    async fn follow_run_state(&self, client: &Qmp) -> io::Result<Infallible> {
        loop {
            let mut events = client.events();
            if let Ok(status) = run_state::query(client).await {
                self.set_running(matches!(status, VmStatus::Running | VmStatus::Suspended))?;
                while let Ok(event) = events.recv().await {
                    if matches!(event.name.as_str(), "STOP" | "RESUME") {
                        self.set_running(event.name == "RESUME")?;
                    }
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn write_changes(&self, client: &Qmp) -> Infallible {
        loop {
            self.wait_for(|it| it.written < it.wanted && it.is_running == Some(true)).await;
            let (wanted, state) = (self.progress.borrow().wanted, self.progress.borrow().state.clone());
            for copy in [self.first_copy, 1 - self.first_copy] {
                // The other copy may be the only intact one until this has succeeded.
                for failures in 0_u64.. {
                    self.wait_for(|it| it.is_running == Some(true)).await;
                    let Err(error) = self.write(client, copy, &state).await else { break };
                    // A few are normal while a mirror starts.
                    if failures == 20 {
                        tracing::error!(%error, "cannot store the state of the guest's TPM; retrying");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
            self.progress.send_modify(|it| it.written = wanted);
        }
    }

    /// Writes and flushes one copy. QMP has no command for that, and the one NBD server belongs to snapshots.
    async fn write(&self, client: &Qmp, copy: usize, state: &[u8]) -> io::Result<()> {
        let record = record::encode(state).filter(|_| !state.is_empty());
        let record = record.ok_or_else(|| io::Error::other(format!("it has {} bytes", state.len())))?;
        let ((staging, path), offset, bytes) = (&self.staging, copy * COPY_BYTES, record.len());
        staging.write_all_at(&record, 0)?;
        let write = command::qemu_io(TPM_ROOT, &format!("write -f -s {path} {offset} {bytes}"));
        let mut said = client.run_patiently(write).await.map_err(io::Error::other)?;
        let _ends_with_would_block = (&self.qemu_output).read_to_string(&mut said);
        let is_written = said.contains(&format!("wrote {bytes}/{bytes} bytes at offset {offset}"));
        is_written.then_some(()).ok_or_else(|| io::Error::other(said.trim()))
    }
}
