//! The state of this node's replicas: their records and write guards on disk, and each guest's mirrors in
//! memory. Nothing here talks to QEMU; [`super::mirror`] does.

mod guards;
mod records;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, Mutex, atomic::AtomicU64},
    time::Duration,
};

use tokio::{sync::Notify, task::AbortHandle};
use uuid::Uuid;

use crate::{hypervisor::HypervisorError, qmp::command::Bitmap};

pub(super) use self::records::{CopyRecord, Records, Status};

pub(super) fn refused(instance: Uuid, words: impl Into<String>) -> HypervisorError {
    HypervisorError::Mirror { instance, why: words.into() }
}

/// A replica's bitmaps, each with the mirror's byte count at which it was last cleared. The first is cleared next.
pub(super) type Rotation = Vec<(Bitmap, Option<u64>)>;

/// The leases of one guest.
#[derive(Default)]
pub(super) struct Leases {
    /// The end of each guarded replica's lease, on the boot clock.
    pub(super) ends: BTreeMap<Uuid, Duration>,
    pub(super) is_frozen: bool,
}

/// A guest's mirrors, watched together.
///
/// QEMU tells of a write that a copy has missed before the guest hears that this write is done. So what QEMU has told until it
/// died is enough to know which copies had all of them, if somebody listened all the time.
pub(super) struct GuestMirrors {
    pub(super) records: Arc<Records>,
    /// One change at a time.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// How often something that QEMU told may have been missed, and how often that was when a look began that made up for it.
    pub(super) missed: AtomicU64,
    pub(super) made_up: AtomicU64,
    /// Copies that QEMU has told of, and of whose mirrors something is left.
    pub(super) left: Mutex<BTreeSet<Uuid>>,
    /// Wakes the watch when `left` grows: a failed mirror forwards writes until it is removed.
    pub(super) failed: Notify,
    pub(super) leases: Mutex<Leases>,
    pub(super) rotations: Mutex<BTreeMap<Uuid, Rotation>>,
    pub(super) resyncs: Mutex<BTreeMap<Uuid, AbortHandle>>,
    /// The replicas that have a connection and no mirror yet: the server, and whether writes wait for it.
    pub(super) connected: Mutex<BTreeMap<Uuid, (IpAddr, u16, bool)>>,
}

impl GuestMirrors {
    pub(super) fn new(records: Arc<Records>) -> Self {
        let (turn, made_up, left, failed, leases, rotations, resyncs, connected) = Default::default();
        GuestMirrors {
            records,
            turn,
            missed: AtomicU64::new(1),
            made_up,
            left,
            failed,
            leases,
            rotations,
            resyncs,
            connected,
        }
    }
}
