//! Runs `qemu-img` on a qcow2 image: as a guest's user, with resource limits, and with open files instead of paths.
//!
//! It never gets a disk. It writes to a file without a name, so a failure or a crash leaves nothing behind.

use std::{
    fs::{File, Permissions},
    io::{self, Seek},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_host::{End, Exit, Leftovers, Limits, OpenFiles, Process, find_program, make_private_dir};
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::runtime::Handle;
use uuid::Uuid;

use super::{
    bytes::ReadAt,
    error::{ImageFileError, Refusal},
};
use crate::{
    cancel::Cancel,
    guest_users::{GuestProgram, GuestUsers},
    progress::{Progress, ProgressFn},
};

/// Enough for the largest tables, and for the stacks of its 64 I/O threads.
const MEMORY_BYTES_MAX: u64 = 2 << 30;
/// The time limit is this, and one second for each MiB of the file.
const TIME_BASE: Duration = Duration::from_secs(600);
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;
const PROGRESS_PERIOD: Duration = Duration::from_millis(200);
/// The exit status of `check` for unused clusters, which are harmless.
const ONLY_LEAKS: u8 = 3;

/// The users that `qemu-img` runs as, and the private directory for its temporary files.
#[derive(Clone)]
pub(crate) struct Sandbox {
    pub(crate) users: GuestUsers,
    pub(crate) directory: PathBuf,
}

impl Sandbox {
    /// Creates a file without a name. `qemu-img` reopens its descriptors, so the mode must admit other users.
    fn scratch_file(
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

pub(super) fn find() -> Result<PathBuf, ImageFileError> {
    find_program(Path::new("qemu-img")).map_err(ImageFileError::NoQemuImg)
}

/// A runner of `qemu-img` for one image.
pub(super) struct QemuImg<'a> {
    sandbox: &'a Sandbox,
    image: File,
    virtual_bytes: u64,
    time: Duration,
    owner: Uuid,
    cancel: &'a Cancel,
}

impl<'a> QemuImg<'a> {
    pub(super) fn new(
        sandbox: &'a Sandbox,
        image: &File,
        length: u64,
        virtual_bytes: u64,
        owner: Uuid,
        cancel: &'a Cancel,
    ) -> Result<Self, ImageFileError> {
        let mut image = image.try_clone().map_err(Refusal::Read)?;
        let is_private = image.metadata().map_err(Refusal::Read)?.permissions().mode() & 0o004 == 0;
        if is_private && sandbox.users.are_others() {
            image.rewind().map_err(Refusal::Read)?;
            image = sandbox.scratch_file(0o644, |copy| io::copy(&mut image, copy).map(drop))?;
        }
        Ok(QemuImg {
            sandbox,
            image,
            virtual_bytes,
            time: TIME_BASE + Duration::from_secs(length >> 20),
            owner,
            cancel,
        })
    }

    /// Checks the consistency of the metadata.
    pub(super) fn check(&self) -> Result<(), ImageFileError> {
        match self.run("check", &["-q"], OpenFiles::default(), &[], &|_| ())? {
            (0 | ONLY_LEAKS, _) => Ok(()),
            (_, output) => Err(Refusal::Corrupt(format!("qemu-img check: {output}")).into()),
        }
    }

    /// Reads all data, which is the only way to find damaged compressed clusters.
    pub(super) fn read_all(&self) -> Result<(), ImageFileError> {
        let target = format!("driver=null-co,size={}", self.virtual_bytes);
        self.convert(&["--target-image-opts"], OpenFiles::default(), target, &|_| ())
    }

    /// Converts the image to a sparse raw file without a name.
    pub(super) fn to_raw(&self, tell: ProgressFn<'_>) -> Result<File, ImageFileError> {
        let raw = self.sandbox.scratch_file(0o666, |file| file.set_len(self.virtual_bytes))?;
        let mut files = OpenFiles::default();
        let target = lend(&raw, &mut files)?;
        self.convert(&["-p", "-O", "raw"], files, target, tell).map(|()| raw)
    }

    fn convert(
        &self,
        options: &[&str],
        files: OpenFiles,
        target: String,
        tell: ProgressFn<'_>,
    ) -> Result<(), ImageFileError> {
        let options = [&["-n", "--target-is-zero"], options].concat();
        match self.run("convert", &options, files, &[target], tell)? {
            (0, _) => Ok(()),
            (_, output) if output.contains("No space left") => {
                Err(ImageFileError::Full(self.sandbox.directory.clone()))
            }
            (_, output) if output.contains("error while reading") => Err(Refusal::Corrupt(output).into()),
            (_, output) => {
                Err(ImageFileError::QemuImg { verb: "convert", outcome: format!("failed: {output}") })
            }
        }
    }

    /// Returns the exit status and the first message.
    fn run(
        &self,
        verb: &'static str,
        options: &[&str],
        mut files: OpenFiles,
        targets: &[String],
        tell: ProgressFn<'_>,
    ) -> Result<(u8, String), ImageFileError> {
        // The limit on CPU time also ends a process that outlives this daemon.
        let mut arguments =
            vec![format!("--data={MEMORY_BYTES_MAX}"), format!("--cpu={}", self.time.as_secs())];
        arguments.extend(["--core=0".to_owned(), find()?.display().to_string()]);
        arguments.extend([verb, "-f", "qcow2"].iter().chain(options).map(ToString::to_string));
        arguments.push(lend(&self.image, &mut files)?);
        arguments.extend_from_slice(targets);
        let log =
            memfd_create("qemu-img", MemfdFlags::CLOEXEC).map_err(|errno| ImageFileError::Run(errno.into()));
        let log = File::from(log?);
        let process = self.spawn(&arguments, files, &log);
        let end = process.and_then(|process| Handle::current().block_on(self.wait(process, &log, tell)));
        let outcome = match end.map_err(ImageFileError::Run)? {
            End::Exit(Exit::Code(code)) => return Ok((code, first_message(&output(&log)))),
            End::Cancelled => return Err(ImageFileError::Cancelled),
            End::Exit(Exit::Signal(signal)) => format!("was killed by signal {signal}"),
            End::TimedOut => format!("did not finish within {} s", self.time.as_secs()),
            End::TooMuchOutput => format!("reported too many errors: {}", first_message(&output(&log))),
        };
        Err(ImageFileError::QemuImg { verb, outcome })
    }

    fn spawn(&self, arguments: &[String], files: OpenFiles, log: &File) -> io::Result<Process> {
        let (name, disk_bytes_max) = ("prlimit", self.virtual_bytes);
        self.sandbox.users.spawn(
            self.owner,
            GuestProgram { keeps_buffers: false, name, arguments, groups: &[], disk_bytes_max, files, log },
        )
    }

    async fn wait(&self, mut process: Process, log: &File, tell: ProgressFn<'_>) -> io::Result<End> {
        let limits = Limits {
            time: Some(self.time),
            output: &[log],
            output_bytes_max: OUTPUT_BYTES_MAX,
            leftovers: Leftovers::End,
        };
        let mut finished = std::pin::pin!(process.finish(&limits, self.cancel.told()));
        loop {
            if let Ok(finished) = tokio::time::timeout(PROGRESS_PERIOD, &mut finished).await {
                return Ok(finished?.0);
            }
            // The copy to the disk is the other half.
            let percent = last_percent(&output(log)).map(|percent| percent / 2);
            tell(Progress { text: "converting the image".to_owned(), percent, copy: None });
        }
    }
}

fn lend(file: &File, files: &mut OpenFiles) -> Result<String, ImageFileError> {
    Ok(format!("/proc/self/fd/{}", files.add(file.try_clone().map_err(ImageFileError::Run)?)))
}

fn output(log: &File) -> String {
    let bytes = log.metadata().and_then(|metadata| log.bytes_at(0, metadata.len().min(OUTPUT_BYTES_MAX)));
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

/// Parses the last progress line, such as `(12.50/100%)`.
fn last_percent(output: &str) -> Option<u32> {
    let number = output.rsplit_once("/100%)")?.0.rsplit_once('(')?.1;
    number.split('.').next()?.parse().ok().filter(|percent| *percent <= 100)
}

fn first_message(output: &str) -> String {
    let mut lines = output.split(['\r', '\n']).map(str::trim);
    let line = lines.find(|line| !line.is_empty() && !line.ends_with("/100%)"));
    line.unwrap_or("no message").chars().take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_and_messages_are_separated() {
        let output = "    (0.00/100%)\r    (12.50/100%)\rqemu-img: error while reading\n\n";
        assert_eq!(last_percent(output), Some(12));
        assert_eq!(first_message(output), "qemu-img: error while reading");
        assert_eq!(last_percent(""), None);
    }
}
