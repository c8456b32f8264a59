//! Waits for the guest of a restore drill to boot.

use std::time::{Duration, Instant};

use muster_core::{
    calls::Output,
    text::{duration, visible_line},
};
use tokio::runtime::Handle;
use uuid::Uuid;

use super::{BackupError, Result};
use crate::{cancel::Cancel, hypervisor::AgentError, node::Node};

const POLL_PERIOD: Duration = Duration::from_millis(500);
/// The logs go with the guest, so the error quotes their end.
const CONSOLE_LINES: usize = 8;
const LINE_CHARS_MAX: usize = 160;

pub(super) fn await_agent(on: &Node, instance: Uuid, timeout_ms: u64, cancel: &Cancel) -> Result<Output> {
    let begun = Instant::now();
    let why = loop {
        let Some(hypervisor) = on.hypervisors.of_guest(instance) else {
            break "the guest has stopped".to_owned();
        };
        let Some(agents) = hypervisor.agents() else {
            let warnings = vec!["a fake guest has no agent, so this drill tests only the restore".to_owned()];
            return Ok(Output { warnings, ..Output::default() });
        };
        match Handle::current().block_on(agents.interfaces(instance)) {
            // A refusal is an answer too.
            Some(Ok(_) | Err(AgentError::Refused)) => {
                return Ok(Output {
                    path: agents.socket(instance).map(|it| it.display().to_string()),
                    ..Output::default()
                });
            }
            Some(Err(error)) if begun.elapsed() > Duration::from_millis(timeout_ms) => {
                break format!(
                    "the backup did not boot within {}, or has no qemu-guest-agent: {error}",
                    duration(timeout_ms)
                );
            }
            Some(Err(_)) => cancel.wait(POLL_PERIOD)?,
            None => break "the guest has stopped".to_owned(),
        }
    };
    let console = on
        .hypervisors
        .log(instance)
        .map(|it| String::from_utf8_lossy(&it.console).into_owned())
        .unwrap_or_default();
    let lines =
        console.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("--- muster:"));
    let shown = |line| String::from_iter(visible_line(line).chars().take(LINE_CHARS_MAX));
    let mut last = Vec::from_iter(lines.rev().take(CONSOLE_LINES).map(shown));
    last.reverse();
    Err(BackupError::Refused(if last.is_empty() {
        why
    } else {
        format!("{why}; its console ends with: {}", last.join(" | "))
    }))
}
