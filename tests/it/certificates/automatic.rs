//! The master renews the nodes' certificates by itself: when a node connects, and after the clock has jumped.

use std::time::Duration;

use muster_proto::v1;

use super::clock::Clock;
use crate::harness::{
    ask::is_ended,
    cluster::{Cluster, wait_for, wait_until},
    guests,
};

const DAY_MS: u64 = 86_400_000;
/// Covers several passes of the reconciler, and is shorter than its first pause.
const QUIET: Duration = Duration::from_secs(7);

fn renewals(cluster: &Cluster) -> Vec<v1::Job> {
    cluster.jobs().into_iter().filter(|job| job.op_id == "OP_CERTIFICATES_RENEW").collect()
}

/// Waits until both certificates of a node were signed so many days from the real time, and that job has ended.
#[track_caller]
pub(crate) fn signed_on(cluster: &Cluster, node: usize, days: i64) {
    let now_ms = u64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let start_ms = now_ms.saturating_add_signed((days - 1) * DAY_MS.cast_signed());
    wait_for("the renewal", || {
        let state = cluster.nodes().remove(node - 1).state.unwrap_or_default();
        let is_new = |dates: Option<v1::CertificateDates>| {
            dates.is_some_and(|it| it.not_before_ms.abs_diff(start_ms) < DAY_MS / 2)
        };
        is_new(state.certificate) && is_new(state.data_certificate) && renewals(cluster).iter().all(is_ended)
    });
}

#[track_caller]
fn no_further_renewal(cluster: &Cluster) {
    let count = renewals(cluster).len();
    assert!(!wait_until(QUIET, || renewals(cluster).len() > count), "{:?}", renewals(cluster));
}

/// QEMU goes by the real time, so the daemons begin in the past.
#[test]
fn a_mirror_works_on_a_node_that_was_off_for_400_days() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t mirror -n node1:node2 -s 1M -m 64M -o none --no-start web1");
    let clock = Clock::of(&cluster, &["node1", "node2", "master"]);
    clock.set_days(-400);
    signed_on(&cluster, 1, -400);
    signed_on(&cluster, 2, -400);

    cluster.devcluster(&["kill", "node2"]).exits(0);
    clock.set_days(0);
    signed_on(&cluster, 1, 0);
    clock.start(&cluster, "node2");
    signed_on(&cluster, 2, 0);
    cluster.ok("instance start web1").does_not_say("warning");
    guests::in_sync(&cluster, "web1");
    cluster.ok("cluster verify").does_not_say("CERT");
}

#[test]
fn one_wrong_clock_renews_nothing() {
    let cluster = Cluster::up(2);
    for daemon in ["node2", "master"] {
        let clock = Clock::of(&cluster, &[daemon]);
        for days in [400, -400] {
            clock.set_days(days);
            cluster.gnt("cluster verify").exits(1).says(&["ENODETIME"]).does_not_say("ENODECERT");
            no_further_renewal(&cluster);
        }
        clock.set_days(0);
    }
    assert_eq!(renewals(&cluster).len(), 0);
}

#[test]
fn a_denied_renewal_is_reported_and_repeated_after_a_pause() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --hooks-version 2");
    let clock = Clock::of(&cluster, &["node1", "master"]);
    cluster.script(1, "global-pre.d", "10-no", r#"[ "$GANETI_OP_CODE" != OP_CERTIFICATES_RENEW ]"#);
    clock.set_days(340);
    cluster.ok("cluster verify").says(&["ENODECERT: its data certificate is valid for only 24 more days"]);
    wait_for("the first attempt", || renewals(&cluster).iter().any(is_ended));
    no_further_renewal(&cluster);

    clock.set_days(400);
    cluster.gnt("cluster verify").exits(1).says(&[
        "ENODECERT: its certificate has expired",
        "its data certificate has expired; run gnt-cluster renew-certs node1",
    ]);
    clock.set_days(-30);
    cluster.gnt("cluster verify").exits(1).says(&[
        "ENODECERT: its data certificate is not valid until",
        "ECLUSTERCERT: the certificate authority is not valid yet",
    ]);
    cluster.unscript(1, "global-pre.d", "10-no");
    signed_on(&cluster, 1, -30);
    cluster.ok("cluster verify").does_not_say("ENODECERT");
    assert!(renewals(&cluster).len() <= 3, "{:?}", renewals(&cluster));
}
