//! The resource use of a guest.

use std::time::Duration;

use uuid::Uuid;

/// The counters of a guest since its process started on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuestStats {
    pub uptime: Duration,
    pub cpu: Duration,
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

impl From<GuestStats> for muster_proto::v1::GuestStats {
    fn from(_stats: GuestStats) -> Self {
        // PLACEHOLDER
        Self::default()
    }
}
