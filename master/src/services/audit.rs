//! `gnt-cluster audit`: searches the audit trail on a connection of its own, so that no job waits for it.

use std::path::{Path, PathBuf};

use muster_core::access::Caller;
use muster_host::error_chain;
use muster_proto::v1::{self, SearchAuditRequest, SearchAuditResponse};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::permits::in_turn;
use crate::{
    leader::cluster_handle::ClusterHandle,
    store::{
        Reader, StoreError,
        audit::{Entry, Trail},
    },
};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 10_000;
const RESULTS: [&str; 4] = ["success", "error", "canceled", "refused"];
/// A search that finds nothing reads the whole trail.
static SEARCHES: Semaphore = Semaphore::const_new(2);

pub(super) async fn search(
    handle: &ClusterHandle,
    store: PathBuf,
    wanted: SearchAuditRequest,
) -> Result<SearchAuditResponse, Status> {
    let limit = match usize::try_from(wanted.limit) {
        Ok(0) => LIMIT_DEFAULT,
        Ok(limit @ ..=LIMIT_MAX) => limit,
        Ok(_) | Err(_) => {
            return Err(Status::invalid_argument(format!("the limit {} is above {LIMIT_MAX}", wanted.limit)));
        }
    };
    if let Some(result) = wanted.result.as_deref().filter(|it| !RESULTS.contains(it)) {
        return Err(Status::invalid_argument(format!(
            "there is no result {result:.80}: expected {}",
            RESULTS.join(", ")
        )));
    }
    handle.cluster()?;
    handle.store_is_written().await?;
    let found =
        in_turn(&SEARCHES, async move { spawn_blocking(move || read(&store, &wanted, limit)).await }).await?;
    found
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(|error| Status::data_loss(error_chain(&error)))
}

fn read(store: &Path, wanted: &SearchAuditRequest, limit: usize) -> Result<SearchAuditResponse, StoreError> {
    let store = Reader::open(store)?;
    let (mut trail, mut entries) = (Trail::open(&store)?, Vec::new());
    while let Some(entry) = trail.next_entry()? {
        match matches(wanted, &entry) {
            true if entries.len() == limit => return Ok(SearchAuditResponse { entries, has_more: true }),
            true => entries.push(to_wire(entry)),
            false => {}
        }
    }
    Ok(SearchAuditResponse { entries, has_more: false })
}

fn is_user(caller: &Caller, user: &str) -> bool {
    let is_named =
        [caller.subject(), caller.owner()].iter().any(|it| it.name == user || it.to_string() == user);
    is_named || caller.login_user == user.strip_prefix("local:").unwrap_or(user)
}

fn matches(wanted: &SearchAuditRequest, entry: &Entry) -> bool {
    let has = |field: &String, part: &String| field.to_lowercase().contains(&part.to_lowercase());
    let of_caller = entry.caller.iter().flat_map(|it| [&it.name, &it.address, &it.gateway, &it.login_user]);
    let mut fields = of_caller.chain([
        &entry.address,
        &entry.action,
        &entry.target,
        &entry.project,
        &entry.result,
        &entry.detail,
    ]);
    let exact =
        [(&wanted.project, &entry.project), (&wanted.target, &entry.target), (&wanted.result, &entry.result)];
    wanted.before.is_none_or(|before| entry.number < before)
        && (wanted.since_ms.unwrap_or(0)..=wanted.until_ms.unwrap_or(u64::MAX)).contains(&entry.time_ms)
        && exact.iter().all(|(wanted, field)| wanted.as_ref().is_none_or(|wanted| wanted == *field))
        && wanted.user.as_ref().is_none_or(|user| entry.caller.as_ref().is_some_and(|it| is_user(it, user)))
        && wanted.action.as_ref().is_none_or(|part| has(&entry.action, part))
        && wanted.text.as_ref().is_none_or(|part| fields.any(|field| has(field, part)))
}

fn to_wire(entry: Entry) -> v1::AuditEntry {
    let Entry { number, time_ms, caller, address, action, target, project, result, detail, job, event: _ } =
        entry;
    let caller = Some(caller.as_ref().map_or(v1::Caller { address, ..v1::Caller::default() }, Into::into));
    v1::AuditEntry { number, time_ms, caller, action, target, project, result, detail, job }
}
