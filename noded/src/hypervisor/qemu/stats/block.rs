//! Samples the counters of a guest's disk devices with `query-blockstats`.
//!
//! QEMU counts at the device, so the I/O of mirrors and exports is not included, and the nodes below the device may change.

use std::time::Duration;

use muster_core::{
    devices::{BUS_SLOT_FIRST, Slot},
    spec::DiskSpec,
};
use tokio::time::sleep;

use crate::{
    hypervisor::{
        DiskStats,
        qemu::{disk_key::DiskKey, guests::guest::Guest},
    },
    qmp::{Qmp, QmpError, command, reply::BlockStats},
};

/// The pause after the first query that QEMU does not answer, and its factor after each further one.
///
/// Unanswered queries stay in QEMU's queue. With eight commands in it, QEMU stops reading its socket, and then not even the
/// out-of-band command that frees it from a dead replica gets through. So a long hang must see only a few queries.
pub(super) const SILENCE_PAUSE: Duration = Duration::from_secs(60);
pub(super) const SILENCE_FACTOR: u32 = 8;

/// Passes a sample to `store` once in each period, until the guest has ended.
pub(super) async fn watch(guest: &Guest, period: Duration, store: impl Fn(Vec<DiskStats>)) {
    let mut silence_pause = SILENCE_PAUSE;
    while let Some(client) = guest.qmp().await {
        if let Some(spec) =
            guest.spec().filter(|spec| spec.data_disks().next().is_some() || spec.hv.has_balloon())
        {
            match client.run(command::query_blockstats()).await {
                Ok(devices) => {
                    store(spec.data_disks().filter_map(|disk| disk_stats(disk, &devices)).collect());
                    silence_pause = SILENCE_PAUSE;
                    // Here, because QEMU has just answered.
                    if spec.hv.has_balloon() {
                        let _keeps_the_last_value =
                            crate::hypervisor::qemu::devices::balloon::read(guest, &client).await;
                    }
                }
                Err(QmpError::Silent { .. }) => {
                    wait_for_life(&client, silence_pause).await;
                    silence_pause = silence_pause.saturating_mul(SILENCE_FACTOR);
                }
                Err(error) => tracing::debug!(guest = %guest.instance, %error, "cannot read disk counters"),
            }
        } else {
            store(Vec::new());
        }
        drop(client);
        sleep(period).await;
    }
}

/// Waits until QEMU sends an event or closes the connection, for at most `limit`.
pub(super) async fn wait_for_life(client: &Qmp, limit: Duration) {
    let mut events = client.events();
    tokio::select! {
        _ = events.recv() => {}
        () = client.ended() => {}
        () = sleep(limit) => {}
    }
}

/// Finds the counters of a disk in QEMU's answer; `None` if it has no device.
fn disk_stats(disk: &DiskSpec, devices: &[BlockStats]) -> Option<DiskStats> {
    let find = |id: String| devices.iter().find(|device| device_id(device) == Some(&id));
    let key = DiskKey::of(disk.volume.name);
    // A disk that was moved has kept the device of its first volume.
    let uses_volume = |device: &&BlockStats| {
        std::iter::successors(Some(*device), |it| it.parent.as_deref().or(it.backing.as_deref()))
            .any(|it| it.node_name == Some(key.node()))
    };
    let device = find(key.device())
        .or_else(|| find(released_id(disk)?))
        .or_else(|| devices.iter().find(uses_volume))?;
    Some(DiskStats {
        volume: disk.volume.name,
        read_bytes: device.stats.rd_bytes,
        written_bytes: device.stats.wr_bytes,
        reads: device.stats.rd_operations,
        writes: device.stats.wr_operations,
    })
}

/// Returns a device's id. QEMU names an IDE or SCSI disk by that, and a virtio disk by the path of its inner device.
fn device_id(device: &BlockStats) -> Option<&str> {
    let name = device.qdev.as_deref()?;
    name.strip_prefix("/machine/peripheral/").unwrap_or(name).split('/').next()
}

/// Returns the id that a release before 0.2.0 gave the disk's device: its index, from which its slot was derived.
fn released_id(disk: &DiskSpec) -> Option<String> {
    let Some(Slot::Bus(slot)) = disk.slot else { return None };
    Some(format!("vd-disk{}", slot.checked_sub(BUS_SLOT_FIRST)?))
}

#[cfg(test)]
mod tests {
    use muster_core::{names::InstanceName, ops::examples, spec::GuestSpec};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_disk_is_found_by_the_id_of_its_device() {
        let cluster = examples::cluster();
        let mail = cluster.instances.get(&InstanceName::parse("mail1").unwrap()).unwrap();
        let disk = DiskSpec {
            slot: Some(Slot::Bus(BUS_SLOT_FIRST + 1)),
            ..GuestSpec::of(&cluster, mail).disks[1].clone()
        };
        let written = |qdev: &str| {
            let stats = json!({ "rd_bytes": 1, "wr_bytes": 4096, "rd_operations": 2, "wr_operations": 3 });
            let devices = [json!({ "stats": stats }), json!({ "qdev": qdev, "stats": stats })]
                .map(|device| serde_json::from_value(device).unwrap());
            disk_stats(&disk, &devices).map(|stats| stats.written_bytes)
        };
        let id = DiskKey::of(disk.volume.name).device();
        let virtio = |id: &str| format!("/machine/peripheral/{id}/virtio-backend");
        for own in [virtio(&id), id, virtio("vd-disk1")] {
            assert_eq!(written(&own), Some(4096), "{own}");
        }
        for other in [&virtio("vd-disk0"), "/machine/system.flash1", "cdrom0"] {
            assert_eq!(written(other), None, "{other}");
        }
    }
}
