//! One verification: collects the state of the nodes and runs every check on it.

use std::collections::BTreeSet;

use muster_core::{problems::Finding, upkeep, verify::VerifyCode};
use muster_proto::v1;
use tonic::Status;

use super::{
    exports::ExportReports,
    hook_sets::hook_set_findings,
    hooks::{hooks_findings, recovery_findings, without_copies},
    secure_boot::SecureBootReports,
};
use crate::{
    leader::{
        guests::running_guests::RunningGuests,
        health::{
            checks::{Busy, advice, check},
            loss_rehearsal::blocking_guards,
            volumes::PoolReports,
        },
        hosts::{hook_copies, hookset},
        state::LeaderState,
    },
    services::{images::image_findings, query::node_hooks},
};

pub(super) struct Examined {
    pub(super) response: v1::VerifyResponse,
    /// The findings of the checks that call the nodes.
    pub(super) deep: Vec<Finding>,
}

/// Checks everything; asks all nodes, one wait in all.
///
/// # Errors
/// When there is no cluster here, or it is destroyed meanwhile.
pub(super) async fn examine(term: &LeaderState) -> Result<Examined, Status> {
    crate::leader::guests::comparison::confirm_now(&term.handle).await?;
    let before = term.handle.cluster()?;
    let busy = Busy::begin(&term.handle.view);
    let online: Vec<_> = before.nodes.values().filter(|node| !node.offline).collect();
    let names: Vec<_> = online.iter().map(|node| node.name.clone()).collect();
    // Those that are silent are waited for here, and not again.
    let live = term.handle.nodes.refresh_live(&names).await;
    term.forget_old_keys().await;
    let reached: BTreeSet<_> =
        live.into_iter().filter(|(_, answer)| answer.is_ok()).map(|(name, _)| name).collect();
    let copies = hook_copies::check(&term.hook_copies, &before, &reached).await;
    let asked = online.iter().filter(|node| reached.contains(&node.name));
    let hooks = futures::future::join_all(asked.map(|node| node_hooks(&term.handle, node))).await;
    let sets = hookset::compare(&term.hook_sets, &before, Some(&reached)).await;
    let images = image_findings(&term.handle, &reached).await;
    let exports = ExportReports::collect(&term.handle, &before, &reached).await;
    let pools = PoolReports::collect(term, &before, &reached, |_| true).await;
    let secure_boot = SecureBootReports::collect(&term.handle, &before, &reached, &busy).await;
    let rehearsed =
        if reached.len() == names.len() { blocking_guards(term, &before).await } else { Ok(Vec::new()) };
    let cluster = term.handle.cluster()?;
    let mut finished = Vec::new();
    for id in busy.finished_since(&term.handle.view) {
        finished.extend(term.handle.finished_job(id).await?);
    }
    let busy = busy.end(&term.handle.view, finished, &before, &cluster);
    let running = RunningGuests::new(&term.handle, &cluster);
    let mut findings = check(term, &cluster, &running, &busy, |node| names.contains(node));
    // The client runs the site's checks itself.
    let failed = term.upkeep.checks.get().findings(&cluster);
    findings.all.extend(failed.into_iter().filter(|it| it.code != VerifyCode::ClusterVerify));
    let shallow = findings.all.len();
    hook_set_findings(&cluster, &sets, &mut findings);
    exports.findings(&term.handle, &cluster, &busy, &mut findings);
    term.lost_volumes.update(pools.verdicts(|volume| busy.has_file(volume)), &cluster);
    pools.findings(&cluster, &busy, &mut findings);
    for hooks in hooks {
        hooks_findings(&without_copies(hooks), &mut findings);
    }
    findings.all.extend(copies.findings);
    let mut advice = advice(term, &cluster, &running);
    advice.extend(copies.advice);
    advice.extend(recovery_findings(rehearsed, &mut findings));
    advice.extend(secure_boot.findings(&cluster, &mut findings));
    advice.extend(upkeep::advice(&cluster));
    findings.all.extend(images);
    let deep = findings.all[shallow..].to_vec();
    findings.all.sort_by_key(|finding| !finding.error);
    let response = v1::VerifyResponse {
        findings: findings.all.iter().map(Into::into).collect(),
        advice,
        nodes_checked: u32::try_from(names.len()).unwrap_or(u32::MAX),
        instances_checked: u32::try_from(cluster.instances.len()).unwrap_or(u32::MAX),
    };
    Ok(Examined { response, deep })
}
