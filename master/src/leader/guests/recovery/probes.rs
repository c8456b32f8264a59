//! Observations of a host that may be dead: by witnesses, and in the steps of recovery jobs.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use muster_core::{
    calls::Output,
    model::{Cluster, Node},
    names::NodeName,
    recovery::FREEZE_WAIT_MS,
    text::visible_line,
};
use muster_proto::{
    transport::{WITNESS_LIMIT, probe_host},
    v1,
};
use tokio::time::{sleep, timeout};

use super::silence::Testimony;
use crate::leader::cluster_handle::ClusterHandle;

/// The limit of the last check before a job acts. A live host answers within a round trip.
const RECHECK_LIMIT: Duration = Duration::from_millis(500);
const FENCE_POLL: Duration = Duration::from_millis(100);
const SIGN_CHARS_MAX: usize = 100;

fn addresses(node: &Node) -> Vec<SocketAddr> {
    node.addresses().into_iter().map(|ip| SocketAddr::new(ip, node.port)).collect()
}

/// Whether a host counts as dead once its daemon is. Fake guests do not run without it.
fn ignores_refusals(cluster: &Cluster) -> bool {
    !cluster.hypervisor.boots()
}

/// Asks witnesses for signs of life of a suspect.
pub(super) async fn ask(
    handle: &ClusterHandle,
    cluster: &Cluster,
    suspect: &NodeName,
    witnesses: &[NodeName],
) -> Testimony {
    let request = v1::ProbeHostRequest {
        context: None,
        node_name: suspect.to_string(),
        addresses: addresses(&cluster.nodes[suspect]).iter().map(ToString::to_string).collect(),
        ignore_refusals: ignores_refusals(cluster),
    };
    let request = &request;
    let answers = witnesses.iter().map(|witness| async move {
        let sign = timeout(WITNESS_LIMIT * 2, handle.nodes.node(witness).ok()?.probe_host(request))
            .await
            .ok()?
            .ok()?;
        Some(sign.map(|sign| format!("{witness} finds that {:.SIGN_CHARS_MAX$}", visible_line(&sign))))
    });
    let answers: Vec<Option<String>> = join_all(answers).await.into_iter().flatten().collect();
    if answers.is_empty() {
        return Testimony::NoWitness;
    }
    answers.into_iter().flatten().next().map_or(Testimony::Silent, Testimony::Alive)
}

/// Carries out [`muster_core::calls::HostCall::CheckSilent`].
pub(crate) async fn check_silent(handle: &ClusterHandle, name: &NodeName) -> Result<Output, String> {
    let cluster = handle.view.cluster().ok_or("there is no cluster")?;
    let node = cluster.nodes.get(name).ok_or_else(|| format!("there is no node {name}"))?;
    match probe_host(&addresses(node), ignores_refusals(&cluster), RECHECK_LIMIT).await {
        Some(sign) => Err(format!("its host is alive ({sign}); if it hangs, power it off")),
        None => Ok(Output::default()),
    }
}

/// Carries out [`muster_core::calls::HostCall::AwaitFreeze`].
pub(crate) async fn await_freeze(handle: &ClusterHandle, name: &NodeName) -> Output {
    let is_fenced =
        || handle.view.cluster().is_some_and(|it| it.nodes.get(name).is_some_and(Node::is_fenced));
    let fenced = async {
        while !is_fenced() {
            sleep(FENCE_POLL).await;
        }
    };
    let _either_is_proof = timeout(Duration::from_millis(FREEZE_WAIT_MS), fenced).await;
    Output::default()
}
