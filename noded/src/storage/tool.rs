//! Runs storage tools and provider scripts.
//!
//! A tool is not killed with this daemon, because that could leave its storage half changed. It therefore runs below
//! `timeout`, which enforces the limit, and below `flock`, so that the next daemon waits for it before it touches the same
//! volume.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use muster_core::{storage::VolumeRef, text::output_suffix};
use muster_host::{Command, End, Exit, Leftovers, Limits, OpenFiles, find_program};
use rustix::fs::{MemfdFlags, memfd_create};
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::{StorageError, driver::Context};
use crate::{
    cancel::Cancel,
    system::program_log::{last_lines_of, read_end},
};

/// Room for a listing of 50,000 volumes.
const OUTPUT_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The exit status of `flock` for a lock that stays taken, and that of `timeout`.
const LOCKED: u8 = 123;
const TIMED_OUT: u8 = 124;
/// Exit statuses above this stand for signals.
const SIGNALLED: u8 = 128;
/// The wait for `timeout` to end a tool, beyond the limit.
const GRACE: Duration = Duration::from_secs(10);

/// One call to a tool.
pub(crate) struct Tool {
    /// Its name in errors.
    label: String,
    words: Vec<String>,
    limit: Duration,
    limit_advice: &'static str,
    lock: Option<PathBuf>,
    cancel: Cancel,
    pub(super) env: Vec<(String, String)>,
    pub(super) directory: PathBuf,
    files: OpenFiles,
    /// A text that errors must not contain.
    pub(super) secret: Option<String>,
}

fn memory_file() -> io::Result<File> {
    Ok(memfd_create("tool", MemfdFlags::CLOEXEC)?.into())
}

impl Tool {
    /// Prepares a command line. Calls that name the same volume run one after the other.
    pub(super) fn new(context: &Context, volume: Option<&VolumeRef>, label: &str, words: &[&str]) -> Self {
        Tool {
            lock: volume.map(|volume| context.file(volume, "lock")),
            limit_advice: " (the pool's parameter timeout extends that)",
            ..Tool::unlocked(context.limit, label, words)
        }
    }

    /// Prepares a command line that belongs to no volume.
    pub(crate) fn unlocked(limit: Duration, label: &str, words: &[&str]) -> Self {
        Tool {
            label: label.to_owned(),
            words: Vec::new(),
            limit,
            limit_advice: "",
            cancel: Cancel::default(),
            lock: None,
            env: vec![("LC_ALL".to_owned(), "C".to_owned())],
            directory: "/".into(),
            files: OpenFiles::default(),
            secret: None,
        }
        .args(words)
    }

    pub(crate) fn args(mut self, words: &[&str]) -> Self {
        self.words.extend(words.iter().map(|word| (*word).to_owned()));
        self
    }

    /// Gives more time to a tool that works on all of a volume, for at least this rate.
    pub(super) fn for_size(self, size_mib: u64, mib_per_s: u64) -> Self {
        Tool { limit: self.limit + Duration::from_secs(size_mib / mib_per_s), ..self }
    }

    /// Gives more time to a tool that may be interrupted safely, and lets a cancellation do so.
    pub(crate) fn long(self, more: Duration, cancel: &Cancel) -> Self {
        Tool { limit: self.limit + more, cancel: cancel.clone(), ..self }
    }

    /// Appends an option whose value is a file with this content. The file exists only in memory.
    pub(super) fn file_arg(mut self, option: &str, content: &str) -> Result<Self, StorageError> {
        let file = memory_file().and_then(|file| file.write_all_at(content.as_bytes(), 0).map(|()| file));
        let file = file.map_err(|error| self.not_executed(&error))?;
        let path = format!("/proc/self/fd/{}", self.files.add(file));
        Ok(self.args(&[option, &path]))
    }

    fn not_executed(&self, error: &io::Error) -> StorageError {
        StorageError::Tool { code: None, message: format!("{} cannot be executed: {error}", self.label) }
    }

    /// Runs the tool, and returns its standard output and standard error. Blocks, also within `block_on`.
    pub(super) fn outputs(&self) -> Result<[String; 2], StorageError> {
        let runtime = Handle::current();
        let ran = thread::scope(|scope| scope.spawn(|| runtime.block_on(self.execute())).join());
        let (end, [output, errors]) = ran
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|error| self.not_executed(&error))?;
        let seconds = self.limit.as_secs();
        let (code, outcome) = match end {
            End::Exit(Exit::Code(0)) => return Ok([output, errors]),
            End::Exit(Exit::Code(LOCKED)) => (
                None,
                format!("was not started: an earlier call for the volume has not ended within {seconds} s"),
            ),
            End::Exit(Exit::Code(TIMED_OUT)) | End::TimedOut => {
                (None, format!("timed out after {seconds} s{}", self.limit_advice))
            }
            End::Exit(Exit::Code(code)) if !(SIGNALLED + 1..SIGNALLED + 32).contains(&code) => {
                (Some(code), format!("failed with exit status {code}"))
            }
            End::Exit(_) => (None, format!("was killed by a signal, or timed out after {seconds} s")),
            End::Cancelled => (None, "was canceled".to_owned()),
            End::TooMuchOutput => (None, "was killed: it wrote too much output".to_owned()),
        };
        let mut said = if errors.trim().is_empty() { output } else { errors };
        if let Some(secret) = &self.secret {
            said = said.replace(secret, "<key>");
        }
        Err(StorageError::Tool { code, message: format!("{} {outcome}{}", self.label, quoted(&said)) })
    }

    /// Runs the tool, and returns its standard output.
    pub(crate) fn run(&self) -> Result<String, StorageError> {
        self.outputs().map(|[output, _]| output)
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, StorageError> {
        serde_json::from_str(&self.run()?).map_err(|error| {
            StorageError::Refused(format!("{} printed unexpected output: {error}", self.label))
        })
    }

    async fn execute(&self) -> io::Result<(End, [String; 2])> {
        find_program(Path::new(&self.words[0]))?;
        let (seconds, mut words) = (self.limit.as_secs().to_string(), Vec::new());
        if let Some(lock) = &self.lock {
            // With --close, a daemon that the tool starts does not inherit the lock.
            words.extend(
                ["flock", "--close", "-E", &LOCKED.to_string(), "-w", &seconds, &lock.to_string_lossy()]
                    .map(str::to_owned),
            );
        }
        words.extend(["timeout", "--kill-after=2", &seconds].map(str::to_owned));
        words.extend_from_slice(&self.words);
        let (output, log) = (memory_file()?, memory_file()?);
        let command = Command {
            program: Path::new(&words[0]),
            arguments: &words[1..],
            env: &self.env,
            directory: &self.directory,
            log: &log,
        };
        let time = Some(self.limit * (1 + u32::from(self.lock.is_some())) + GRACE);
        let limits = Limits {
            time,
            output: &[&output, &log],
            output_bytes_max: OUTPUT_BYTES_MAX,
            leftovers: Leftovers::Stay,
        };
        let (end, _) = command.spawn_to(&output, &self.files)?.finish(&limits, self.cancel.told()).await?;
        Ok((end, [read_end(&output, OUTPUT_BYTES_MAX)?.0, read_end(&log, OUTPUT_BYTES_MAX)?.0]))
    }
}

/// Formats the end of a tool's output, to follow an error.
pub(super) fn quoted(output: &str) -> String {
    output_suffix(last_lines_of(output).trim())
}

/// Repeats a call for up to `limit` while it fails because the volume is busy.
pub(super) fn while_busy<T>(
    limit: Duration,
    is_busy: impl Fn(u8, &str) -> bool,
    call: impl Fn() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let begun = std::time::Instant::now();
    loop {
        match call() {
            Err(StorageError::Tool { code: Some(code), message })
                if is_busy(code, &message) && begun.elapsed() < limit =>
            {
                thread::sleep(limit / 20)
            }
            result => return result,
        }
    }
}
