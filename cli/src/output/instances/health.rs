//! The parts of `gnt-instance info` that change while a guest runs: the cause of a pause, restarts and resource use.

use muster_client::fields::{self as shared, byte_count, percent};
use muster_proto::v1::{GuestStats, InstanceInfo, RestartInfo};
use serde_json::{Value as Json, json};

use crate::output::{
    text::{counted, duration},
    value::Value,
    yaml::Yaml,
};

/// Returns the entries that explain the status.
pub(in crate::output) fn status_details(
    instance: &InstanceInfo,
) -> impl Iterator<Item = (&'static str, Yaml)> {
    let with_host = shared::is_down_with_host(instance);
    let entries = [
        shared::pause_text(instance).map(|text| ("Paused", Yaml::text(&text))),
        with_host.then(|| ("Down", Yaml::text("the guest was shut down with its host"))),
        crash_cause(instance).map(|cause| ("Crashed", Yaml::text(cause))),
        instance.restart.as_ref().map(|restart| ("Automatic restarts", restarts(restart))),
        shared::recovery_text(instance).map(|text| ("Automatic recovery", Yaml::text(&text))),
    ];
    entries.into_iter().flatten()
}

fn crash_cause(instance: &InstanceInfo) -> Option<&str> {
    Some(instance.crash_cause.as_str()).filter(|cause| !cause.is_empty())
}

fn restarts(restart: &RestartInfo) -> Yaml {
    let entries = [
        Some(("attempts", Yaml::number(restart.attempts))),
        shared::next_attempt(restart).map(|when| ("next attempt", Yaml::text(&when))),
        restart.waiting_for.as_ref().map(|what| ("waiting", Yaml::text(what))),
        restart.last_job.map(|job| ("last job", Yaml::number(job))),
        restart.last_failure.as_ref().map(|failure| ("last failure", Yaml::text(failure))),
    ];
    Yaml::map(entries.into_iter().flatten())
}

/// Returns the counters of the guest, if it has any.
pub(in crate::output) fn resource_use(instance: &InstanceInfo) -> Option<(&'static str, Yaml)> {
    let stats = shared::stats(instance)?;
    let process = [
        ("uptime", duration(stats.uptime_ms)),
        ("CPU time", duration(stats.cpu_ms)),
        ("resident memory", byte_count(stats.resident_bytes)),
    ];
    let amount = |bytes, count: u64, noun| format!("{} in {}", byte_count(bytes), counted(count, noun));
    let disks = shared::disk_stats(instance).map(|(index, disk)| {
        let read = amount(disk.read_bytes, disk.reads, "request");
        let written = amount(disk.written_bytes, disk.writes, "request");
        (format!("disk/{index}"), format!("read {read}, wrote {written}"))
    });
    let nics = shared::nic_stats(instance).map(|(index, nic)| {
        let received = amount(nic.received_bytes, nic.received_packets, "packet");
        let sent = amount(nic.sent_bytes, nic.sent_packets, "packet");
        (format!("nic/{index}"), format!("received {received}, sent {sent}"))
    });
    let verdict = if shared::is_starved(instance) { ", starved" } else { "" };
    let load = [
        shared::cpu_use(instance).map(|used| ("CPU use", format!("{}%", percent(used)))),
        shared::cpu_wait(instance).map(|wait| ("CPU wait", format!("{}%{verdict}", percent(wait)))),
    ];
    let process = process.into_iter().chain(load.into_iter().flatten());
    let entries = process.map(|(key, text)| (key.to_owned(), text)).chain(disks).chain(nics);
    Some(("Resource use", Yaml::map(entries.map(|(key, text)| (key, Yaml::text(&text))))))
}

/// Returns the same as members of the instance's JSON object. Each is always there, and durations are seconds.
pub(super) fn members(instance: &InstanceInfo) -> impl Iterator<Item = (String, Json)> {
    let io_error = shared::io_error(instance).map(|error| {
        let disk = shared::failed_disk(instance).map(|disk| &disk.name);
        json!({ "cause": shared::pause_cause(instance), "disk": disk, "reason": error.reason })
    });
    let restart = instance.restart.as_ref().map(|restart| {
        json!({
            "attempts": restart.attempts,
            "next_attempt_in": restart.next_attempt_in_ms.map(seconds),
            "waiting_for": restart.waiting_for,
            "last_job": restart.last_job,
            "last_failure": restart.last_failure,
        })
    });
    let members = [
        ("io_error", json!(io_error)),
        ("down_with_host", json!(shared::is_down_with_host(instance))),
        ("crash_cause", json!(crash_cause(instance))),
        ("restart", json!(restart)),
        ("recovery", json!(shared::recovery_text(instance))),
        ("stats", json!(shared::stats(instance).map(|stats| stats_json(instance, stats)))),
    ];
    members.into_iter().map(|(name, value)| (name.to_owned(), value))
}

fn seconds(ms: u64) -> Json {
    Value::Span(ms).json()
}

fn stats_json(instance: &InstanceInfo, stats: &GuestStats) -> Json {
    let disks = shared::disk_stats(instance).map(|(index, disk)| {
        json!({
            "index": index,
            "read_bytes": disk.read_bytes,
            "written_bytes": disk.written_bytes,
            "reads": disk.reads,
            "writes": disk.writes,
        })
    });
    let nics = shared::nic_stats(instance).map(|(index, nic)| {
        json!({
            "index": index,
            "received_bytes": nic.received_bytes,
            "sent_bytes": nic.sent_bytes,
            "received_packets": nic.received_packets,
            "sent_packets": nic.sent_packets,
        })
    });
    json!({
        "uptime": seconds(stats.uptime_ms),
        "cpu_time": seconds(stats.cpu_ms),
        "cpu_wait_time": stats.cpu_wait_ms.map(seconds),
        "cpu_use": shared::cpu_use(instance).map(percent),
        "cpu_wait": shared::cpu_wait(instance).map(percent),
        "starved": shared::cpu_wait(instance).map(|_| shared::is_starved(instance)),
        "resident_bytes": stats.resident_bytes,
        "disks": disks.collect::<Vec<_>>(),
        "nics": nics.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{DiskInfo, GuestDiskStats, GuestIoError, RunState, RunningGuest};

    use super::*;

    fn with_guest(guest: RunningGuest) -> InstanceInfo {
        let disk = DiskInfo { name: "root".into(), uuid: "volume".into(), ..DiskInfo::default() };
        InstanceInfo { disks: vec![disk], running: Some(guest), ..InstanceInfo::default() }
    }

    fn shown(instance: &InstanceInfo) -> (String, Json) {
        let entries = status_details(instance).chain(resource_use(instance));
        (Yaml::map(entries).render(), members(instance).collect())
    }

    #[test]
    fn a_pause_names_the_disk_and_the_reason() {
        let error = GuestIoError { volume_uuid: "volume".into(), no_space: true, reason: "No space".into() };
        let (text, json) = shown(&with_guest(RunningGuest { io_error: Some(error), ..Default::default() }));
        let expected = "Paused: the storage of disk root is full (No space); the guest resumes by itself when space is free\n";
        assert_eq!(text, expected);
        assert_eq!(json["io_error"], json!({ "cause": "no_space", "disk": "root", "reason": "No space" }));
        let (text, json) = shown(&with_guest(RunningGuest {
            io_error: Some(GuestIoError::default()),
            ..Default::default()
        }));
        assert!(text.starts_with("Paused: a disk has an I/O error; "), "{text}");
        assert_eq!(json["io_error"]["cause"], json!("io_error"));
    }

    #[test]
    fn a_guest_that_is_down_shows_why_and_its_restarts() {
        let restart = RestartInfo {
            attempts: 3,
            last_job: Some(17),
            last_failure: Some("denied: no".into()),
            next_attempt_in_ms: Some(19_500),
            ..RestartInfo::default()
        };
        let guest_state = RunState::HostShutdown.into();
        let (text, json) = shown(&InstanceInfo {
            admin_up: true,
            guest_state,
            restart: Some(restart),
            ..Default::default()
        });
        let expected = "\
Down: the guest was shut down with its host
Automatic restarts:
  attempts: 3
  next attempt: in 20 s
  last job: 17
  last failure: \"denied: no\"
";
        assert_eq!(text, expected);
        assert_eq!(
            (&json["restart"]["next_attempt_in"], &json["down_with_host"]),
            (&json!(19.5), &json!(true))
        );
    }

    #[test]
    fn resource_use_has_units_in_text_and_raw_numbers_in_json() {
        let disk = GuestDiskStats {
            volume_uuid: "volume".into(),
            read_bytes: 512,
            written_bytes: 3 << 19,
            reads: 1,
            writes: 3,
        };
        let stats = GuestStats {
            sampled_uptime_ms: 0,
            uptime_ms: 7_500_000,
            cpu_ms: 2_500,
            resident_bytes: 1 << 30,
            disks: vec![disk],
            nics: vec![],
            ..GuestStats::default()
        };
        let (text, json) = shown(&with_guest(RunningGuest { stats: Some(stats), ..Default::default() }));
        let expected = "\
Resource use:
  uptime: 2 h 5 min
  CPU time: 2.5 s
  resident memory: 1.0 GiB
  disk/0: read 512 B in 1 request, wrote 1.5 MiB in 3 requests
";
        assert_eq!(text, expected);
        assert_eq!(json["stats"]["disks"][0]["written_bytes"], json!(3 << 19));
    }
}
