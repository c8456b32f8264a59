//! Runs the programs that read images: as a guest's user, with resource limits, and within one deadline for each image.

use std::{
    fs::{File, Permissions},
    io::{self, Read, Seek},
    os::{
        fd::OwnedFd,
        unix::{fs::PermissionsExt, net::UnixStream},
    },
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use muster_host::{End, Exit, Leftovers, Limits, OpenFiles, Process, find_program, make_private_dir};
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::runtime::Handle;
use uuid::Uuid;

use super::{bytes::ReadAt, error::ImageFileError};
use crate::{
    cancel::Cancel,
    guest_users::{GuestProgram, GuestUsers},
};

/// Enough for the largest tables of `qemu-img`, and for the stacks of its 64 I/O threads.
const MEMORY_BYTES_MAX: u64 = 2 << 30;
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;
const PIECE_BYTES: usize = 1024 * 1024;
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Returns the time for checking and converting a file. The master waits longer.
pub(super) fn time_limit(file_bytes: u64) -> Duration {
    Duration::from_secs(1200 + 2 * (file_bytes >> 20))
}

/// The users that the programs run as, and the private directory for their temporary files.
#[derive(Clone)]
pub(crate) struct Sandbox {
    pub(crate) users: GuestUsers,
    pub(crate) directory: PathBuf,
}

impl Sandbox {
    /// Creates a file without a name. `qemu-img` reopens its descriptors, so the mode must admit other users.
    pub(super) fn scratch_file(
        &self,
        mode: u32,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<File, ImageFileError> {
        make_private_dir(&self.directory)?;
        let created = tempfile::tempfile_in(&self.directory).and_then(|mut file| {
            file.set_permissions(Permissions::from_mode(mode))?;
            fill(&mut file).map(|()| file)
        });
        created.map_err(ImageFileError::writing(&self.directory))
    }
}

/// A program that some images need.
#[derive(Debug)]
pub(crate) struct Tool {
    pub(super) name: &'static str,
    /// The Debian package.
    pub(super) package: &'static str,
    pub(super) needed_by: &'static str,
}

impl Tool {
    pub(super) fn find(&'static self) -> Result<PathBuf, ImageFileError> {
        find_program(Path::new(self.name)).map_err(|error| ImageFileError::NotInstalled(self, error))
    }

    /// Adds a file to those of the program, and returns the path at which it can open it.
    pub(super) fn lend(&self, file: &File, files: &mut OpenFiles) -> Result<String, ImageFileError> {
        Ok(format!("/proc/self/fd/{}", files.add(file.try_clone().map_err(self.failed())?)))
    }

    fn failed(&self) -> impl Fn(io::Error) -> ImageFileError {
        |error| ImageFileError::Run(self.name, error)
    }
}

/// A command line with its open files.
pub(super) struct Invocation {
    pub(super) tool: &'static Tool,
    pub(super) arguments: Vec<String>,
    pub(super) files: OpenFiles,
    /// The limit on the length of the files that it writes.
    pub(super) file_bytes_max: u64,
}

/// The exit status and the messages of a program.
pub(super) type Ran = (u8, String);

/// The runner of all programs for one image. Its methods block.
pub(super) struct Runner<'a> {
    pub(super) sandbox: &'a Sandbox,
    pub(super) cancel: &'a Cancel,
    owner: Uuid,
    started: Instant,
    time: Duration,
}

impl<'a> Runner<'a> {
    /// Starts the clock. The programs run as the user of `owner`.
    pub(super) fn new(sandbox: &'a Sandbox, owner: Uuid, time: Duration, cancel: &'a Cancel) -> Self {
        Runner { sandbox, cancel, owner, started: Instant::now(), time }
    }

    /// Fails once the work is canceled or its time is over.
    pub(super) fn may_continue(&self) -> Result<(), ImageFileError> {
        if self.cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        if self.started.elapsed() >= self.time {
            return Err(ImageFileError::TimedOut(self.time.as_secs()));
        }
        Ok(())
    }

    /// Runs a program, and regularly calls `report` with its messages so far.
    pub(super) fn run(&self, invocation: Invocation, report: &dyn Fn(&str)) -> Result<Ran, ImageFileError> {
        let tool = invocation.tool;
        let (process, log) =
            self.spawn(invocation, |program| self.sandbox.users.spawn(self.owner, program))?;
        self.wait(tool, process, &log, self.cancel.told(), report)
    }

    /// Runs a program on `input`, and passes its output to `consume`. An error of that ends the program at once.
    pub(super) fn filter(
        &self,
        invocation: Invocation,
        mut input: &File,
        consume: impl FnMut(&[u8]) -> Result<(), ImageFileError>,
    ) -> Result<Ran, ImageFileError> {
        let tool = invocation.tool;
        // Unlike a pipe, a socket has a read timeout.
        let (ours, theirs) = UnixStream::pair().map_err(tool.failed())?;
        ours.set_read_timeout(Some(POLL_PERIOD)).and_then(|()| input.rewind()).map_err(tool.failed())?;
        let (process, log) = self.spawn(invocation, |program| {
            self.sandbox.users.spawn_filter(self.owner, program, input, &OwnedFd::from(theirs).into())
        })?;
        match self.drain(tool, ours, consume) {
            Ok(()) => self.wait(tool, process, &log, self.cancel.told(), &|_| ()),
            Err(error) => {
                drop(self.wait(tool, process, &log, std::future::ready(()), &|_| ()));
                Err(error)
            }
        }
    }

    /// Reads a stream to its end. All pieces but the last are full, so blocks of zeros stay aligned.
    fn drain(
        &self,
        tool: &Tool,
        mut stream: UnixStream,
        mut consume: impl FnMut(&[u8]) -> Result<(), ImageFileError>,
    ) -> Result<(), ImageFileError> {
        let (mut piece, mut filled) = (vec![0; PIECE_BYTES], 0);
        loop {
            self.may_continue()?;
            match stream.read(&mut piece[filled..]) {
                Ok(0) => return consume(&piece[..filled]),
                Ok(bytes) => filled += bytes,
                Err(error)
                    if [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&error.kind()) => {}
                Err(error) => return Err(tool.failed()(error)),
            }
            if filled == PIECE_BYTES {
                consume(&piece)?;
                filled = 0;
            }
        }
    }

    /// Returns the process and the file that gets its messages.
    fn spawn(
        &self,
        invocation: Invocation,
        start: impl FnOnce(GuestProgram<'_>) -> io::Result<Process>,
    ) -> Result<(Process, File), ImageFileError> {
        let Invocation { tool, arguments, files, file_bytes_max } = invocation;
        // The limit on CPU time also ends a process that outlives this daemon.
        let limits = [
            format!("--data={MEMORY_BYTES_MAX}"),
            format!("--cpu={}", self.time.as_secs()),
            "--core=0".to_owned(),
        ];
        let arguments = [&limits[..], &[tool.find()?.display().to_string()], &arguments].concat();
        let log = memfd_create(tool.name, MemfdFlags::CLOEXEC).map_err(|errno| tool.failed()(errno.into()));
        let log = File::from(log?);
        let process = start(GuestProgram {
            name: "prlimit",
            arguments: &arguments,
            groups: &[],
            disk_bytes_max: file_bytes_max,
            keeps_buffers: false,
            stdout: None,
            locks_memory: false,
            files,
            log: &log,
        });
        Ok((process.map_err(tool.failed())?, log))
    }

    fn wait(
        &self,
        tool: &Tool,
        mut process: Process,
        log: &File,
        cancelled: impl Future<Output = ()>,
        report: &dyn Fn(&str),
    ) -> Result<Ran, ImageFileError> {
        let limits = Limits {
            time: Some(self.time.saturating_sub(self.started.elapsed())),
            output: &[log],
            output_bytes_max: OUTPUT_BYTES_MAX,
            leftovers: Leftovers::End,
        };
        let finished = Handle::current().block_on(async {
            let mut finished = std::pin::pin!(process.finish(&limits, cancelled));
            loop {
                match tokio::time::timeout(POLL_PERIOD, &mut finished).await {
                    Ok(finished) => return finished,
                    Err(_) => report(&output(log)),
                }
            }
        });
        let outcome = match finished.map_err(tool.failed())?.0 {
            End::Exit(Exit::Code(code)) => return Ok((code, output(log))),
            End::Cancelled => return Err(ImageFileError::Cancelled),
            End::TimedOut => return Err(ImageFileError::TimedOut(self.time.as_secs())),
            End::Exit(Exit::Signal(signal)) => format!("was killed by signal {signal}"),
            End::TooMuchOutput => format!("reported too many errors: {}", first_message(&output(log))),
        };
        Err(ImageFileError::Program { program: tool.name, outcome })
    }
}

fn output(log: &File) -> String {
    let bytes = log.metadata().and_then(|metadata| log.bytes_at(0, metadata.len().min(OUTPUT_BYTES_MAX)));
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

/// Returns the first line of a program's messages that is not progress.
pub(super) fn first_message(output: &str) -> String {
    let mut lines = output.split(['\r', '\n']).map(str::trim);
    let line = lines.find(|line| !line.is_empty() && !line.ends_with("/100%)"));
    line.unwrap_or("no message").chars().take(300).collect()
}
