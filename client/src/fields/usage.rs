//! The resource use of a running guest: its fields, and its counters by device.

use std::time::Duration;

use muster_proto::v1::{GuestDiskStats, GuestNicStats, GuestStats, InstanceInfo};
use serde_json::{Value as Json, json};

use super::{Kind, field::InstanceField as Field, instance::is_unreported, load};

const MIB: u64 = 1 << 20;

/// Returns the counters of an instance's guest; `None` unless it is up and has been sampled.
pub fn stats(instance: &InstanceInfo) -> Option<&GuestStats> {
    instance.running.as_ref()?.stats.as_ref()
}

/// Iterates over the counters of the configured disks that the guest has, with each disk's index.
pub fn disk_stats(instance: &InstanceInfo) -> impl Iterator<Item = (usize, &GuestDiskStats)> {
    instance.disks.iter().enumerate().filter_map(|(index, disk)| {
        Some((index, stats(instance)?.disks.iter().find(|counters| counters.volume_uuid == disk.uuid)?))
    })
}

/// Iterates over the counters of the configured NICs that have a tap device, with each NIC's index.
pub fn nic_stats(instance: &InstanceInfo) -> impl Iterator<Item = (usize, &GuestNicStats)> {
    instance.nics.iter().enumerate().filter_map(|(index, nic)| {
        Some((index, stats(instance)?.nics.iter().find(|counters| counters.nic_uuid == nic.uuid)?))
    })
}

/// Formats a number of bytes with a suitable unit: `512 B`, `1.5 KiB`, `10.0 GiB`.
pub fn byte_count(bytes: u64) -> String {
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut scaled = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"].into_iter().zip(1..).map(|(name, power)| {
        let unit = 1_u128 << (10 * power);
        ((u128::from(bytes) * 10 + unit / 2) / unit, name)
    });
    let (tenths, name) = scaled.find(|(tenths, _)| *tenths < 10_240).expect("64 bits hold at most 16 EiB");
    format!("{}.{} {name}", tenths / 10, tenths % 10)
}

/// Adds byte counts up, to the nearest MiB; null if there are none.
fn total_mib(bytes: impl Iterator<Item = u64>) -> Json {
    json!(bytes.reduce(u64::saturating_add).map(|sum| sum.saturating_add(MIB / 2) / MIB))
}

pub(super) fn fields() -> Vec<Field> {
    let time = |name, title, description, ms: fn(&GuestStats) -> u64| {
        Field::new(name, title, Kind::Duration, description, move |it| {
            json!(stats(it).map(|stats| Duration::from_millis(ms(stats)).as_secs_f64()))
        })
    };
    let size = |name, title, description, getter: fn(&InstanceInfo) -> Json| {
        Field::new(name, title, Kind::Size, description, getter)
    };
    let fields = [
        time("uptime", "Uptime", "Time since the guest's process started on its node", |it| it.uptime_ms),
        time("cpu_time", "CPU_time", "CPU time that the guest's process has used", |it| it.cpu_ms),
        size("resident_memory", "Resident", "Memory of the node that the guest occupies", |it| {
            total_mib(stats(it).map(|stats| stats.resident_bytes).into_iter())
        }),
        size("disk_read", "Disk_read", "Data that the guest has read from its disks", |it| {
            total_mib(disk_stats(it).map(|(_, disk)| disk.read_bytes))
        }),
        size("disk_written", "Disk_written", "Data that the guest has written to its disks", |it| {
            total_mib(disk_stats(it).map(|(_, disk)| disk.written_bytes))
        }),
        size(
            "net_received",
            "Net_received",
            "Data that the guest's bridged and routed NICs have received",
            |it| total_mib(nic_stats(it).map(|(_, nic)| nic.received_bytes)),
        ),
        size("net_sent", "Net_sent", "Data that the guest's bridged and routed NICs have sent", |it| {
            total_mib(nic_stats(it).map(|(_, nic)| nic.sent_bytes))
        }),
    ];
    fields.into_iter().map(|field| field.unknown_if(is_unreported)).chain(load::instance_fields()).collect()
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{DiskInfo, RunningGuest};

    use super::*;
    use crate::fields::{Context, instance_field};

    #[test]
    fn byte_counts_have_a_suitable_unit() {
        let counts = [0, 1023, 1536, MIB - 1, 10 << 30, u64::MAX].map(byte_count);
        assert_eq!(counts, ["0 B", "1023 B", "1.5 KiB", "1.0 MiB", "10.0 GiB", "16.0 EiB"]);
    }

    #[test]
    fn traffic_is_summed_over_the_configured_devices() {
        let written = |volume: &str, mib: u64| GuestDiskStats {
            volume_uuid: volume.into(),
            written_bytes: mib * MIB,
            ..GuestDiskStats::default()
        };
        let disks = vec![written("b", 2), written("removed", 50), written("a", 1)];
        let stats = GuestStats { uptime_ms: 1_500, disks, ..GuestStats::default() };
        let instance = InstanceInfo {
            disks: ["a", "unplugged", "b"]
                .map(|uuid| DiskInfo { uuid: uuid.into(), ..DiskInfo::default() })
                .into(),
            running: Some(RunningGuest { stats: Some(stats), ..RunningGuest::default() }),
            ..InstanceInfo::default()
        };
        let value = |name| instance_field(name).unwrap().value(&instance, &Context::default());
        assert_eq!(["uptime", "disk_written", "net_sent"].map(value), [json!(1.5), json!(3), Json::Null]);
        assert_eq!(disk_stats(&instance).map(|(index, _)| index).collect::<Vec<_>>(), [0, 2]);
    }
}
