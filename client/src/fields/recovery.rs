//! The reasons why a guest is paused or down, and its automatic restarts: fields, and texts for `info` and the console.

use muster_core::text::duration;
use muster_proto::v1::{DiskInfo, GuestIoError, InstanceInfo, RestartInfo, RunState};
use serde_json::json;

use super::{Kind, field::InstanceField as Field, instance::is_unreported};

/// The values of [`pause_cause`]; a contract.
pub const PAUSE_CAUSES: [&str; 2] = [NO_SPACE, IO_ERROR];
const NO_SPACE: &str = "no_space";
const IO_ERROR: &str = "io_error";

/// Returns the I/O error for which the guest is paused.
pub fn io_error(instance: &InstanceInfo) -> Option<&GuestIoError> {
    instance.running.as_ref()?.io_error.as_ref()
}

/// Returns the kind of that error as a keyword.
pub fn pause_cause(instance: &InstanceInfo) -> Option<&'static str> {
    io_error(instance).map(|error| if error.no_space { NO_SPACE } else { IO_ERROR })
}

/// Says whether an instance with `on_failure=recover` could be recovered, or what its recovery waits for.
pub fn recovery_text(instance: &InstanceInfo) -> Option<String> {
    let recovery = instance.recovery.as_ref()?;
    Some(match (&recovery.waiting_for, &recovery.obstacle) {
        (Some(what), _) => format!("pending: {what}"),
        (None, Some(why)) => format!("not possible: {why}"),
        (None, None) => "ready".to_owned(),
    })
}

/// Returns the disk that has that error, if it is known.
pub fn failed_disk(instance: &InstanceInfo) -> Option<&DiskInfo> {
    let volume = &io_error(instance)?.volume_uuid;
    instance
        .disks
        .iter()
        .chain(&instance.firmware_store)
        .chain(&instance.tpm_store)
        .find(|disk| disk.uuid == *volume)
}

/// Explains that error, and how the guest resumes.
pub fn pause_text(instance: &InstanceInfo) -> Option<String> {
    let error = io_error(instance)?;
    let disk = failed_disk(instance).map_or("a disk".to_owned(), |disk| format!("disk {}", disk.name));
    let reason = if error.reason.is_empty() { String::new() } else { format!(" ({})", error.reason) };
    Some(match error.no_space {
        true => {
            format!("the storage of {disk} is full{reason}; the guest resumes by itself when space is free")
        }
        false => format!(
            "{disk} has an I/O error{reason}; the guest resumes by itself when the storage works again"
        ),
    })
}

/// Whether the guest should be up, and was shut down because its host went down.
pub fn is_down_with_host(instance: &InstanceInfo) -> bool {
    instance.admin_up && instance.guest_state() == RunState::HostShutdown
}

/// Says when the next restart is attempted: `in 20 s`, or `now`.
pub fn next_attempt(restart: &RestartInfo) -> Option<String> {
    restart.next_attempt_in_ms.map(|ms| match ms {
        0 => "now".to_owned(),
        1.. => format!("in {}", duration(ms.div_ceil(1_000).saturating_mul(1_000))),
    })
}

/// Counts the automatic restarts since the guest last ran for ten minutes.
pub fn restart_attempts(instance: &InstanceInfo) -> u32 {
    instance.restart.as_ref().map_or(0, |restart| restart.attempts)
}

pub(super) fn fields() -> Vec<Field> {
    let cause = "Disk problem for which the guest is paused: no_space or io_error";
    let attempts = "Automatic restarts since the guest last ran for ten minutes";
    vec![
        Field::new("pause_cause", "Pause_cause", Kind::Text, cause, |it| json!(pause_cause(it)))
            .unknown_if(is_unreported),
        Field::new("restart_attempts", "Restarts", Kind::Number, attempts, |it| json!(restart_attempts(it))),
        Field::new(
            "recovery",
            "Recovery",
            Kind::Text,
            "State of the automatic recovery of an instance with on_failure=recover",
            |it| json!(recovery_text(it)),
        ),
    ]
}
