//! Checks that a master could start from a set of records, before a migration or a restore changes anything.

use muster_core::hooks::HookOrigins;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    driver::QueueState,
    leader::{
        guests::watcher::Attempts,
        hosts::{
            enrol::{PendingHost, Token},
            hookset::HookSetRecord,
            host_facts::StoredFacts,
        },
        reconcile::Timer,
    },
    pki::{ca::Issued, cluster_keys::ClusterKeys},
    store::{ClusterRecordError, Records, ValueError, cluster_from, decode, jobs_from, keys, with_prefix},
};

/// Decodes every live record that a starting master reads.
pub(crate) fn check_records(records: &Records) -> Result<(), ClusterRecordError> {
    cluster_from(records)?;
    jobs_from(records)?;
    for counter in [keys::GENERATION, keys::NEXT_JOB, keys::ALIVE] {
        check::<u64>(records, counter)?;
    }
    check::<QueueState>(records, keys::QUEUE)?;
    check::<HookSetRecord>(records, keys::HOOK_SET)?;
    check::<HookOrigins>(records, keys::HOOK_ORIGINS)?;
    check::<ClusterKeys>(records, keys::CLUSTER_KEYS)?;
    check::<StoredFacts>(records, keys::HOST_FACTS)?;
    check::<Timer>(records, keys::WATCHER_PAUSE)?;
    check::<Attempts>(records, keys::RESTART)?;
    check::<Token>(records, keys::TOKEN)?;
    check::<PendingHost>(records, keys::PENDING)?;
    Ok(check::<Issued>(records, keys::ISSUED)?)
}

fn check<T: Serialize + DeserializeOwned>(records: &Records, prefix: &str) -> Result<(), ValueError> {
    with_prefix(records, prefix).try_for_each(|(key, text)| decode::<T>(key, text).map(drop))
}
