//! Runs the programs that configure tap devices: iproute2's, and the site's script.

use std::{
    fs::{self, File},
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_host::{Command, End, Exit, Leftovers, Limits};
use rustix::fs::{MemfdFlags, memfd_create};
use serde::de::DeserializeOwned;

use crate::system::program_log::tail;

/// Leaves a site's script time to update a firewall or to ask a server.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Room for the routing rules of thousands of guests.
const OUTPUT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The failure of a program.
#[derive(Debug, thiserror::Error)]
#[error("`{command}` {outcome}")]
pub(super) struct ProgramError {
    command: String,
    outcome: String,
}

/// Runs a command of iproute2, and returns its output. No word of the line contains a space.
pub(super) async fn iproute2(line: &str) -> Result<String, ProgramError> {
    let mut words = line.split(' ').map(str::to_owned);
    let program = PathBuf::from(words.next().unwrap_or_default());
    let output = execute(&program, &words.collect::<Vec<_>>(), &[], TIMEOUT).await;
    output.map_err(|outcome| ProgramError { command: line.to_owned(), outcome })
}

/// Runs a command of iproute2 that prints JSON.
pub(super) async fn iproute2_json<T: DeserializeOwned>(line: &str) -> Result<T, ProgramError> {
    serde_json::from_str(&iproute2(line).await?).map_err(|error| ProgramError {
        command: line.to_owned(),
        outcome: format!("printed unexpected output: {error}"),
    })
}

/// Runs a script without arguments.
pub(super) async fn script(path: &Path, env: &[(String, String)]) -> Result<(), ProgramError> {
    let output = execute(path, &[], env, TIMEOUT).await;
    output.map(drop).map_err(|outcome| ProgramError { command: path.display().to_string(), outcome })
}

/// Returns the output of a program that succeeds, or a description of its failure.
pub(crate) async fn execute(
    program: &Path,
    arguments: &[String],
    env: &[(String, String)],
    timeout: Duration,
) -> Result<String, String> {
    let not_executed = |error: io::Error| format!("cannot be executed: {error}");
    let log =
        File::from(memfd_create("output", MemfdFlags::CLOEXEC).map_err(|error| not_executed(error.into()))?);
    let log_path = PathBuf::from(format!("/proc/self/fd/{}", log.as_raw_fd()));
    let command = Command { program, arguments, env, directory: Path::new("/"), log: &log };
    let mut process = command.spawn().map_err(not_executed)?;
    let limits = Limits {
        time: Some(timeout),
        output: &[&log],
        output_bytes_max: OUTPUT_BYTES_MAX,
        // A script may start a daemon, such as a DHCP server.
        leftovers: Leftovers::Stay,
    };
    let outcome = match process.finish(&limits, std::future::pending()).await.map(|(end, _)| end) {
        Ok(End::Exit(Exit::Code(0))) => {
            let output = fs::read(&log_path).map_err(|error| format!("left unreadable output: {error}"))?;
            return Ok(String::from_utf8_lossy(&output).into_owned());
        }
        Ok(End::Exit(Exit::Code(code))) => format!("failed with exit status {code}"),
        Ok(End::Exit(Exit::Signal(signal))) => format!("was killed by signal {signal}"),
        Ok(End::TimedOut | End::Cancelled) => format!("timed out after {} s", timeout.as_secs()),
        Ok(End::TooMuchOutput) => "was killed: it wrote too much output".to_owned(),
        Err(error) => format!("cannot be monitored: {error}"),
    };
    Err(outcome + &tail(&log_path))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(text: &str, timeout: Duration) -> Result<String, String> {
        execute(Path::new("sh"), &["-c".to_owned(), text.to_owned()], &[], timeout).await
    }

    #[tokio::test]
    async fn failures_include_the_output() {
        assert_eq!(shell("echo fine", TIMEOUT).await.unwrap(), "fine\n");
        let failed = shell("echo no bridge >&2; exit 3", TIMEOUT).await.unwrap_err();
        assert_eq!(failed, "failed with exit status 3; output: no bridge");
        assert_eq!(shell("sleep 1000", Duration::from_secs(1)).await.unwrap_err(), "timed out after 1 s");
        let missing = iproute2("no-such-program link").await.unwrap_err().to_string();
        assert!(
            missing.starts_with("`no-such-program link` cannot be executed: it is not installed"),
            "{missing}"
        );
    }
}
