//! The resource use of a guest.

use std::time::Duration;

use muster_proto::v1;
use uuid::Uuid;

/// The counters of a guest since its process started on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuestStats {
    pub uptime: Duration,
    /// The uptime at which the counters were read.
    pub sampled_uptime: Duration,
    pub cpu: Duration,
    /// The time that its vCPU threads have waited for a CPU, with their number.
    pub cpu_wait: Option<(Duration, u32)>,
    pub resident_bytes: u64,
    pub disks: Vec<DiskStats>,
    pub nics: Vec<NicStats>,
}

/// The requests that a guest has completed on one disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskStats {
    pub volume: Uuid,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub reads: u64,
    pub writes: u64,
}

/// The traffic of one NIC, from the guest's point of view.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NicStats {
    pub nic: Uuid,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub received_packets: u64,
    pub sent_packets: u64,
}

impl From<GuestStats> for v1::GuestStats {
    fn from(stats: GuestStats) -> Self {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let disk = |DiskStats { volume, read_bytes, written_bytes, reads, writes }| v1::GuestDiskStats {
            volume_uuid: volume.to_string(),
            read_bytes,
            written_bytes,
            reads,
            writes,
        };
        let nic = |NicStats { nic, received_bytes, sent_bytes, received_packets, sent_packets }| {
            v1::GuestNicStats {
                nic_uuid: nic.to_string(),
                received_bytes,
                sent_bytes,
                received_packets,
                sent_packets,
            }
        };
        v1::GuestStats {
            uptime_ms: millis(stats.uptime),
            sampled_uptime_ms: millis(stats.sampled_uptime),
            cpu_ms: millis(stats.cpu),
            cpu_wait_ms: stats.cpu_wait.map(|(wait, _)| millis(wait)),
            vcpu_threads: stats.cpu_wait.map_or(0, |(_, threads)| threads),
            load: None,
            resident_bytes: stats.resident_bytes,
            disks: stats.disks.into_iter().map(disk).collect(),
            nics: stats.nics.into_iter().map(nic).collect(),
        }
    }
}
