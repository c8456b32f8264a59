//! Metrics of open problems.

use std::collections::BTreeMap;

use muster_client::Master;
use muster_proto::v1::{GetStatusRequest, ProblemState};

use super::{Page, ask_master};
use crate::answer::Refusal;

pub(super) async fn add(page: &mut Page, master: &Master) -> Result<(), Refusal> {
    let get = |master: Master| async move { master.health().get_status(GetStatusRequest {}).await };
    let status = ask_master(master, get).await?;
    let mut counts = BTreeMap::<_, u32>::new();
    for problem in status.problems.iter().filter(|it| it.state() != ProblemState::Clearing) {
        if let Some(found) = &problem.finding {
            *counts
                .entry((&found.code, found.severity(), problem.silenced_until_ms.is_some()))
                .or_default() += 1;
        }
    }
    page.head("problems", "gauge", "Number of pending and open problems, without their consequences.");
    for ((code, severity, silenced), count) in counts {
        page.line(
            "problems",
            &[("code", code), ("severity", severity), ("silenced", &silenced.to_string())],
            count,
        );
    }
    Ok(())
}
