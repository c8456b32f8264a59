//! Samples the resource use of a guest in the background. The state report copies the last sample and never waits, and a
//! new sample is no reason for a report: the master gets it with the next one.
//!
//! - [`procfs`]: the counters of QEMU's process and of the tap devices.
//! - [`block`]: the counters of the disks, from QEMU. A QEMU that hangs keeps its last ones.

mod block;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_host::{ProcessId, lock, tasks};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};
use uuid::Uuid;

use super::{
    guests::guest::{Guest, Sample},
    host::procfs,
};
use crate::{
    hypervisor::GuestStats,
    network::tap_name,
    qmp::{QmpError, command},
    system::process,
};

/// Half of the longest time between two state reports, so that each has new counters.
const PERIOD: Duration = Duration::from_secs(5);

/// A search reads all of `/proc`, and a restarted daemon needs one for each guest, so they take turns.
static SEARCH: Semaphore = Semaphore::const_new(1);

/// Returns the counters of a guest that is up, without waiting for it.
pub(super) fn report(guest: &Guest) -> Option<GuestStats> {
    let Sample { process, disks, nics, .. } = &guest.sample;
    let (process, sampled_uptime) = lock(process).filter(|_| !guest.has_ended())?;
    let (disks, nics) = (lock(disks).clone(), lock(nics).clone());
    Some(GuestStats {
        uptime: process.uptime(),
        sampled_uptime,
        cpu: process.cpu,
        cpu_wait: process.cpu_wait,
        resident_bytes: process.resident_bytes,
        disks,
        nics,
    })
}

/// Samples until the guest has ended.
pub(super) async fn watch(guest: Arc<Guest>) {
    tokio::select! {
        () = guest.ended() => {}
        () = watch_host(&guest) => {}
        () = async {
            find_vcpu_threads(&guest).await;
            block::watch(&guest, PERIOD, |disks| *lock(&guest.sample.disks) = disks).await;
        } => {}
    }
}

/// Asks QEMU for its vCPU threads. Hotplug adds later ones.
async fn find_vcpu_threads(guest: &Guest) {
    let mut silence_pause = block::SILENCE_PAUSE;
    while let Some(client) = guest.qmp().await {
        match client.run(command::query_cpus()).await {
            Ok(cpus) => {
                let threads = BTreeSet::from_iter(cpus.iter().map(|cpu| cpu.thread_id));
                *lock(&guest.sample.vcpu_threads) = Vec::from_iter(threads);
                return;
            }
            Err(QmpError::Silent { .. }) => {
                block::wait_for_life(&client, silence_pause).await;
                silence_pause = silence_pause.saturating_mul(block::SILENCE_FACTOR);
            }
            Err(error) => tracing::debug!(guest = %guest.instance, %error, "cannot list the vCPU threads"),
        }
        drop(client);
        sleep(PERIOD).await;
    }
}

/// Samples the counters that the kernel keeps, which need no answer from QEMU.
async fn watch_host(guest: &Guest) {
    // Until QEMU answers, its launcher may be found in its place. One that hangs is sampled all the same.
    let _hangs = timeout(PERIOD, guest.known()).await;
    let (mut qemu, mut known_taps) = (None, Vec::new());
    loop {
        tasks::pass();
        let threads = lock(&guest.sample.vcpu_threads).clone();
        let mut usage = qemu.as_ref().and_then(|qemu| procfs::process_usage(qemu, &threads));
        if usage.is_none() {
            qemu = find(guest).await;
            usage = qemu.as_ref().and_then(|qemu| procfs::process_usage(qemu, &threads));
        }
        let taps = taps(guest);
        // The kernel reuses names, so a shared reading from before a tap was known may describe another device.
        let age_max = if taps == known_taps { PERIOD / 5 } else { Duration::ZERO };
        *lock(&guest.sample.nics) = procfs::nic_stats(&taps, age_max);
        known_taps = taps;
        if let Some(usage) = usage {
            *lock(&guest.sample.process) = Some((usage, usage.uptime()));
        }
        sleep(PERIOD).await;
    }
}

async fn find(guest: &Guest) -> Option<ProcessId> {
    let _turn = SEARCH.acquire().await.ok()?;
    let pid_file = guest.files.pid.clone();
    tokio::task::spawn_blocking(move || process::find(&pid_file)).await.ok()?
}

/// Lists the NICs that have a tap device, with its name.
fn taps(guest: &Guest) -> Vec<(Uuid, String)> {
    let Some(spec) = guest.spec() else { return Vec::new() };
    spec.nics.iter().filter_map(|nic| Some((nic.id, tap_name(&spec, nic)?))).collect()
}
