//! `gnt-hooks cases`: exports the recorded environments and script results of jobs' hook runs.

use std::collections::BTreeMap;

use muster_client::{Master, answer};
use muster_core::{access::Caller, hooks::OPERATION_VARIABLE, rehearse::HookCase};
use muster_host::error_chain;
use muster_proto::v1::ListHookCasesRequest;
use serde_json::{Value, json};

use crate::{
    args::{CaseFlags, ConnectionFlags, Since},
    exit::Failure,
    output::{access::caller_json, print},
};

/// A reader that fetches recorded cases page by page.
pub(super) struct Recorded {
    master: Master,
    request: Option<ListHookCasesRequest>,
    /// The files in the nodes' `GANETI_DATA_DIR`: there when all cases have come.
    pub(super) data: BTreeMap<String, String>,
}

/// The cases that are meant.
pub(super) fn request(flags: CaseFlags) -> ListHookCasesRequest {
    let CaseFlags { last, job, node } = flags;
    ListHookCasesRequest {
        job_id: job,
        since_ms: job.is_none().then(|| Since::ms(last)),
        node: node.map(Into::into),
        ..ListHookCasesRequest::default()
    }
}

impl Recorded {
    pub(super) fn new(master: Master, request: ListHookCasesRequest) -> Self {
        Recorded { master, request: Some(request), data: BTreeMap::new() }
    }

    /// The next ones, the newest first; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<HookCase>>, Failure> {
        let Some(request) = self.request.take() else { return Ok(None) };
        let part = answer(self.master.hook_runs().list_hook_cases(request.clone())).await?;
        self.data.extend(part.data);
        self.request =
            part.next_before_job.map(|before| ListHookCasesRequest { before_job: Some(before), ..request });
        let unknown =
            |error| Failure::Refused(format!("cannot decode the master's response: {}", error_chain(&error)));
        let cases = part.cases.into_iter().map(HookCase::try_from);
        cases.collect::<Result<_, _>>().map(Some).map_err(unknown)
    }
}

/// Replaces the submitter of a case, in its variables and its operation file.
pub(super) fn with_caller(mut case: HookCase, caller: Option<&Caller>) -> HookCase {
    let Some(caller) = caller else { return case };
    // A job from before 0.3.0 has no project.
    let project = case.env.get("PROJECT").unwrap_or_default().to_owned();
    case.env = case.env.with(caller.env()).set("JOB_USER", caller.job_user()).set("PROJECT", project);
    if let Some(text) = case.files.get_mut(OPERATION_VARIABLE)
        && let Ok(mut file) = serde_json::from_str::<Value>(text)
        && let Some(Value::Object(job)) = file.get_mut("job")
    {
        job.insert("user".to_owned(), caller.job_user().into());
        job.insert("caller".to_owned(), caller_json(&caller.into()));
        *text = file.to_string();
    }
    case
}

/// The format of the file that `gnt-hooks cases` prints and `gnt-hooks rehearse --cases` reads.
pub(super) const CASES_FORMAT: muster_host::JsonFormat = muster_host::JsonFormat { version: 1 };

/// Prints them as one JSON document ([`muster_core::rehearse::RecordedCases`]), a case a line, as they come.
pub(super) async fn cases(connection: &ConnectionFlags, flags: CaseFlags) -> Result<(), Failure> {
    let mut recorded = Recorded::new(Master::connect(connection).await?, request(flags));
    print(&format!("{{\"version\":{},\"cases\":[", CASES_FORMAT.version))?;
    // The last line has no comma, and which one it is shows afterwards.
    let mut last: Option<String> = None;
    while let Some(part) = recorded.next().await? {
        let mut lines = String::new();
        for case in part {
            let case = serde_json::to_string(&case)
                .map_err(|error| Failure::Refused(format!("cannot encode a case as JSON: {error}")))?;
            if let Some(before) = last.replace(case) {
                lines.push_str(&before);
                lines.push_str(",\n");
            }
        }
        print(&lines)?;
    }
    print(&format!("{}\n],\"data\":{}}}", last.unwrap_or_default(), json!(recorded.data)))
}
