//! The load of nodes and guests: reports, starvation, balancing and graphs.

mod balancing;
mod graphs;
mod qemu;
mod starvation;

use serde_json::json;

use crate::{
    harness::cluster::{Cluster, wait_for},
    web::{Web, pages},
};

/// Injects a load, and waits until the master has a report with it.
fn inject(cluster: &Cluster, node: u32, keys: &str) {
    cluster.faults(node, &format!("[load]\n{keys}\n"));
    wait_for("the node simulates its load", || {
        cluster.ok("node list --live");
        let name = format!("node{node}");
        cluster.nodes().iter().any(|it| it.name == name && it.load.is_some_and(|load| load.simulated))
    });
}

fn listed(cluster: &Cluster, noun: &str, arguments: &str) -> String {
    cluster.ok(&format!("{noun} list --no-headers --separator : {arguments}")).stdout.trim().to_owned()
}

#[track_caller]
fn page(web: &Web, user: &str, path: &str) -> String {
    let (status, page) = pages(web, user, &[json!([format!("/console/{path}")])]).remove(0);
    assert_eq!(status, 200, "{page}");
    page
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is not in {text}"));
}
