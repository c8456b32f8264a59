//! `gnt-cluster verify`: nodes, versions, clocks, certificates, epochs, hook directories, guests, mirrors, files, failed
//! undos and cleanups.

pub(crate) mod busy;
pub(crate) mod hooks;
pub(crate) mod memory;
pub(crate) mod mirrors;
pub(crate) mod versions;

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    disk_template::Reach,
    model::{Cluster, Instance, Node},
    names::{InstanceName, NodeName},
    ops::lost_host_steps,
    text::{counted, duration, on_node},
    uuids::with_names,
};
use muster_host::wall_clock_ms;
use muster_proto::{convert::host::node_facts, v1};
use tonic::Status;

use super::{
    query::{RunningGuests, node_hooks},
    verify::{
        busy::Busy,
        hooks::hooks_findings,
        memory::{memory_findings, memory_of_nodes},
        mirrors::{copy_findings, place_findings, served_findings},
        versions::{candidate_findings, version_findings},
    },
};
use crate::leader::{cluster_handle::ClusterHandle, hookset, state::LeaderState};

/// Clocks that differ by more are a finding, in milliseconds.
const SKEW_MS_MAX: u64 = 5_000;
/// Certificates with fewer days left are a warning: they should have renewed themselves.
const CERTIFICATE_DAYS_MIN: i64 = 30;

/// A CA with fewer days left is to be replaced.
const CA_DAYS_MIN: i64 = 365;
/// With so many master candidates one may be lost, and another is the master within seconds.
const CANDIDATES_MIN: usize = 3;

#[derive(Default)]
pub(super) struct Findings(pub(super) Vec<v1::VerifyFinding>);

impl Findings {
    pub(super) fn error(&mut self, kind: &str, object: impl ToString, code: &str, text: String) {
        self.push(true, kind, object.to_string(), code, text);
    }

    pub(super) fn warning(&mut self, kind: &str, object: impl ToString, code: &str, text: String) {
        self.push(false, kind, object.to_string(), code, text);
    }

    fn push(&mut self, error: bool, kind: &str, object: String, code: &str, text: String) {
        self.0.push(v1::VerifyFinding {
            error,
            object_type: kind.to_owned(),
            object,
            code: code.to_owned(),
            text,
            script: None,
        });
    }
}

/// Puts all items with the same cause into one line, `cause: a, b`. Returns `None` if there are no items.
pub(super) fn listed(cause: &str, items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{cause}: {}", items.join(", ")))
}

/// Checks everything; asks all nodes, one wait in all.
///
/// # Errors
/// When there is no cluster here, or it is destroyed meanwhile.
pub(crate) async fn verify(term: &LeaderState) -> Result<v1::VerifyResponse, Status> {
    let before = term.handle.cluster()?;
    let busy = Busy::begin(&term.handle.view);
    let online: Vec<_> = before.nodes.values().filter(|node| !node.offline).collect();
    let names: Vec<_> = online.iter().map(|node| node.name.clone()).collect();
    // Those that are silent are waited for here, and not again.
    let live = term.handle.nodes.refresh_live(&names).await;
    term.forget_old_keys().await;
    let reached: BTreeSet<_> =
        live.into_iter().filter(|(_, answer)| answer.is_ok()).map(|(name, _)| name).collect();
    let asked = online.iter().filter(|node| reached.contains(&node.name));
    let hooks = futures::future::join_all(asked.map(|node| node_hooks(&term.handle, node))).await;
    let sets = hookset::compare(&term.hook_sets, &before, Some(&reached)).await;
    let cluster = term.handle.cluster()?;
    let mut finished = Vec::new();
    for id in busy.finished_since(&term.handle.view) {
        finished.extend(term.handle.finished_job(id).await?);
    }
    let busy = busy.end(&term.handle.view, finished, &before, &cluster);
    let mut findings = Findings::default();
    cluster_findings(term, &cluster, &mut findings);
    hook_set_findings(&cluster, &sets, &mut findings);
    for node in cluster.nodes.values().filter(|node| node.offline) {
        let text = "is marked offline: it is not checked, and its hooks are not run".to_owned();
        findings.warning("node", &node.name, "ENODEOFFLINE", text);
    }
    memory_findings(&cluster, &memory_of_nodes(&term.handle, &cluster), &mut findings);
    let online = cluster.nodes.values().filter(|node| names.contains(&node.name) && !node.offline);
    for node in online {
        node_findings(term, &cluster, node, &busy, &mut findings);
    }
    for hooks in &hooks {
        hooks_findings(hooks, &mut findings);
    }
    instance_findings(&term.handle, &cluster, &busy, &mut findings);
    findings.0.sort_by_key(|finding| !finding.error);
    Ok(v1::VerifyResponse {
        findings: findings.0,
        advice: advice(term, &cluster).into_iter().collect(),
        nodes_checked: u32::try_from(names.len()).unwrap_or(u32::MAX),
        instances_checked: u32::try_from(cluster.instances.len()).unwrap_or(u32::MAX),
    })
}

fn cluster_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    for (id, cleanup) in &cluster.cleanups {
        if let Some(error) = &cleanup.last_error {
            let (what, tries) = (&cleanup.what, counted(cleanup.attempts, "time"));
            let error = with_names(error, None, Some(cluster));
            let text = format!("{what} (job {}) failed {tries}: {error}", id.job);
            findings.error("cluster", &cluster.name, "ECLEANUP", text);
        }
    }
    for view in term.handle.view.jobs() {
        if let Some(call) = view.job.blocked_call() {
            let (id, what) = (view.job.id(), on_node(&call.text(), call.node()));
            let what = with_names(&what, None, Some(cluster));
            let text = format!(
                "job {id} was killed and is blocked: no node confirmed that this step has stopped: {what}; to \
                 abandon the job, run `gnt-job repair {id}`"
            );
            findings.error("cluster", &cluster.name, "EBLOCKED", text);
        }
        for undo in view.job.failed_undos.iter().filter(|undo| !undo.repaired) {
            let text = format!(
                "job {id} could not undo: {}: {}; to retry, run `gnt-job repair {id}`",
                undo.what,
                undo.error,
                id = view.job.id()
            );
            findings.error("cluster", &cluster.name, "EUNDO", text);
        }
    }
    if let Some(why) = term.handle.why_no_jobs() {
        findings.error("cluster", &cluster.name, "ECLUSTEREPOCH", why);
    }
    if let (Some(address), Some(why)) = (&cluster.master_address, term.address.problem()) {
        let text = format!("does not have the master address {address}: {why}");
        findings.error("node", &cluster.master, "ENODENET", text);
    }
    candidate_findings(term, cluster, findings);
    key_findings(term, cluster, findings);
}

/// What a cluster of this size could have and has not.
fn advice(term: &LeaderState, cluster: &Cluster) -> Option<String> {
    let (candidates, nodes) = (term.candidate.copies().len(), cluster.nodes.len());
    (candidates < CANDIDATES_MIN && nodes >= CANDIDATES_MIN).then(|| {
        format!(
            "this cluster has {}; with {CANDIDATES_MIN}, another host takes over automatically if the master fails; to add one: \
             gnt-node modify --master-candidate yes NODE",
            counted(u64::try_from(candidates).unwrap_or(u64::MAX), "master candidate")
        )
    })
}

/// Keys that somebody may have who must not, and those that come to an end.
fn key_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    let (days, keys) = (term.authority.days_left(wall_clock_ms()).unwrap_or(0), &term.authority);
    let again = "gnt-cluster renew-certs --new-ca";
    if days < CA_DAYS_MIN {
        let text = format!(
            "the certificate authority is valid for only {days} more days; to replace it, run {again}"
        );
        findings.warning("cluster", &cluster.name, "ECLUSTERCERT", text);
    }
    let left = keys.left();
    if let Some(hosts) =
        listed("former master candidates may have the key of the certificate authority", &left)
    {
        let text = format!("{hosts}; to replace it, run {again}");
        findings.warning("cluster", &cluster.name, "ECLUSTERCERT", text);
    }
    if keys.replacing_ca(cluster).is_some() {
        let text =
            format!("the old certificate authority is still accepted; to finish replacing it, run {again}");
        findings.warning("cluster", &cluster.name, "ECLUSTERCERT", text);
    }
    if keys.changed_since_saved() {
        let text =
            "the cluster's keys have changed since they were exported; run gnt-cluster export-keys FILE"
                .to_owned();
        findings.warning("cluster", &cluster.name, "ECLUSTERCERT", text);
    }
    for node in keys.behind(cluster) {
        let text = "obeys an old master key, which a removed host may have; it will get the new one as soon as it is reachable";
        findings.warning("node", node, "ENODECERT", text.to_owned());
    }
}

fn node_findings(term: &LeaderState, cluster: &Cluster, node: &Node, busy: &Busy, findings: &mut Findings) {
    let name = &node.name;
    if let (Some(_), Some(why)) = (term.handle.nodes.newer_epoch(name), term.handle.nodes.not_reached(name)) {
        return findings.error("node", name, "ENODEEPOCH", why);
    }
    if let Some(why) = term.handle.nodes.not_reached(name) {
        if term.handle.nodes.is_incompatible(name) {
            return findings.error("node", name, "ENODEVERSION", why);
        }
        let steps = lost_host_steps(cluster, name).map(|steps| format!("; {steps}")).unwrap_or_default();
        return findings.error("node", name, "ENODEREACH", format!("is unreachable: {why}{steps}"));
    }
    let Some((state, _)) = term.handle.nodes.state(name) else {
        return findings.error("node", name, "ENODEREACH", "has not reported its state".to_owned());
    };
    version_findings(name.as_str(), &state, node.master_candidate, findings);
    if let Some(info) = term.handle.nodes.info(name) {
        clock_findings(name, info.skew_ms, findings);
        if let Some(seen) = info.newer_serial() {
            let text = format!(
                "has seen the configuration with serial {seen}, but the master's store had {} when it connected: \
                 commits may have been lost",
                info.serial
            );
            findings.error("node", name, "ENODESERIAL", text);
        }
    }
    if state.epoch_seen > term.epoch() {
        let text = format!("has seen epoch {}, but this master has epoch {}", state.epoch_seen, term.epoch());
        findings.error("node", name, "ENODEEPOCH", text);
    }
    host_findings(cluster, node, &state, findings);
    address_findings(cluster, node, &state, findings);
    certificate_findings(node, &state, findings);
    file_findings(cluster, node, &state, busy, findings);
    served_findings(cluster, node, &state, busy, findings);
    for problem in &state.problems {
        findings.error("node", name, "ENODESTORAGE", problem.clone());
    }
}

fn clock_findings(node: &NodeName, skew_ms: i64, findings: &mut Findings) {
    if skew_ms.unsigned_abs() > SKEW_MS_MAX {
        let direction = if skew_ms > 0 { "ahead of" } else { "behind" };
        let text = format!("its clock is {} {direction} the master's", duration(skew_ms.unsigned_abs()));
        findings.error("node", node, "ENODETIME", text);
    }
}

/// What the host lacks to run instances: an error as soon as it has some.
fn host_findings(cluster: &Cluster, node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    let host = state.host.clone().map(node_facts);
    let Some(lacking) = host.and_then(|host| host.lacks(&cluster.hypervisor)) else { return };
    let text = format!("cannot run instances: it lacks {lacking}");
    let has_instances = cluster
        .instances
        .values()
        .any(|instance| instance.primary == node.name || instance.secondaries().contains(&node.name));
    match has_instances {
        true => findings.error("node", &node.name, "ENODEHV", text),
        false => findings.warning("node", &node.name, "ENODEHV", text),
    }
}

/// Nobody else may have the master address, such as a host on which an administrator or another program has set it.
fn address_findings(cluster: &Cluster, node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    let Some(address) = cluster.master_address.as_ref().filter(|_| node.name != cluster.master) else {
        return;
    };
    let ip = address.ip.ip().to_string();
    if state.host.as_ref().is_some_and(|host| host.addresses.contains(&ip)) {
        let text = format!(
            "has the master address {ip}, which only the master's host may have: remove the address from this node"
        );
        findings.error("node", &node.name, "ENODENET", text);
    }
}

fn certificate_findings(node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    if state.certificate_days < 0 {
        let text = "its certificate has expired".to_owned();
        findings.error("node", &node.name, "ENODECERT", text);
    } else if state.certificate_days < CERTIFICATE_DAYS_MIN {
        let text = format!("its certificate is valid for only {} more days", state.certificate_days);
        findings.warning("node", &node.name, "ENODECERT", text);
    }
    if !node.fingerprints.contains(&state.certificate_fingerprint) {
        let text = "uses a certificate that the cluster does not know".to_owned();
        findings.error("node", &node.name, "ENODECERT", text);
    }
}

/// Files wanted on a node against those that are there.
fn file_findings(
    cluster: &Cluster,
    node: &Node,
    state: &v1::NodeState,
    busy: &Busy,
    findings: &mut Findings,
) {
    let mut wanted: BTreeMap<String, String> = BTreeMap::new();
    // What all nodes see none reports as its own.
    let is_kept = |instance: &&Instance| instance.template.reach() != Reach::AnyNode;
    for instance in cluster.instances.values().filter(is_kept) {
        for disk in &instance.disks {
            if instance.primary == node.name {
                wanted.insert(disk.uuid.to_string(), format!("{} of {}", disk.name.as_str(), instance.name));
            }
            for mirror in disk.mirrors.iter().filter(|mirror| mirror.node == node.name) {
                let text = format!("mirror {} of {} of {}", mirror.id, disk.name.as_str(), instance.name);
                wanted.insert(mirror.uuid.to_string(), text);
            }
        }
    }
    let there: BTreeSet<&str> = state.disks.iter().map(|disk| disk.uuid.as_str()).collect();
    let missing = wanted.iter().filter(|(uuid, _)| !there.contains(uuid.as_str()) && !busy.has_file(uuid));
    if let Some(text) = listed("missing disk files", missing.map(|(_, what)| what)) {
        findings.error("node", &node.name, "ENODEDISK", text);
    }
    let exports = cluster.exports.values().filter(|export| export.node == node.name);
    let exports: BTreeMap<String, &InstanceName> =
        exports.map(|export| (export.uuid.to_string(), &export.instance)).collect();
    let missing = exports.iter().filter(|(uuid, _)| !state.exports.contains(uuid) && !busy.has_file(uuid));
    if let Some(text) = listed("missing exports", missing.map(|(_, instance)| instance)) {
        findings.error("node", &node.name, "ENODEEXPORT", text);
    }
    // What nobody knows has no other name than its file's.
    let orphans = there.iter().filter(|uuid| !wanted.contains_key(**uuid) && !busy.has_file(uuid));
    if let Some(text) = listed("disk files that belong to no instance", orphans) {
        findings.error("node", &node.name, "ENODEORPHAN", text);
    }
    let orphans = state.exports.iter().filter(|uuid| !exports.contains_key(*uuid) && !busy.has_file(uuid));
    if let Some(text) = listed("unknown exports", orphans) {
        findings.error("node", &node.name, "ENODEORPHAN", text);
    }
    if let Some(text) = listed("files that do not belong to this cluster", &state.unknown_files) {
        findings.warning("node", &node.name, "ENODEORPHAN", text);
    }
}

/// Nodes that do not use the set that they should; one that is not reached is a finding already, and of one that was being
/// brought a set nothing can be said.
fn hook_set_findings(cluster: &Cluster, sets: &hookset::SetComparison, findings: &mut Findings) {
    let hookset::SetComparison { answer: sets, unsettled } = sets;
    if let Some(problem) = &sets.problem {
        let text =
            format!("the master cannot distribute the cluster's hook set: {problem}; run gnt-hooks sync");
        findings.error("cluster", &cluster.name, "EHOOKSET", text);
    }
    for set in sets.nodes.iter().filter(|set| set.not_reached.is_none()) {
        let settled = !unsettled.contains(&set.node);
        let refused = set.refused.as_ref().map(|why| format!(" (rejected: {why})")).unwrap_or_default();
        let text = match (&set.wanted, &set.used) {
            (Some(wanted), None) => format!("has no hook set, but should have {}{refused}", short(wanted)),
            (Some(wanted), Some(used)) if wanted != used => {
                format!("uses the hook set {}, but should use {}{refused}", short(used), short(wanted))
            }
            (None, Some(used)) => {
                format!("uses the hook set {}, which the master does not know", short(used))
            }
            (Some(_), Some(_)) | (None, None) => String::new(),
        };
        if settled && !text.is_empty() {
            findings.error("node", &set.node, "ENODEHOOKSET", text);
        }
        for change in set.changed.iter().filter(|_| settled) {
            let text = format!("its hook set was changed on the node: {change}");
            findings.error("node", &set.node, "ENODEHOOKSET", text);
        }
        if set.own {
            let text =
                "has its own hook set instead of the cluster's, because a sync named this node".to_owned();
            findings.warning("node", &set.node, "ENODEHOOKSET", text);
        }
    }
}

/// As much of a digest as `gnt-node list` shows.
fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

fn instance_findings(handle: &ClusterHandle, cluster: &Cluster, busy: &Busy, findings: &mut Findings) {
    let running = RunningGuests::new(handle, cluster);
    for instance in cluster.instances.values() {
        copy_findings(cluster, instance, &running, findings);
        if busy.has_instance(instance) {
            continue;
        }
        let status = running.status(cluster, instance);
        match status {
            "running" | "ADMIN_down" => {}
            "ERROR_nodeoffline" if !instance.up => {}
            // Somebody in the guest did that on purpose, or it goes on by itself.
            "USER_down" | "paused" => {
                let text = format!("is {status} on {}, but should be up", instance.primary);
                findings.warning("instance", &instance.name, "EINSTANCESTATE", text);
            }
            _ => {
                let wanted = if instance.up { "up" } else { "down" };
                let text = format!("is {status} on {}, but should be {wanted}", instance.primary);
                findings.error("instance", &instance.name, "EINSTANCESTATE", text);
            }
        }
        place_findings(instance, &running, findings);
    }
    let known: BTreeSet<String> =
        cluster.instances.values().map(|instance| instance.uuid.to_string()).collect();
    for node in cluster.nodes.keys() {
        let Some((state, _)) = handle.nodes.state(node) else { continue };
        let unknown = |guest: &&v1::GuestState| {
            !known.contains(&guest.instance_uuid) && !busy.has_file(&guest.instance_uuid)
        };
        let orphans = state.guests.iter().filter(unknown).map(|guest| &guest.instance_uuid);
        if let Some(text) = listed("guests that belong to no instance", orphans) {
            findings.error("node", node, "ENODEORPHAN", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{hooks::Digest, ops::examples};

    use super::*;

    fn texts(findings: Findings) -> Vec<String> {
        findings
            .0
            .into_iter()
            .map(|found| format!("{} {}: {}", found.object, found.code, found.text))
            .collect()
    }

    #[test]
    fn a_clock_that_is_off_is_said_in_words() {
        let node = NodeName::parse("node2").unwrap();
        let found = |skew_ms| {
            let mut findings = Findings::default();
            clock_findings(&node, skew_ms, &mut findings);
            texts(findings)
        };
        assert_eq!(found(-599_999), ["node2 ENODETIME: its clock is 9 min 59 s behind the master's"]);
        assert_eq!(found(7_200_000), ["node2 ENODETIME: its clock is 2 h ahead of the master's"]);
        assert_eq!(found(-5_000), [""; 0]);
        assert_eq!(found(i64::MIN).len(), 1);
    }

    #[test]
    fn what_is_missing_on_a_node_has_its_name() {
        let mut cluster = examples::cluster();
        let export = cluster.exports.values().next().unwrap().clone();
        let node = cluster.nodes.remove(&export.node).unwrap();
        let mut findings = Findings::default();
        file_findings(&cluster, &node, &v1::NodeState::default(), &Busy::default(), &mut findings);
        let found = texts(findings);
        let text = format!("{} ENODEEXPORT: missing exports: {}", node.name, export.instance);
        assert!(found.contains(&text), "{found:?}");
        let disks: Vec<_> = found.iter().filter(|line| line.contains("ENODEDISK")).collect();
        assert_eq!(disks, ["node2 ENODEDISK: missing disk files: sda of mail1, sdb of mail1"]);
    }

    #[test]
    fn a_digest_is_as_short_as_in_lists() {
        let cluster = examples::cluster();
        let [used, wanted] = [1, 2].map(|mark| Some(Digest::new([mark; 32]).to_string()));
        let set = v1::NodeHookSet { node: "node2".to_owned(), used, wanted, ..v1::NodeHookSet::default() };
        let answer = v1::DiffHookSetsResponse { nodes: vec![set], ..v1::DiffHookSetsResponse::default() };
        let mut findings = Findings::default();
        let compared = hookset::SetComparison { answer, unsettled: BTreeSet::new() };
        hook_set_findings(&cluster, &compared, &mut findings);
        let text = "node2 ENODEHOOKSET: uses the hook set 010101010101, but should use 020202020202";
        assert_eq!(texts(findings), [text]);
    }
}
