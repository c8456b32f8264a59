//! The inputs of the expiry checks that are not in the configuration: the last use of each API token, and the dates of the
//! web consoles' certificates.

use std::{
    collections::BTreeMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use muster_core::model::Cluster;
use muster_host::lock;
use muster_proto::v1;
use tonic::Status;

use super::durable::Durable;
use crate::{
    leader::cluster_handle::ClusterHandle,
    store::{Records, ValueError, keys},
};

/// A token's use is recorded at most this often, so that a busy token causes few commits.
const USE_STEP_MS: u64 = 86_400_000;
/// A console reports every 20 s. One that is silent for this long has been stopped.
const REPORT_AGE_MAX: Duration = Duration::from_secs(120);
const CONSOLES_MAX: usize = 100;

/// Times in milliseconds since 1970, by the hash of a token's secret.
type Uses = BTreeMap<String, u64>;

/// The last use of each API token.
pub(crate) struct TokenUse {
    stored: Durable<Uses>,
    unsaved: Mutex<Uses>,
    /// Exact, for the time of this master.
    seen: Mutex<Uses>,
}

impl TokenUse {
    pub(super) fn load(records: &Records) -> Result<Self, ValueError> {
        Ok(TokenUse {
            stored: Durable::load(records, keys::TOKEN_USE)?,
            unsaved: Mutex::default(),
            seen: Mutex::default(),
        })
    }

    pub(crate) fn last_ms(&self, hash: &str) -> Option<u64> {
        let seen = lock(&self.seen).get(hash).copied();
        seen.or_else(|| self.recorded_ms(hash))
    }

    fn recorded_ms(&self, hash: &str) -> Option<u64> {
        let unsaved = lock(&self.unsaved).get(hash).copied();
        unsaved.or_else(|| self.stored.get().get(hash).copied())
    }

    /// Notes the use of a token that exists.
    pub(crate) fn note(&self, hash: &str, now_ms: u64) {
        lock(&self.seen).insert(hash.to_owned(), now_ms);
        if self.recorded_ms(hash).is_none_or(|last_ms| last_ms.abs_diff(now_ms) >= USE_STEP_MS) {
            lock(&self.unsaved).insert(hash.to_owned(), now_ms);
        }
    }

    /// Commits the new uses, if there are any, and drops those of removed tokens.
    pub(crate) async fn save(&self, handle: &ClusterHandle, cluster: &Cluster) -> Result<(), Status> {
        let saving = lock(&self.unsaved).clone();
        if saving.is_empty() || (handle.no_majority)().is_some() {
            return Ok(());
        }
        let change = |uses: &mut Uses| {
            uses.extend(saving.clone());
            uses.retain(|hash, _| cluster.access.token(hash).is_some());
            Ok(())
        };
        self.stored.update(handle, change).await?;
        // A token that is newer than this configuration stays for the next commit.
        let latest = handle.cluster()?;
        let stored = self.stored.get();
        lock(&self.seen).retain(|hash, _| latest.access.token(hash).is_some());
        lock(&self.unsaved)
            .retain(|hash, at_ms| latest.access.token(hash).is_some() && stored.get(hash) != Some(at_ms));
        Ok(())
    }

    pub(super) fn clear(&self) {
        self.stored.clear();
        lock(&self.unsaved).clear();
        lock(&self.seen).clear();
    }
}

/// The server certificates that running consoles have reported to this master, by `HOST:PORT`.
#[derive(Default)]
pub(crate) struct Consoles(Mutex<BTreeMap<String, (Instant, v1::CertificateDates)>>);

impl Consoles {
    pub(crate) fn report(&self, server: String, dates: v1::CertificateDates) -> Result<(), Status> {
        let mut all = lock(&self.0);
        all.retain(|_, (reported, _)| reported.elapsed() < REPORT_AGE_MAX);
        if all.len() >= CONSOLES_MAX && !all.contains_key(&server) {
            return Err(Status::resource_exhausted(format!(
                "{CONSOLES_MAX} consoles already report their certificates"
            )));
        }
        all.insert(server, (Instant::now(), dates));
        Ok(())
    }

    pub(crate) fn reported(&self) -> BTreeMap<String, v1::CertificateDates> {
        let all = lock(&self.0);
        let recent = all.iter().filter(|(_, (reported, _))| reported.elapsed() < REPORT_AGE_MAX);
        recent.map(|(server, (_, dates))| (server.clone(), *dates)).collect()
    }
}
