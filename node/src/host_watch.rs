//! Refreshes this host's facts at daemon start, every minute, and on the master's request. The master is notified of a
//! change immediately, and hourly if nothing has changed.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use muster_core::facts::NodeFacts;
use muster_host::{PciMap, lock, tasks, wall_clock_ms};
use muster_proto::{convert::host::host_facts, v1};
use tokio::{
    sync::{Notify, OwnedMutexGuard},
    time::{sleep, timeout},
};

use crate::{
    host_qemu::{Qemu, QemuFiles},
    host_read,
};

/// How often the host is looked at. A look reads some small files.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// What has not changed counts as looked at anew after this.
const COLLECT_INTERVAL: Duration = Duration::from_secs(3600);
/// A look takes no longer: a device that hangs is waited for in the background, by one thread.
const LOOK_LIMIT: Duration = Duration::from_secs(10);
/// A master that asks waits no longer; it gets what was known before. Below its own limit for a fresh state.
const REFRESH_LIMIT: Duration = Duration::from_secs(2);

/// What was found.
#[derive(Debug, Clone)]
struct HostReading {
    facts: NodeFacts,
    collected_ms: u64,
    at: Instant,
}

/// The most recently read host facts.
#[derive(Debug)]
pub(crate) struct HostWatch {
    root: PathBuf,
    runs_guests: bool,
    qemu: Qemu,
    pci_devices: PciMap,
    known: Mutex<Option<HostReading>>,
    /// Told when the next look is not to be waited for.
    wake: Notify,
    /// One look at a time; held by the thread that looks, for as long as it hangs.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl HostWatch {
    /// Nothing is known before the first look. `root` is the host's root directory as this process sees it.
    pub(crate) fn new(root: PathBuf, runs_guests: bool) -> Self {
        HostWatch {
            root,
            runs_guests,
            qemu: Qemu::default(),
            pci_devices: PciMap::default(),
            known: Mutex::default(),
            wake: Notify::new(),
            turn: Default::default(),
        }
    }

    /// Makes it count these devices too.
    pub(crate) fn offering(self, pci_devices: PciMap) -> Self {
        HostWatch { pci_devices, ..self }
    }

    /// What was found last, for the wire.
    pub(crate) fn told(&self) -> Option<v1::HostFacts> {
        self.known().as_ref().map(|known| host_facts(&known.facts, known.collected_ms))
    }

    /// Looks; whether there is something that the master does not know. `asked` says that what was found counts as new
    /// whether it is or not.
    async fn look(&self, asked: bool) -> bool {
        let Ok(Some((turn, mut facts, files))) = timeout(LOOK_LIMIT, self.read()).await else {
            tracing::warn!("cannot read this host's facts within {LOOK_LIMIT:?}");
            return false;
        };
        if let Some(files) = files {
            let found = self.qemu.ask(files).await;
            (facts.hypervisors, facts.qemu_version) = (found.hypervisors, found.version);
            facts.missing_programs = found.missing_programs;
        }
        let is_news = self.found(facts.bounded(), asked);
        drop(turn);
        is_news
    }

    async fn read(&self) -> Option<(OwnedMutexGuard<()>, NodeFacts, Option<QemuFiles>)> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let (root, runs_guests, offered) = (self.root.clone(), self.runs_guests, self.pci_devices.clone());
        let read = tokio::task::spawn_blocking(move || {
            let files = runs_guests.then(QemuFiles::look);
            (turn, NodeFacts { pci_devices: offered.counts(&root), ..host_read::host(&root) }, files)
        });
        read.await.ok()
    }

    fn found(&self, facts: NodeFacts, asked: bool) -> bool {
        let mut slot = self.known();
        let old = slot.as_ref();
        let is_news = old.is_none_or(|old| old.facts != facts || old.at.elapsed() >= COLLECT_INTERVAL);
        if is_news || asked {
            *slot = Some(HostReading { facts, collected_ms: wall_clock_ms(), at: Instant::now() });
        }
        is_news || asked
    }

    /// Looks because the master asks.
    pub(crate) async fn refresh(&self) {
        if timeout(REFRESH_LIMIT, self.look(true)).await.is_err() {
            tracing::warn!("cannot read this host's facts within {REFRESH_LIMIT:?}");
        }
    }

    /// Has the host looked at soon: who begins to listen wants to hear how it is now.
    pub(crate) fn look_soon(&self) {
        self.wake.notify_one();
    }

    /// Looks again and again, and says when something changed.
    pub(crate) async fn run(&self, changed: impl Fn()) {
        loop {
            tasks::pass();
            if self.look(false).await {
                changed();
            }
            tokio::select! {
                () = sleep(LOOK_INTERVAL) => {}
                () = self.wake.notified() => {}
            }
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Option<HostReading>> {
        lock(&self.known)
    }
}

/// Looks once, for a host that asks to join.
pub(crate) async fn look_once(root: PathBuf, runs_guests: bool) -> Option<v1::HostFacts> {
    let watch = HostWatch::new(root, runs_guests);
    watch.look(true).await;
    watch.told()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_change_is_news_and_a_second_look_is_not() {
        let root = tempfile::tempdir().unwrap();
        let etc = root.path().join("etc");
        fs::create_dir(&etc).unwrap();
        let watch = HostWatch::new(root.path().to_owned(), false);
        assert!(watch.told().is_none());
        assert!(watch.look(false).await, "the first look");
        assert!(!watch.look(false).await);
        fs::write(etc.join("os-release"), "ID=debian\n").unwrap();
        assert!(watch.look(false).await);
        let told = watch.told().unwrap();
        assert_eq!((told.os_name.as_str(), told.hypervisors.len()), ("debian", 0));
        assert!(told.collected_ms > 0);
        // While one thread hangs, no second one is made.
        let hanging = Arc::clone(&watch.turn).lock_owned().await;
        assert!(timeout(Duration::from_millis(50), watch.look(true)).await.is_err());
        drop(hanging);
        watch.refresh().await;
        assert!(watch.told().unwrap().collected_ms >= told.collected_ms);
        assert!(
            look_once(root.path().to_owned(), true).await.unwrap().hypervisors.contains(&"fake".to_owned())
        );
    }
}
