//! The recorded cases of hook directories, paginated: a caller repeats the request until there are no more.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_core::{
    names::NodeName,
    rehearse::{HookCase, cases_of},
};
use muster_host::error_chain;
use muster_proto::{convert::fields, v1};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{hook_runs::blocking, permits::in_turn};
use crate::store::ArchivedJobs;

/// A part ends when it has so many bytes, or took so long: it uses a processor that the master may need.
const PART_BYTES: usize = 4 * 1024 * 1024;
const PART_TIME: Duration = Duration::from_secs(1);
/// What the names of files with facts begin with.
const FACT: &str = "ssconf_";
/// Callers at once for whom jobs are read; others wait.
static READERS: Semaphore = Semaphore::const_new(2);

/// Which cases are asked for.
struct Filter {
    job: Option<u64>,
    since_ms: u64,
    directory: Option<String>,
    node: Option<NodeName>,
}

impl Filter {
    fn apply(&self, mut case: HookCase) -> Option<HookCase> {
        if self.directory.as_ref().is_some_and(|directory| *directory != case.directory) {
            return None;
        }
        case.nodes.retain(|node, _| self.node.as_ref().is_none_or(|wanted| wanted == node));
        (!case.nodes.is_empty()).then_some(case)
    }
}

pub(super) async fn list(
    store: PathBuf,
    data_dir: PathBuf,
    request: v1::ListHookCasesRequest,
) -> Result<v1::ListHookCasesResponse, Status> {
    let invalid = |error| Status::invalid_argument(error_chain(&error));
    let filter = Filter {
        job: request.job_id,
        since_ms: request.since_ms.unwrap_or_default(),
        directory: request.directory,
        node: request.node.map(|name| fields::node("node", &name)).transpose().map_err(invalid)?,
    };
    let below = match (request.before_job, request.job_id) {
        (Some(before), _) => before,
        (None, Some(job)) => job.saturating_add(1),
        (None, None) => u64::MAX,
    };
    let read = blocking(move || {
        let mut part = part(store, below, &filter)?;
        if part.next_before_job.is_none() {
            part.data = facts(&data_dir);
        }
        Ok(part)
    });
    in_turn(&READERS, read).await?
}

/// What scripts find in their data directory, as this host's node has it.
fn facts(data_dir: &Path) -> HashMap<String, String> {
    let files = fs::read_dir(data_dir).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok().filter(|name| name.starts_with(FACT))?;
        Some((name, fs::read_to_string(entry.path()).ok()?))
    });
    files.collect()
}

fn part(store: PathBuf, below: u64, filter: &Filter) -> Result<v1::ListHookCasesResponse, Status> {
    let unreadable = |error| Status::data_loss(error_chain(&error));
    let mut jobs = ArchivedJobs::open(&store).map_err(unreadable)?.below(below);
    let (begin, mut bytes) = (Instant::now(), 0);
    let mut answer = v1::ListHookCasesResponse::default();
    while let Some(job) = jobs.next_job().map_err(unreadable)? {
        if job.submission.context.now_ms < filter.since_ms || filter.job.is_some_and(|id| id != job.id()) {
            break;
        }
        let cases = cases_of(&job).into_iter().filter_map(|case| filter.apply(case));
        for case in cases {
            let texts =
                case.env.iter().chain(case.files.iter().map(|(name, text)| (name.as_str(), text.as_str())));
            bytes += texts.map(|(name, text)| name.len() + text.len()).sum::<usize>();
            answer.cases.push(case.into());
        }
        if bytes >= PART_BYTES || begin.elapsed() >= PART_TIME {
            answer.next_before_job = Some(job.id());
            break;
        }
    }
    Ok(answer)
}
