//! Checks of the cluster's keys and of the nodes' certificates.

use muster_core::{
    model::{Cluster, Node},
    verify::VerifyCode,
};
use muster_host::wall_clock_ms;
use muster_proto::v1;

use super::findings::{Findings, listed};
use crate::leader::state::LeaderState;

/// Certificates with fewer days left are a warning: they should have renewed themselves.
const CERTIFICATE_DAYS_MIN: i64 = 30;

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

pub(super) fn certificate_findings(node: &Node, state: &v1::NodeState, findings: &mut Findings) {
    if state.certificate_days < 0 {
        let text = "its certificate has expired".to_owned();
        findings.error("node", &node.name, VerifyCode::NodeCertificate, text);
    } else if state.certificate_days < CERTIFICATE_DAYS_MIN {
        let text = format!("its certificate is valid for only {} more days", state.certificate_days);
        findings.warning("node", &node.name, VerifyCode::NodeCertificate, text);
    }
    if !node.fingerprints.contains(&state.certificate_fingerprint) {
        let text = "uses a certificate that the cluster does not know".to_owned();
        findings.error("node", &node.name, VerifyCode::NodeCertificate, text);
    }
}
