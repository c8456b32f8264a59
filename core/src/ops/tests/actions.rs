//! The actions of operations, as errors print them after `cannot`.

use crate::ops::{CertificatesRenew, ClusterModify, DiskGrow, InstanceStart, Operation};

#[test]
fn an_action_takes_the_target_or_the_cluster() {
    assert_eq!(InstanceStart::ROW.action_on("web1"), "start web1");
    assert_eq!(DiskGrow::ROW.action_on("web1"), "grow a disk of web1");
    assert_eq!(ClusterModify::ROW.action_on(""), "modify the cluster");
    assert_eq!(CertificatesRenew::ROW.action_on(""), "renew the certificates of the cluster");
}
