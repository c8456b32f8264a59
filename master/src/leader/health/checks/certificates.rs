//! Checks of the cluster's keys and of the nodes' certificates.

use muster_core::{
    hooks::timestamp,
    model::{Cluster, Node},
    verify::VerifyCode,
};
use muster_host::wall_clock_ms;
use muster_proto::{
    transport::{CA_LIFETIME, START_EARLIER},
    v1,
};

use super::findings::{Findings, listed};
use crate::{
    leader::state::LeaderState,
    nodes::certificates::{DAY_MS, Lapse, lacks_data_certificate, lapse},
    pki::ca::may_have_data_certificate,
};

/// Certificates with fewer days left are a warning: they should have renewed themselves.
const CERTIFICATE_DAYS_MIN: u64 = 30;

/// A CA with fewer days left is to be replaced.
const CA_DAYS_MIN: i64 = 365;

/// Keys that somebody may have who must not, and those that come to an end.
pub(super) fn key_findings(term: &LeaderState, cluster: &Cluster, findings: &mut Findings) {
    let (days, keys) = (term.authority.days_left(wall_clock_ms()).unwrap_or(0), &term.authority);
    let again = "gnt-cluster renew-certs --new-ca";
    if days < CA_DAYS_MIN {
        let text = format!(
            "the certificate authority is valid for only {days} more days; to replace it, run {again}"
        );
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterCertificate, text);
    }
    if days >= (CA_LIFETIME + START_EARLIER).whole_days() {
        let text = format!(
            "the certificate authority is not valid yet; if the master's clock is right, run {again}"
        );
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterCertificate, text);
    }
    let left = keys.left();
    if let Some(hosts) =
        listed("former master candidates may have the key of the certificate authority", &left)
    {
        let text = format!("{hosts}; to replace it, run {again}");
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterCertificate, text);
    }
    if keys.replacing_ca(cluster).is_some() {
        let text =
            format!("the old certificate authority is still accepted; to finish replacing it, run {again}");
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterCertificate, text);
    }
    if keys.changed_since_saved() {
        let text =
            "the cluster's keys have changed since they were exported; run gnt-cluster export-keys FILE"
                .to_owned();
        findings.warning("cluster", &cluster.name, VerifyCode::ClusterCertificate, text);
    }
    for node in keys.behind(cluster) {
        let text = "trusts an old master key, which a removed host may have; it will get the new one as soon as it is reachable";
        findings.warning("node", node, VerifyCode::NodeCertificate, text.to_owned());
    }
}

pub(super) fn certificate_findings(node: &Node, state: &v1::NodeState, now_ms: u64, findings: &mut Findings) {
    let remedy = format!("run gnt-cluster renew-certs {}", node.name);
    for (what, dates) in [("certificate", state.certificate), ("data certificate", state.data_certificate)] {
        let Some(dates) = dates else { continue };
        // What only one clock finds is that clock's fault, which ENODETIME reports.
        if lapse(dates, state.now_ms).is_some()
            && let Some(lapse) = lapse(dates, now_ms)
        {
            let text = match lapse {
                Lapse::Expired => format!("its {what} has expired; {remedy}"),
                Lapse::NotValidYet => {
                    format!("its {what} is not valid until {}; {remedy}", timestamp(dates.not_before_ms))
                }
            };
            findings.error("node", &node.name, VerifyCode::NodeCertificate, text);
            continue;
        }
        let days = dates.not_after_ms.saturating_sub(now_ms.min(state.now_ms)) / DAY_MS;
        if days < CERTIFICATE_DAYS_MIN {
            let text = format!("its {what} is valid for only {days} more days; {remedy}");
            findings.warning("node", &node.name, VerifyCode::NodeCertificate, text);
        }
    }
    if lacks_data_certificate(state) && may_have_data_certificate(&node.name) {
        let text = format!("has no data certificate, which mirrors and migrations need; {remedy}");
        findings.warning("node", &node.name, VerifyCode::NodeCertificate, text);
    }
    if !node.fingerprints.contains(&state.certificate_fingerprint) {
        let text = "uses a certificate that the cluster does not know".to_owned();
        findings.error("node", &node.name, VerifyCode::NodeCertificate, text);
    }
}
