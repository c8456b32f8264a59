//! The findings of `gnt-cluster verify` about the copies (hook rule C8).

use std::{collections::BTreeSet, time::Duration};

use muster_core::{
    hooks::HookOrigin, model::Cluster, names::NodeName, problems::Finding, text::counted, verify::VerifyCode,
};
use tokio::time::timeout;

use super::{
    manager::HookCopies,
    round::{Knowledge, is_supported},
};

const CHECK_LIMIT: Duration = Duration::from_secs(30);

/// The result of checking the copies.
#[derive(Default)]
pub(crate) struct CopyFindings {
    pub(crate) findings: Vec<Finding>,
    pub(crate) advice: Vec<String>,
}

fn of_node(node: &NodeName, text: String) -> Finding {
    Finding::warning("node", node.to_string(), VerifyCode::NodeHooks, text)
}

fn of_cluster(cluster: &Cluster, text: String) -> Finding {
    Finding::warning("cluster", cluster.name.to_string(), VerifyCode::NodeHooks, text)
}

/// Brings the copies up to date, and checks them on the candidates in `reached`.
pub(crate) async fn check(
    copies: &HookCopies,
    cluster: &Cluster,
    reached: &BTreeSet<NodeName>,
) -> CopyFindings {
    let mut found = CopyFindings::default();
    if !is_supported(&copies.handle, cluster) {
        return found;
    }
    let checked = timeout(CHECK_LIMIT, check_all(copies, cluster, reached, &mut found)).await;
    if checked.is_err() {
        let text = format!(
            "the copies of the master's hook scripts were not checked within {} s",
            CHECK_LIMIT.as_secs()
        );
        found.findings.push(of_cluster(cluster, text));
    }
    found
}

async fn check_all(
    copies: &HookCopies,
    cluster: &Cluster,
    reached: &BTreeSet<NodeName>,
    found: &mut CopyFindings,
) {
    // Held throughout, so that no node is judged between a commit and the transfer of its files.
    let mut known = copies.known.lock().await;
    // These nodes then get the record again, and find the files that they have lost.
    known.nodes.retain(|name, _| !reached.contains(name));
    copies.round(&mut known).await;
    let origins = copies.origins.record.get().copied();
    check_origins(cluster, &origins, &known, found);
    for name in reached {
        if !cluster.nodes.get(name).is_some_and(|node| node.master_candidate) {
            continue;
        }
        let Ok(client) = copies.handle.nodes.node(name) else { continue };
        match client.check_hook_copies().await {
            Ok(answer) => {
                for text in answer.errors {
                    found.findings.push(Finding { error: true, ..of_node(name, text) });
                }
                for text in answer.warnings {
                    found.findings.push(of_node(name, text));
                }
                for text in answer.advice {
                    found.advice.push(format!("on {name}, {text}"));
                }
            }
            Err(_) if origins.is_empty() => {}
            Err(error) => {
                found
                    .findings
                    .push(of_node(name, format!("its copies of hook scripts were not checked: {error}")));
            }
        }
    }
}

/// Adds what the master itself knows after a round.
fn check_origins(cluster: &Cluster, origins: &[HookOrigin], known: &Knowledge, found: &mut CopyFindings) {
    for (name, poll) in &known.polls {
        match poll {
            Ok(omitted) => {
                for file in omitted {
                    let text =
                        format!("a file in its hooks_dir is not copied to the master candidates: {file}");
                    found.findings.push(of_node(name, text));
                }
            }
            Err(why) => {
                let text = format!("its hook scripts cannot be copied to the master candidates: {why}");
                found.findings.push(of_node(name, text));
            }
        }
    }
    if origins.is_empty() {
        return;
    }
    for (name, why) in &known.failures {
        found.findings.push(of_node(name, format!("its copies of hook scripts cannot be updated: {why}")));
    }
    for origin in origins {
        let name = &origin.name;
        let is_replaced = known.nodes.get(name).is_some_and(|node| node.held.id != origin.id);
        let why = match cluster.nodes.get(name) {
            None => "has left the cluster",
            Some(node) if !node.master_candidate => "is no longer a master candidate",
            Some(_) if is_replaced => "has been reinstalled or added again",
            Some(_) => continue,
        };
        let scripts = match origin.scripts.len() {
            0 => "the hooks' data files".to_owned(),
            count => counted(count, "hook script"),
        };
        let text = format!(
            "the master candidates keep copies of {scripts} from {name}, which {why}: install what you need on the master, then run gnt-hooks forget {name}"
        );
        found.findings.push(of_cluster(cluster, text));
    }
}
