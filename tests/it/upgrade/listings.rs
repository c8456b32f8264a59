//! The comparison of each `--json` listing with what the release printed.

use serde_json::Value;

use super::{BEFORE_RAFT, recorded::Recorded};
use crate::{harness::cluster::wait_for, tidy::files::nothing_found};

/// Keys whose values are not stored data, and why they differ.
const LIVE: &[&str] = &[
    // A schedule that was stored without a decision is locked since 0.5.0.
    "locked",
    // The clock.
    "age",
    "facts_age",
    "cert_days",
    "ca_days",
    // The machine that runs the test.
    "mtotal",
    "mfree",
    "dtotal",
    "dfree",
    "dlimit",
    "ctotal",
    "used_bytes",
    "hypervisors",
    "qemu_version",
    // The new master, and its commits.
    "version",
    "epoch",
    "epoch_seen",
    "serial",
    "facts_serial",
    "copy",
];

/// Keys that the changelog names as removed. They held no data of their own.
const REMOVED: [&str; 2] = ["made_good", "successor"];

/// The keys of `gnt-storage` that describe the file system of the machine that runs the test.
const POOL_SPACE: [&str; 3] = ["size", "free", "used"];

/// The keys of `gnt-cluster notify list` that describe the present master's attempts.
const DELIVERY: [&str; 2] = ["error", "failures"];

/// Lists to which the upgraded cluster adds rows.
const GROWING: [&str; 2] = ["job list", "hooks history"];

/// Runs each recorded command that `is_wanted` selects, and fails on all differences. New keys are not differences.
pub(super) fn compare(recorded: &Recorded, is_wanted: impl Fn(&str) -> bool, also_live: &[&str]) {
    let (old_dir, dir) =
        (recorded.recording["directory"].as_str().unwrap(), recorded.cluster.dir().to_str().unwrap());
    wait_for("the master has read the owners of the scheduled generations", || {
        !recorded.cluster.ok("backup schedule status --no-headers -o status").stdout.contains("new")
    });
    let mut differences = Differences { live: [LIVE, also_live].concat(), found: Vec::new() };
    let listings = recorded.recording["listings"].as_object().unwrap();
    assert!(listings.keys().any(|command| is_wanted(command)));
    for (command, expected) in listings.iter().filter(|(command, _)| is_wanted(command)) {
        let limit = if command.starts_with("hooks history") { "--limit 1000" } else { "" };
        let printed = recorded.cluster.ok(&format!("{command} {limit} --json")).stdout.replace(dir, old_dir);
        let (mut expected, found) = (expected.clone(), serde_json::from_str::<Value>(&printed).unwrap());
        if recorded.release == BEFORE_RAFT {
            as_8560023_prints(command, &mut expected);
        }
        if command.starts_with("job info") {
            accept_reworded_parameters(&mut expected, &found);
        }
        if command.starts_with("instance info") {
            correct_unused_connections(&mut expected);
        }
        let name = command.split(" -o ").next().unwrap();
        match GROWING.contains(&name) {
            true => differences.of_growing_list(name, &expected, &found),
            false => differences.of(name, &expected, &found),
        }
    }
    nothing_found(&differences.found);
}

/// Applies a corrected result: 0.2.0 showed a network's bridge for a NIC that uses the cluster's user mode instead.
fn correct_unused_connections(listing: &mut Value) {
    for instance in listing.as_array_mut().into_iter().flatten().filter(|it| it["cloud_init"].is_null()) {
        for nic in instance.get_mut("nics").and_then(Value::as_array_mut).into_iter().flatten() {
            for (name, value) in [("mode", "user"), ("link", ""), ("vlan", "")] {
                let shown =
                    nic.pointer_mut(&format!("/parameters/{name}")).filter(|it| it["source"] == "network");
                if let Some(shown) = shown {
                    (shown["source"], shown["value"]) = ("built-in".into(), value.into());
                }
            }
        }
    }
}

/// Applies what 8560023 changed in the output of 5759b74: one key, and the wording of two messages.
fn as_8560023_prints(command: &str, listing: &mut Value) {
    if command == "node info" {
        for node in listing.as_array_mut().unwrap() {
            node["last_report"] = node.as_object_mut().unwrap().remove("state").unwrap();
        }
    }
    if !command.starts_with("job info") {
        return;
    }
    for line in listing["log"].as_array_mut().unwrap() {
        let Some((phase, counts)) = line["text"].as_str().unwrap().split_once(" hooks: ") else { continue };
        if let [nodes, scripts, rest] = counts.splitn(3, ", ").collect::<Vec<_>>()[..] {
            line["text"] = format!("{phase} hooks: {scripts} on {nodes}, {rest}").into();
        }
    }
    for undo in listing["failed_undos"].as_array_mut().unwrap() {
        // It names the disk's instance now, and not its UUID.
        undo.as_object_mut().unwrap().remove("step");
    }
}

/// Accepts the description of an instance operation, which is prose, if it has each of the released values in today's words.
fn accept_reworded_parameters(expected: &mut Value, found: &Value) {
    let (Some(old), Some(new)) = (expected["parameters"].as_str(), found["parameters"].as_str()) else {
        return;
    };
    let reworded = |item: &str| match item.rsplit_once(' ')? {
        ("memory", size) => Some(format!("maxmem={},", size.strip_suffix('M')?)),
        ("vcpus", count) => Some(format!("vcpus={count}")),
        ("disk size", size) => Some(format!("0:size={},name=sda", size.strip_suffix('M')?)),
        ("swap size", size) => Some(format!("1:size={},name=sdb", size.strip_suffix('M')?)),
        ("ip pool", "yes") => Some("ip=pool".to_owned()),
        ("network", name) => Some(format!("network={name}")),
        _ => None,
    };
    let is_kept = |item: &str| new.contains(item) || reworded(item).is_some_and(|item| new.contains(&item));
    if old.contains("memory ") && old.split(", ").all(is_kept) {
        expected["parameters"] = new.into();
    }
}

struct Differences<'a> {
    live: Vec<&'a str>,
    found: Vec<String>,
}

impl Differences<'_> {
    fn of(&mut self, path: &str, expected: &Value, found: &Value) {
        match (expected, found) {
            (Value::Object(expected), Value::Object(found)) => {
                for (key, expected) in expected {
                    match found.get(key) {
                        None if REMOVED.contains(&key.as_str()) => {}
                        None => self.found.push(format!("{path}.{key} is missing")),
                        Some(_) if self.live.contains(&key.as_str()) && !path.contains("hooks") => {}
                        Some(_) if path.starts_with("storage") && POOL_SPACE.contains(&key.as_str()) => {}
                        Some(_) if path.starts_with("cluster notify") && DELIVERY.contains(&key.as_str()) => {
                        }
                        Some(found) => self.of(&format!("{path}.{key}"), expected, found),
                    }
                }
            }
            (Value::Array(expected), Value::Array(found)) if expected.len() == found.len() => {
                for (index, (expected, found)) in expected.iter().zip(found).enumerate() {
                    self.of(&format!("{path}[{index}]"), expected, found);
                }
            }
            _ if expected == found => {}
            _ => self.found.push(format!("{path}: {expected} became {found}")),
        }
    }

    /// Compares the rows of the jobs that the release knew.
    fn of_growing_list(&mut self, path: &str, expected: &Value, found: &Value) {
        let job = |row: &Value| row.get("id").or(row.get("job")).and_then(Value::as_u64).unwrap();
        let last = expected.as_array().unwrap().iter().map(job).max().unwrap();
        let known = found.as_array().unwrap().iter().filter(|row| job(row) <= last);
        self.of(path, expected, &known.cloned().collect());
    }
}
