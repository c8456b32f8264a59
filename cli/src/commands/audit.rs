//! Implementation of `gnt-cluster audit`.

use muster_client::{Master, answer};
use muster_proto::v1::SearchAuditRequest;

use crate::{
    args::{ConnectionFlags, Since, audit::AuditFlags},
    exit::Failure,
    output::{
        audit::{DEFAULT, FIELDS},
        fields::select,
        note, print,
    },
};

/// Entries per call, which keeps a response well below the size limit of a message.
const PAGE_ENTRIES: u32 = 1_000;

pub(super) async fn run(connection: &ConnectionFlags, flags: AuditFlags) -> Result<(), Failure> {
    let AuditFlags { user, project, action, target, result, text, since, until, before, limit, list } = flags;
    let selection = select(FIELDS, DEFAULT, &list)?;
    let (since_ms, until_ms, project) = (since.map(Since::ms), until.map(Since::ms), project.map(Into::into));
    if since_ms.zip(until_ms).is_some_and(|(since, until)| since > until) {
        return Err(Failure::Usage("--since is later than --until".to_owned()));
    }
    let master = Master::connect(connection).await?;
    let mut rest =
        SearchAuditRequest { user, project, action, target, result, text, since_ms, until_ms, before, limit };
    let mut entries = Vec::new();
    loop {
        let request = SearchAuditRequest { limit: rest.limit.min(PAGE_ENTRIES), ..rest.clone() };
        let page = answer(master.access().search_audit(request)).await?;
        rest.limit = rest.limit.saturating_sub(page.entries.len().try_into().unwrap_or(u32::MAX));
        rest.before = page.entries.last().filter(|_| page.has_more).map(|entry| entry.number);
        entries.extend(page.entries);
        if rest.limit == 0 || rest.before.is_none() {
            break;
        }
    }
    print(&selection.render(&entries)?)?;
    if let Some(number) = rest.before {
        note(&format!("note: older entries match too; raise --limit, or continue with --before {number}"));
    }
    Ok(())
}
