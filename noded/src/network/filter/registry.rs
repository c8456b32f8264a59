//! Keeps the kernel's tables equal to the filters of this daemon's tap devices.

use std::{collections::BTreeMap, sync::LazyLock, time::Duration};

use muster_core::spec::NicSpec;
use muster_host::{lock, tasks};
use tokio::{
    sync::{Mutex, watch::Sender},
    time::sleep,
};
use uuid::Uuid;

use super::rules;
use crate::network::{
    nft::{self, NftError, Session},
    tap::Device,
};

/// Interval between checks of the tables and the devices.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
/// Before the usual priorities of a site's chains, which might forward a frame. The persistent table counts the drops.
const PERSISTENT_PRIORITY: i32 = -1000;
const OWNED_PRIORITY: i32 = -999;

/// The filtered devices with their rules, by index.
type Filters = BTreeMap<u32, (Device, String)>;

/// The filters that should apply. Only the holder of [`TABLES`] changes them; a NIC without a filter never waits for it.
static FILTERS: std::sync::Mutex<Filters> = std::sync::Mutex::new(BTreeMap::new());
static TABLES: LazyLock<Mutex<Tables>> = LazyLock::new(Mutex::default);
static LAST_ERROR: std::sync::Mutex<Option<String>> = std::sync::Mutex::new(None);

/// The state of this daemon's tables in the kernel.
#[derive(Default)]
struct Tables {
    /// Tells apart the daemons that share a network namespace.
    node: String,
    owned: Option<Session>,
    /// The persistent table as nft listed it after the last load.
    listing: Option<String>,
    /// The generation of the host's ruleset at which that listing was last confirmed.
    generation: Option<u32>,
}

fn chains(filters: &Filters, priority: i32) -> String {
    let devices = filters
        .iter()
        .map(|(index, (device, rules))| rules::device_chain(device.name(), *index, priority, rules));
    devices.fold(rules::SHARED_CHAINS.to_owned(), |all, chain| all + &chain)
}

fn has_removed_device(filters: &Filters) -> bool {
    filters.values().any(|(device, _)| device.is_gone())
}

impl Tables {
    /// Returns the persistent table's name, with room for a suffix within the kernel's 255 bytes.
    fn name(&self) -> String {
        format!("muster-{:.200}", self.node)
    }

    /// Replaces all filters. After a failure the previous ones still apply.
    async fn load(&mut self, mut filters: Filters) -> Result<(), NftError> {
        let owned = loop {
            filters.retain(|_, (device, _)| !device.is_gone());
            match self.write(&filters).await {
                // Older kernels refuse a chain for a device that has just been removed. Each round has fewer devices.
                Err(_) if has_removed_device(&filters) => {}
                written => break written?,
            }
        };
        *lock(&FILTERS) = filters;
        let outdated = std::mem::replace(&mut self.owned, owned);
        (self.listing, self.generation) = (None, None);
        self.listing = self.list().await.ok();
        if let Some(table) = outdated {
            table.end().await;
        }
        Ok(())
    }

    async fn write(&self, filters: &Filters) -> Result<Option<Session>, NftError> {
        let name = self.name();
        // Only an existing table can be deleted.
        let removal = format!("add table netdev {name}\ndelete table netdev {name}\n");
        if filters.is_empty() {
            return nft::load(&removal).await.map(|()| None);
        }
        let unused = format!("{name}-owned-{:08x}", Uuid::new_v4().as_fields().0);
        let mut owner = Session::start()?;
        owner
            .run(&format!("table netdev {unused} {{\nflags owner{}}}", chains(filters, OWNED_PRIORITY)))
            .await?;
        nft::load(&format!("{removal}table netdev {name} {{{}}}\n", chains(filters, PERSISTENT_PRIORITY)))
            .await?;
        Ok(Some(owner))
    }

    /// Lists the persistent table without its counters.
    async fn list(&self) -> Result<String, NftError> {
        nft::run(&["--stateless", "list", "table", "netdev", &self.name()]).await
    }

    fn has_owned(&mut self) -> bool {
        self.owned.as_mut().is_some_and(Session::is_running)
    }

    async fn has_persistent(&mut self) -> bool {
        let now = nft::generation();
        let is_intact = (now.is_some() && now == self.generation)
            || self.list().await.is_ok_and(|listing| Some(listing) == self.listing);
        self.generation = now.filter(|_| is_intact);
        is_intact
    }

    /// Restores missing or altered tables, and drops the chains of removed devices. Returns a description of a failure.
    async fn repair(&mut self) -> Option<String> {
        let filters = lock(&FILTERS).clone();
        if filters.is_empty()
            || (!has_removed_device(&filters) && self.has_owned() && self.has_persistent().await)
        {
            return None;
        }
        let error = self.load(filters).await.err()?;
        let risk = match self.has_owned() {
            true => "guests stay filtered while the node daemon runs",
            false => "guests may be unfiltered",
        };
        let is_needed = lock(&FILTERS).values().any(|(device, _)| !device.is_gone());
        is_needed.then(|| format!("cannot restore the spoof filter ({risk}): {error}"))
    }
}

/// Puts the filters of some NICs into a map, and returns whether that has changed it.
fn update(filters: &mut Filters, nics: &[(Device, NicSpec)]) -> bool {
    let mut has_changed = false;
    for (device, nic) in nics {
        let rules = rules::of_nic(nic);
        has_changed |= filters.get(&device.index()).map(|(_, rules)| rules) != rules.as_ref();
        match rules {
            Some(rules) => filters.insert(device.index(), (device.clone(), rules)),
            None => filters.remove(&device.index()),
        };
    }
    has_changed
}

/// Installs, changes or removes the filters of some devices. After a failure they are filtered as before.
pub(in crate::network) async fn set(nics: &[(Device, NicSpec)]) -> Result<(), NftError> {
    if !update(&mut lock(&FILTERS).clone(), nics) {
        return Ok(());
    }
    let mut tables = TABLES.lock().await;
    let mut filters = lock(&FILTERS).clone();
    update(&mut filters, nics);
    tables.load(filters).await
}

/// Takes over the filters of an earlier daemon's guests, before any other change.
pub(in crate::network) async fn adopt(node: &str, nics: &[(Device, NicSpec)]) {
    let mut tables = TABLES.lock().await;
    tables.node = node.to_owned();
    update(&mut lock(&FILTERS), nics);
    record(tables.repair().await);
}

/// Records the outcome of a repair, and returns whether it differs from the previous one.
fn record(error: Option<String>) -> bool {
    let previous = std::mem::replace(&mut *lock(&LAST_ERROR), error.clone());
    match (&previous, &error) {
        (None, Some(error)) => tracing::error!("{error}"),
        (Some(_), None) => tracing::info!("restored the spoof filter"),
        (None, None) | (Some(_), Some(_)) => {}
    }
    previous != error
}

/// Returns why the last repair failed.
pub(crate) fn last_error() -> Option<String> {
    lock(&LAST_ERROR).clone()
}

/// Repairs the tables for as long as the daemon runs, and signals each change of [`last_error`].
pub(crate) async fn watch(changes: Sender<()>) {
    loop {
        sleep(WATCH_PERIOD).await;
        if record(TABLES.lock().await.repair().await) {
            changes.send_replace(());
        }
        tasks::pass();
    }
}
