//! The write guards that this node holds, one file each.
//!
//! A guard outlasts its mirror, its guest and this daemon. While it is held, nothing may let a guest complete a write
//! without the replica, or overwrite the replica: such code awaits [`Guards::release`] first.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use muster_core::recovery::{Guard, GuardReport};
use muster_host::remove_file_durably;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::timeout};
use uuid::Uuid;

use super::refused;
use crate::{
    hypervisor::{
        HypervisorError,
        qemu::state::{
            files::file_error,
            record::{read_record, write_record},
        },
    },
    storage::{file_uuid, names},
};

/// How long a call waits for a permit. It covers an election.
const PERMIT_LIMIT: Duration = Duration::from_secs(30);

/// A guard, and the reasons for which this node wants a permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) instance: Uuid,
    pub(crate) disk: Option<Uuid>,
    pub(crate) guard: Guard,
    /// A call is about to end the mirror itself.
    #[serde(skip)]
    is_awaited: bool,
    /// The replica's server does not answer. This ends with its next answer.
    #[serde(skip)]
    pub(crate) is_silent: bool,
    /// The mirror hangs or has failed.
    #[serde(skip)]
    pub(crate) has_failed: bool,
}

impl Held {
    /// Whether its permit must disconnect the replica.
    pub(super) fn needs_cut(&self) -> bool {
        !self.is_awaited || self.is_silent || self.has_failed
    }
}

/// The guards, by replica. [`super::Records`] serializes adding and removing them.
pub(crate) struct Guards {
    folder: PathBuf,
    held: watch::Sender<BTreeMap<Uuid, Held>>,
    changed: Arc<dyn Fn() + Send + Sync>,
}

impl Guards {
    /// Reads all files. A damaged one is an error, because the masters rely on its guard.
    pub(super) fn open(
        folder: PathBuf,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Self, HypervisorError> {
        let mut held = BTreeMap::new();
        for name in names(&folder).map_err(|source| file_error("list", &folder, source))? {
            if let Some(copy) = name.strip_suffix(".guard").and_then(file_uuid) {
                held.extend(read_record(&folder.join(name))?.map(|guard| (copy, guard)));
            }
        }
        Ok(Guards { folder, held: watch::Sender::new(held), changed })
    }

    fn path(&self, copy: Uuid) -> PathBuf {
        self.folder.join(format!("{copy}.guard"))
    }

    pub(crate) fn get(&self, copy: Uuid) -> Option<Held> {
        self.held.borrow().get(&copy).copied()
    }

    /// Lists the replicas whose guards match.
    pub(super) fn find(&self, matches: impl Fn(&Held) -> bool) -> Vec<Uuid> {
        self.held.borrow().iter().filter(|(_, held)| matches(held)).map(|(copy, _)| *copy).collect()
    }

    pub(crate) fn of(&self, instance: Uuid) -> Vec<Uuid> {
        self.find(|held| held.instance == instance)
    }

    pub(crate) fn holds_any(&self, copies: &[Uuid]) -> bool {
        copies.iter().any(|copy| self.get(*copy).is_some())
    }

    /// Takes on a guard in place of an earlier one. It is durable before it is reported.
    pub(super) fn add(
        &self,
        copy: Uuid,
        instance: Uuid,
        disk: Option<Uuid>,
        guard: Guard,
    ) -> Result<(), HypervisorError> {
        let held = Held { instance, disk, guard, is_awaited: false, is_silent: false, has_failed: false };
        let path = self.path(copy);
        write_record(&path, &held).map_err(|source| file_error("write", &path, source))?;
        self.held.send_modify(|all| all.extend([(copy, held)]));
        (self.changed)();
        Ok(())
    }

    pub(super) fn remove(&self, copy: Uuid) {
        // A file that stays costs the next daemon one more permit.
        if let Err(error) = remove_file_durably(&self.path(copy)) {
            tracing::warn!(%copy, %error, "cannot remove the file of a write guard");
        }
        self.held.send_if_modified(|all| all.remove(&copy).is_some());
        (self.changed)();
    }

    /// Changes the reasons for a permit, if the replica has a guard.
    pub(crate) fn update(&self, copy: Uuid, change: impl FnOnce(&mut Held)) {
        let has_changed = self.held.send_if_modified(|all| {
            let before = all.get(&copy).copied();
            all.get_mut(&copy).map(change);
            before.as_ref() != all.get(&copy)
        });
        if has_changed {
            (self.changed)();
        }
    }

    /// Requests permits for those replicas that have a guard, and waits for them.
    pub(crate) async fn release(&self, instance: Uuid, copies: &[Uuid]) -> Result<(), HypervisorError> {
        let mut changes = self.held.subscribe();
        let released = async {
            while self.holds_any(copies) {
                copies.iter().for_each(|copy| self.update(*copy, |held| held.is_awaited = true));
                let _sender_is_here = changes.changed().await;
            }
        };
        timeout(PERMIT_LIMIT, released).await.map_err(|_| {
            let seconds = PERMIT_LIMIT.as_secs();
            refused(instance, format!("the masters granted no degrade permit within {seconds} s"))
        })
    }

    pub(crate) fn report(&self) -> Vec<GuardReport> {
        let report = |(copy, held): (&Uuid, &Held)| GuardReport {
            instance: held.instance,
            replica: *copy,
            guard: held.guard,
            wants_permit: held.is_awaited || held.is_silent || held.has_failed,
        };
        self.held.borrow().iter().map(report).collect()
    }
}
