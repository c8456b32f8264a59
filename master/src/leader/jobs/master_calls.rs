//! Calls that the master executes itself. Each may be delivered twice and then returns the same result.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use muster_core::{
    calls::{CallAnswer, HostCall, MasterCall, OffsiteCall, Output},
    certificates::{ClientRole, Fingerprint},
    hooks::HooksVersion,
    hypervisor::HypervisorNeeds,
    model::Cluster,
    names::{ClientName, NodeName},
};
use muster_host::{error_chain, hex_bytes, wall_clock_ms};
use muster_proto::{convert::host::node_facts, transport::Identity, v1};
use uuid::Uuid;

use super::candidate_calls;
use crate::{
    leader::{guests::recovery, hosts::images, offsite, roll, state::LeaderState},
    nodes::{
        NodeClient, OnProgress,
        inactive_scripts::{InactiveScripts, unused_directories},
    },
    pki::cluster_keys::OldCaUsers,
    store::Batch,
};

/// How long a new node may take to fetch its certificate and serve with it.
const DELIVER_LIMIT: Duration = Duration::from_secs(30);
/// The longest pause between attempts meanwhile. Most nodes serve within a few milliseconds.
const DELIVER_PAUSE: Duration = Duration::from_millis(50);
/// How long a new node may take to tell what its host has.
const HOST_LIMIT: Duration = Duration::from_secs(5);

/// Why a call was not carried out, in words.
type Failure = String;

pub(crate) async fn run(term: &LeaderState, job: u64, call: MasterCall, progress: &OnProgress) -> CallAnswer {
    let result = match call {
        MasterCall::CopyImage { from_node, from, to_node, to } => {
            return term.handle.nodes.copy_image(job, &from_node, &from, &to_node, &to, Some(progress)).await;
        }
        MasterCall::ImageFetch { image, node } => {
            images::fetch(&term.handle, &term.image_fetches, job, &image, &node, progress).await
        }
        MasterCall::ImageDelete { image } => images::delete(&term.handle, image.uuid).await,
        MasterCall::Firewall(call) => term.firewalls.run_call(&term.handle, call).await,
        MasterCall::CaCreate { cluster } => {
            term.authority.create(cluster, wall_clock_ms()).await.map(|()| Output::default()).map_err(words)
        }
        MasterCall::CaRemove => term.authority.remove().await.map(|()| Output::default()).map_err(words),
        MasterCall::CaReplace => ca_replace(term, job).await,
        MasterCall::CaEnd => ca_end(term, job).await,
        MasterCall::LocalNodeSign { node, uuid, addresses, hypervisor, hooks_version } => {
            let client = term.handle.nodes.local();
            let signed = renew(term, &client, &node, uuid, &addresses).await;
            let signed = with_host_warnings(signed, &client, &node, &hypervisor).await;
            with_hook_warnings(signed, &client, &node, hooks_version).await
        }
        MasterCall::LocalNodeLeave => leave(&term.handle.nodes.local()).await,
        MasterCall::PendingSign { node, uuid, addresses } => pending_sign(term, node, uuid, addresses).await,
        MasterCall::PendingWithdraw { node } => {
            term.enrolment.withdraw(&node).await.map(|()| Output::default()).map_err(words)
        }
        MasterCall::PendingDeliver { node, address, hypervisor } => {
            pending_deliver(term, &node, address, &hypervisor).await
        }
        MasterCall::CertificateRenew { node } => certificate_renew(term, &node).await,
        MasterCall::Fence { node, address, command } => fence_node(term, job, &node, address, command).await,
        MasterCall::TakeAddress { address } => term.address.take(address).await.map(|()| Output::default()),
        MasterCall::ClientSign { uuid, role, is_gateway, csr_hex } => {
            client_sign(term, uuid, role, is_gateway, &csr_hex).await
        }
        MasterCall::NodeLeave { node, address, uuid, fingerprints } => {
            leave(&term.handle.nodes.provisional(node, address, uuid, &fingerprints)).await
        }
        MasterCall::Host(call) => host_call(term, job, call, progress).await,
        MasterCall::Offsite(OffsiteCall::SendConfiguration { node, remote }) => {
            offsite::send_configuration(term, &node, &remote).await
        }
        MasterCall::Offsite(OffsiteCall::RunDrillScripts { node, env }) => {
            offsite::run_drill_scripts(&term.handle, job, node, env).await
        }
        MasterCall::HandOver { to } => candidate_calls::hand_over(term, &to).await,
        MasterCall::CandidateAdd { node, uuid: _, address } => {
            candidate_calls::add(term, &node, address).await
        }
        MasterCall::CandidateRemove { node, uuid: _ } => candidate_calls::remove(term, &node).await,
    };
    match result {
        Ok(output) => CallAnswer::Done(output),
        Err(why) => CallAnswer::Failed(why),
    }
}

async fn host_call(
    term: &LeaderState,
    job: u64,
    call: HostCall,
    progress: &OnProgress,
) -> Result<Output, Failure> {
    let handle = &term.handle;
    match call {
        HostCall::CheckSilent { node } => recovery::check_silent(handle, &node).await,
        HostCall::AwaitFreeze { node } => Ok(recovery::await_freeze(handle, &node).await),
        HostCall::CheckScripts { nodes } => roll::check_scripts(handle, &nodes).await,
        HostCall::AwaitReady { node, timeout_ms } => {
            roll::await_ready(term, &node, timeout_ms, progress).await
        }
        HostCall::RunScripts { node, boot_id, expect_reboot, timeout_ms } => {
            roll::ScriptRun { handle, progress, node, boot_id, expect_reboot, timeout_ms }.run(job).await
        }
    }
}

fn words(error: impl std::error::Error) -> Failure {
    error_chain(&error)
}

/// Makes sure that a node is off, by the site's command on this host.
async fn fence_node(
    term: &LeaderState,
    job: u64,
    node: &NodeName,
    address: IpAddr,
    command: String,
) -> Result<Output, Failure> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let what = v1::FenceStart {
        context: None,
        job_id: job,
        command,
        node_name: node.to_string(),
        address: address.to_string(),
        cluster_name: cluster.name.to_string(),
    };
    let (local, candidate) = (term.handle.nodes.local(), term.candidate.clone());
    let failure = local.fence(what, move || candidate.is_followed()).await;
    let failure = failure.map_err(|error| {
        format!("the node daemon of {} did not report the result of the fence command: {error}", local.name())
    })?;
    match failure {
        Some(why) => Err(why),
        None => {
            tracing::info!(%node, %address, "fenced");
            Ok(Output::default())
        }
    }
}

/// Makes new keys, and tells the nodes: each believes in both CAs before one shows a certificate by the new one.
async fn ca_replace(term: &LeaderState, job: u64) -> Result<Output, Failure> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    if term.authority.begin_ca(job, &cluster, wall_clock_ms()).await.map_err(words)? {
        tell_nodes(term, &cluster).await?;
    }
    Ok(Output::default())
}

/// Has all nodes that answer greeted anew, and so told whom to trust.
async fn tell_nodes(term: &LeaderState, cluster: &Cluster) -> Result<(), Failure> {
    term.renew_own(cluster).map_err(words)?;
    term.handle.nodes.hello_all().await;
    Ok(())
}

async fn ca_end(term: &LeaderState, job: u64) -> Result<Output, Failure> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let OldCaUsers { nodes, clients, begun_by } =
        term.authority.end_ca(job, &cluster).await.map_err(words)?;
    let mut warnings = Vec::new();
    let again = "gnt-cluster renew-certs --new-ca";
    if !nodes.is_empty() {
        let nodes: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
        warnings.push(format!(
            "the old certificate authority is still accepted, because these nodes have certificates signed by it: \
             {}; when they are reachable, run {again}",
            nodes.join(", ")
        ));
    }
    if !clients.is_empty() {
        let clients: Vec<&str> = clients.iter().map(ClientName::as_str).collect();
        warnings.push(format!(
            "the old certificate authority is still accepted, because these clients may not have the new one: {}; \
             give each the new ca.pem (gnt-cluster client-cert ca prints it), then run {again}",
            clients.join(", ")
        ));
    }
    if !warnings.is_empty() {
        return Ok(Output { warnings, ..Output::default() });
    }
    tell_nodes(term, &cluster).await?;
    if let Some(job) = begun_by {
        warnings.push(format!(
            "this completed the replacement that job {job} started; if a key has been compromised since then, run \
             {again} once more"
        ));
    }
    let pending = term.enrolment.list();
    if !pending.is_empty() {
        let pending: Vec<&str> = pending.iter().map(|host| host.name.as_str()).collect();
        warnings.push(format!("these hosts must join again, with new tokens: {}", pending.join(", ")));
    }
    warnings.push(
        "if an earlier backup were restored, every node would have to join again: create a new backup now, and save \
         the keys (gnt-cluster backup FILE, gnt-cluster export-keys FILE)"
            .to_owned(),
    );
    let result = [("certificate authority".to_owned(), "replaced".to_owned())].into();
    Ok(Output { result, warnings, ..Output::default() })
}

async fn leave(node: &NodeClient) -> Result<Output, Failure> {
    node.leave().await.map(|()| Output::default()).map_err(words)
}

/// A new key on the node, signed, recorded, pinned, and only then installed; its data certificate goes along.
async fn renew(
    term: &LeaderState,
    client: &NodeClient,
    node: &NodeName,
    uuid: Uuid,
    addresses: &[IpAddr],
) -> Result<Output, Failure> {
    let requests = client.make_signing_request().await.map_err(words)?;
    let data = requests.data_csr_der.as_deref();
    let data = data.map(|csr| term.authority.sign_data(csr, node, addresses, wall_clock_ms()));
    let data = data.transpose().map_err(words)?.flatten();
    let unrecorded = term.authority.sign_node(&requests.csr_der, uuid, wall_clock_ms()).map_err(words)?;
    let signed = unrecorded.record(&term.handle.commands, Batch::default()).await.map_err(words)?;
    if let Some(cluster) = term.handle.view.cluster() {
        term.accepted.accept_renewal(node, Identity::node(cluster.uuid, uuid), signed.fingerprint);
        term.handle.nodes.accept(node, term.accepted.of_node(node));
    }
    let trust = term.authority.trust().map_err(words)?;
    client.install_certificate(&signed.pem, data.as_deref(), &trust).await.map_err(words)?;
    term.authority.renewed(uuid).await.map_err(words)?;
    Ok(Output {
        node: Some(node.clone()),
        fingerprint: Some(signed.fingerprint.to_string()),
        ..Output::default()
    })
}

/// Renews a member's certificate and sees that the node serves with it.
async fn certificate_renew(term: &LeaderState, node: &NodeName) -> Result<Output, Failure> {
    let cluster = term.handle.view.cluster().ok_or("there is no cluster")?;
    let known = cluster.nodes.get(node).ok_or_else(|| format!("there is no node {node}"))?;
    let client = term.handle.nodes.node(node).map_err(words)?;
    let mut output = renew(term, &client, node, known.uuid, &known.addresses()).await?;
    output.result = [(node.to_string(), "renewed".to_owned())].into();
    client.reset();
    client.hello(true).await.map_err(words)?;
    if *node == *term.handle.nodes.local().name() {
        term.renew_own(&cluster).map_err(words)?;
    }
    Ok(output)
}

async fn pending_sign(
    term: &LeaderState,
    node: NodeName,
    uuid: Uuid,
    addresses: Vec<IpAddr>,
) -> Result<Output, Failure> {
    let signed = term.enrolment.sign_pending(&node, uuid, addresses).await.map_err(words)?;
    Ok(Output { node: Some(node), fingerprint: Some(signed.fingerprint.to_string()), ..Output::default() })
}

/// Adds to a new node's answer what its host lacks to run instances. A host that does not tell is not waited for: `verify`
/// finds it, too.
async fn with_host_warnings(
    answer: Result<Output, Failure>,
    client: &NodeClient,
    node: &NodeName,
    hypervisor: &HypervisorNeeds,
) -> Result<Output, Failure> {
    let mut output = answer?;
    let state = client.fresh_state(HOST_LIMIT).await;
    let host = state.ok().and_then(|state| state.host.clone()).map(node_facts);
    let lacking = host.and_then(|host| host.lacks(hypervisor));
    output.warnings.extend(lacking.map(|what| format!("{node} cannot run instances: it lacks {what}")));
    Ok(output)
}

/// Adds a warning about scripts that do not run in the cluster's version of the hook interface.
async fn with_hook_warnings(
    answer: Result<Output, Failure>,
    client: &NodeClient,
    node: &NodeName,
    version: HooksVersion,
) -> Result<Output, Failure> {
    let mut output = answer?;
    let list = client.list_hooks().await.ok();
    let idle = list.and_then(|list| InactiveScripts::find(&list, &unused_directories(&list, version)));
    output.warnings.extend(idle.map(|idle| format!("{node} {}", idle.text)));
    Ok(output)
}

/// Waits until the new node serves with its certificate.
async fn pending_deliver(
    term: &LeaderState,
    node: &NodeName,
    address: SocketAddr,
    hypervisor: &HypervisorNeeds,
) -> Result<Output, Failure> {
    let signed =
        term.enrolment.list().into_iter().find(|host| host.name == *node).and_then(|host| host.signed);
    let signed = signed.ok_or_else(|| format!("{node} has no certificate to fetch"))?;
    let fingerprints: [Fingerprint; 1] = [signed.fingerprint.to_string()];
    let client = term.handle.nodes.provisional(node.clone(), address, signed.node, &fingerprints);
    let wait = async {
        let mut pause = DELIVER_PAUSE / 32;
        loop {
            tokio::time::sleep(pause).await;
            pause = (pause * 3 / 2).min(DELIVER_PAUSE);
            match client.hello(true).await {
                Ok(_) => return,
                Err(error) => tracing::debug!(%node, %error, "is not serving with its certificate yet"),
            }
        }
    };
    match tokio::time::timeout(DELIVER_LIMIT, wait).await {
        Ok(()) => with_host_warnings(Ok(Output::default()), &client, node, hypervisor).await,
        Err(_) => {
            let last = client.not_reached().unwrap_or_else(|| "no answer".to_owned());
            let limit = DELIVER_LIMIT.as_secs();
            Err(format!("{node} is not serving at {address} with its certificate after {limit} s ({last})"))
        }
    }
}

async fn client_sign(
    term: &LeaderState,
    uuid: Uuid,
    role: ClientRole,
    is_gateway: bool,
    csr_hex: &str,
) -> Result<Output, Failure> {
    let csr = hex_bytes(csr_hex).ok_or("the signing request is not hexadecimal")?;
    let unrecorded =
        term.authority.sign_client(&csr, uuid, role, is_gateway, wall_clock_ms()).map_err(words)?;
    let signed = unrecorded.record(&term.handle.commands, Batch::default()).await.map_err(words)?;
    let ca = term.authority.certificate_pem().map_err(words)?;
    Ok(Output {
        fingerprint: Some(signed.fingerprint.to_string()),
        result: [("certificate_pem".to_owned(), signed.pem), ("ca_pem".to_owned(), ca)].into(),
        ..Output::default()
    })
}
