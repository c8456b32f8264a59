//! The resource use and the recovery state of guests, as `info`, lists, `verify`, the console and `/metrics` show them.

mod recovery;
mod usage;

use serde_json::{Value, json};

use crate::{
    harness::cluster::Cluster,
    web::{Web, pages},
};

/// Returns `gnt-instance info --json` of web1.
fn info(cluster: &Cluster) -> Value {
    let info: Value = serde_json::from_str(&cluster.ok("instance info --live --json web1").stdout).unwrap();
    info.get(0).unwrap_or(&info).clone()
}

/// Returns the value of a series, which is given with its labels.
#[track_caller]
pub(crate) fn sample(metrics: &str, series: &str) -> f64 {
    let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("there is no {series}:\n{metrics}")).parse().unwrap()
}

#[track_caller]
fn console_shows(web: &Web, path: &str, parts: &[&str]) {
    let (status, page) = pages(web, "reader", &[json!([path])]).remove(0);
    assert!(status == 200 && parts.iter().all(|part| page.contains(part)), "{parts:?} in {page}");
}
