//! The state that the monitor's tasks keep, and that services read.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use muster_core::problems::{Silence, Survey, Tracker};
use muster_host::lock;
use muster_proto::v1;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    credentials::{Consoles, TokenUse},
    durable::Durable,
};
use crate::store::{Records, ValueError, decode, event::GuestStatus, keys, with_prefix};

/// Twice the longest pause between two passes.
const PASS_AGE_MAX: Duration = Duration::from_secs(120);

/// The result of one run of the checks.
pub(crate) struct Snapshot {
    pub(crate) taken: Instant,
    pub(crate) survey: Survey,
    pub(crate) capacity: v1::ClusterCapacity,
    /// The number of instances by project and status.
    pub(crate) instances: BTreeMap<(Uuid, &'static str), u32>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Silences {
    pub(crate) last_id: u64,
    pub(crate) all: Vec<Silence>,
}

pub(crate) struct Problems {
    pub(crate) tracker: ArcSwap<Tracker>,
    pub(crate) silences: Durable<Silences>,
    /// The snapshot of the last pass whose events are committed.
    pub(crate) latest: ArcSwapOption<Snapshot>,
    pub(crate) guests: Mutex<HashMap<Uuid, GuestStatus>>,
    pub(crate) token_use: TokenUse,
    pub(crate) consoles: Consoles,
}

impl Problems {
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        let open = with_prefix(records, keys::PROBLEM).map(|(key, text)| decode(key, text));
        let guests = with_prefix(records, keys::GUEST_STATUS)
            .map(|(key, text)| decode::<(Uuid, GuestStatus)>(key, text));
        Ok(Problems {
            tracker: ArcSwap::from_pointee(Tracker::new(open.collect::<Result<_, _>>()?)),
            silences: Durable::load(records, keys::SILENCES)?,
            latest: ArcSwapOption::empty(),
            guests: Mutex::new(guests.collect::<Result<_, _>>()?),
            token_use: TokenUse::load(records)?,
            consoles: Consoles::default(),
        })
    }

    /// Returns the last pass's snapshot, unless the monitor has stalled.
    pub(crate) fn recent(&self) -> Option<Arc<Snapshot>> {
        self.latest.load_full().filter(|it| it.taken.elapsed() < PASS_AGE_MAX)
    }

    pub(crate) fn clear(&self) {
        self.tracker.store(Arc::default());
        self.silences.clear();
        self.latest.store(None);
        lock(&self.guests).clear();
        self.token_use.clear();
    }
}
