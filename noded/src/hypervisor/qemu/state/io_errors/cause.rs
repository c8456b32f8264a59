//! Derives the cause of a pause from QEMU's `BLOCK_IO_ERROR` events, or from its block devices if those were missed.

use serde_json::Value;
use uuid::Uuid;

use crate::{
    hypervisor::{IoError, qemu::disk_key::DiskKey},
    qmp::{
        Event,
        reply::{BlockDevice, IoStatus, Medium},
    },
};

/// The C library's texts for ENOSPC and EDQUOT. QEMU counts only the first as a lack of space.
const NO_SPACE: &str = "No space left on device";
const QUOTA: &str = "Disk quota exceeded";
/// The reason of an error whose event was missed. The next retry yields the real one.
const UNKNOWN: &str = "a request to the storage failed";
/// Bounds on what a QEMU can make this daemon keep and log, because its guest may have taken it over.
const REASON_CHARS_MAX: usize = 200;
const FAILURES_MAX: usize = 32;

/// Whether an event reports a request for which QEMU pauses the guest.
pub(crate) fn is_pause_event(event: &Event) -> bool {
    event.name == "BLOCK_IO_ERROR" && event.data.get("action").is_some_and(|action| action == "stop")
}

#[derive(Debug)]
struct Failure {
    /// The block node of its device.
    node: String,
    no_space: bool,
    reason: String,
}

/// The last failed request of each device since the guest was resumed or reset, oldest first.
#[derive(Debug, Default)]
pub(super) struct Failures(Vec<Failure>);

impl Failures {
    pub(super) fn hear(&mut self, event: &Event) {
        if matches!(event.name.as_str(), "RESUME" | "RESET") {
            self.0.clear();
        }
        if !is_pause_event(event) {
            return;
        }
        let text = |key: &str| event.data.get(key).and_then(Value::as_str);
        let node = text("node-name").unwrap_or_default().to_owned();
        let reason = text("reason").unwrap_or(UNKNOWN).chars().filter(|it| !it.is_control());
        let reason: String = reason.take(REASON_CHARS_MAX).collect();
        let no_space = event.data.get("nospace").is_some_and(|flag| *flag == true) || reason == QUOTA;
        self.0.retain(|failure| failure.node != node);
        if self.0.len() < FAILURES_MAX {
            self.0.push(Failure { node, no_space, reason });
        }
    }

    /// Returns the latest failure, or that of the `known` volume if it is among them. `devices` is from `query-block`.
    pub(super) fn cause(
        &self,
        devices: &[BlockDevice],
        volumes: &[Uuid],
        known: Option<&IoError>,
    ) -> Option<IoError> {
        let known = known.and_then(|known| known.volume);
        let error = |Failure { node, no_space, reason }: &Failure| {
            let device = devices
                .iter()
                .find(|device| device.inserted.as_ref().is_some_and(|it| it.node_name == *node));
            // The device has another node if a mirror or a snapshot has begun or ended since.
            let volume = device.map_or(known, |device| volume_of(device, volumes));
            IoError { volume, no_space: *no_space, reason: reason.clone() }
        };
        self.0.iter().map(error).max_by_key(|error| error.volume == known)
    }
}

/// Guesses the cause from the answer to `query-block`. `cont` does not reset the `io-status` of a device that was defined
/// with `-blockdev`, so this is the device's first error, which need not be the present one.
pub(super) fn from_io_status(devices: &[BlockDevice], volumes: &[Uuid]) -> IoError {
    let failed = devices.iter().find(|device| device.io_status.is_some_and(|status| status != IoStatus::Ok));
    let no_space = failed.is_some_and(|device| device.io_status == Some(IoStatus::Nospace));
    let reason = if no_space { NO_SPACE } else { UNKNOWN }.to_owned();
    IoError { volume: failed.and_then(|device| volume_of(device, volumes)), no_space, reason }
}

/// Substitutes for the answer to `query-block`: a device directly on each volume.
pub(super) fn assumed_devices(volumes: &[Uuid]) -> Vec<BlockDevice> {
    let device = |volume: &Uuid| BlockDevice {
        qdev: String::new(),
        io_status: None,
        inserted: Some(Medium { node_name: DiskKey::of(*volume).node(), file: volume.to_string() }),
    };
    volumes.iter().map(device).collect()
}

fn volume_of(device: &BlockDevice, volumes: &[Uuid]) -> Option<Uuid> {
    // With filters on the disk, `file` is a description of the graph that contains the path.
    let Medium { file, node_name } = device.inserted.as_ref()?;
    volumes.iter().copied().find(|volume| {
        let key = DiskKey::of(*volume).node();
        file.contains(&volume.to_string()) || device.qdev.contains(&key) || node_name.contains(&key)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const VOLUMES: [Uuid; 2] = [Uuid::from_u128(1), Uuid::from_u128(2)];

    fn devices(statuses: [&str; 2]) -> Vec<BlockDevice> {
        let device = |index: usize| {
            let file = format!(r#"json:{{"file": {{"filename": "/s/{}.raw"}}}}"#, VOLUMES[index]);
            json!({ "io-status": statuses[index], "inserted": { "node-name": format!("disk{index}"), "file": file } })
        };
        serde_json::from_value(json!([{ "qdev": "/machine/system.flash0" }, device(0), device(1)])).unwrap()
    }

    fn failure(action: &str, node: &str, reason: &str) -> Value {
        let data =
            json!({ "action": action, "node-name": node, "nospace": reason == NO_SPACE, "reason": reason });
        json!({ "event": "BLOCK_IO_ERROR", "data": data })
    }

    fn error(index: usize, no_space: bool, reason: &str) -> IoError {
        IoError { volume: Some(VOLUMES[index]), no_space, reason: reason.to_owned() }
    }

    fn cause(events: &[Value], known: Option<&IoError>) -> Option<IoError> {
        let mut failures = Failures::default();
        events.iter().for_each(|event| failures.hear(&serde_json::from_value(event.clone()).unwrap()));
        failures.cause(&devices(["ok", "ok"]), &VOLUMES, known)
    }

    #[test]
    fn an_event_names_the_volume_and_the_reason() {
        for (reason, expected) in [
            (NO_SPACE, error(1, true, NO_SPACE)),
            (QUOTA, error(1, true, QUOTA)),
            ("Input/output\n error", error(1, false, "Input/output error")),
        ] {
            assert_eq!(cause(&[failure("stop", "disk1", reason)], None), Some(expected));
        }
        assert_eq!(cause(&[failure("report", "disk1", QUOTA)], None), None);
        assert_eq!(cause(&[failure("stop", "disk1", QUOTA), json!({ "event": "RESUME" })], None), None);
    }

    #[test]
    fn the_known_cause_stays_while_its_device_fails() {
        let known = error(1, true, QUOTA);
        let events = [failure("stop", "disk1", QUOTA), failure("stop", "disk0", "Stale file handle")];
        assert_eq!(cause(&events, Some(&known)), Some(known.clone()));
        assert_eq!(cause(&events[1..], Some(&known)), Some(error(0, false, "Stale file handle")));
        assert_eq!(cause(&[failure("stop", "filter", QUOTA)], Some(&known)), Some(known));
    }

    #[test]
    fn an_event_names_the_volume_even_if_qemu_lists_no_devices() {
        let mut failures = Failures::default();
        failures
            .hear(&serde_json::from_value(failure("stop", &DiskKey::of(VOLUMES[1]).node(), QUOTA)).unwrap());
        assert_eq!(failures.cause(&assumed_devices(&VOLUMES), &VOLUMES, None), Some(error(1, true, QUOTA)));
    }

    #[test]
    fn without_an_event_the_status_of_the_devices_counts() {
        assert_eq!(from_io_status(&devices(["ok", "nospace"]), &VOLUMES), error(1, true, NO_SPACE));
        assert_eq!(from_io_status(&devices(["failed", "ok"]), &VOLUMES), error(0, false, UNKNOWN));
        assert_eq!(from_io_status(&devices(["ok", "ok"]), &VOLUMES).volume, None);
    }
}
