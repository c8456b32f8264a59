//! Runs commands in a `guestfish` process.
//!
//! It reads them from its standard input, where `!` would start a shell, so every argument is escaped. A random marker
//! follows the output of each command. Neither a guest nor the appliance can know that.

use std::{
    fmt::Write as _,
    fs::File,
    io::{self, Read, Seek, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::Path,
    time::{Duration, Instant},
};

use muster_core::{guest_path::escape, params::Accel};
use muster_host::{OpenFiles, Process, end_session};
use rustix::fs::{MemfdFlags, OFlags, fcntl_setfl, memfd_create};
use tonic::Status;
use uuid::Uuid;

use super::{Readers, failure};
use crate::{
    guest_users::GuestProgram,
    hypervisor::{accel, kvm_groups},
    storage::MIB,
};

/// It would take the rest of a longer line for the next command.
const LINE_BYTES_MAX: usize = 8000;
const PIECE_BYTES: usize = 256 * 1024;
/// Room for the names in a directory with millions of files.
const OUTPUT_BYTES_MAX: usize = 128 << 20;
const ERROR_BYTES_MAX: u64 = 2048;
/// The journals that are replayed go to temporary files.
const FILE_BYTES_MAX: u64 = 8192 * MIB;
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// The limit for a command that neither prints anything nor reads from a disk.
const STALL_LIMIT: Duration = Duration::from_secs(300);

/// The reason why a command has failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The next command may succeed.
    Command(Status),
    /// The reader must end.
    Fatal(Status),
}

/// Fails to end the reader, and otherwise returns a number that grows with its progress.
pub(super) type Watch<'a> = &'a mut dyn FnMut() -> Result<u64, Status>;

pub(super) struct Guestfish<'a> {
    process: Process,
    /// Its standard input and output.
    socket: UnixStream,
    errors: File,
    marker: String,
    pub(super) watch: Watch<'a>,
}

/// Writes a command as a line that has only the words' bytes, whatever they are.
fn line(words: &[&[u8]]) -> String {
    let mut line = String::from_utf8_lossy(words[0]).into_owned();
    for word in &words[1..] {
        line.push_str(" \"");
        for &byte in *word {
            if byte.is_ascii_alphanumeric() || b"/.-_:".contains(&byte) {
                line.push(byte.into());
            } else {
                write!(line, "\\x{byte:02x}").expect("a string takes any text");
            }
        }
        line.push('"');
    }
    line
}

fn broken(error: io::Error) -> Failure {
    Failure::Fatal(Status::failed_precondition(format!("cannot run guestfish: {error}")))
}

impl<'a> Guestfish<'a> {
    /// Starts it as the user of `owner`, with that user's directory for temporary files.
    pub(super) fn start(
        readers: &Readers,
        owner: Uuid,
        appliance: &Path,
        temporary: &Path,
        watch: Watch<'a>,
    ) -> Result<Self, Status> {
        let has_kvm = accel(Accel::Auto, &readers.node.users) == Accel::Kvm;
        // If the host runs out of memory, the kernel must kill this and not a guest.
        let mut arguments =
            Vec::from(["--pdeathsig=KILL", "choom", "-n", "1000", "--", "env"].map(str::to_owned));
        let places = ["TMPDIR", "XDG_RUNTIME_DIR", "LIBGUESTFS_CACHEDIR", "HOME"];
        arguments.extend(places.map(|name| format!("{name}={}", temporary.display())));
        arguments.push(format!("LIBGUESTFS_PATH={}", appliance.display()));
        arguments.extend(["LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_MEMSIZE=768"].map(str::to_owned));
        arguments.extend((!has_kvm).then(|| "LIBGUESTFS_BACKEND_SETTINGS=force_tcg".to_owned()));
        arguments.extend([readers.program.display().to_string(), "--no-progress-bars".to_owned()]);
        let groups = kvm_groups().filter(|_| has_kvm).unwrap_or_default();
        let start = || {
            let (socket, theirs) = UnixStream::pair()?;
            socket.set_read_timeout(Some(POLL_PERIOD))?;
            socket.set_write_timeout(Some(STALL_LIMIT))?;
            let (theirs, errors) =
                (File::from(OwnedFd::from(theirs)), File::from(memfd_create("errors", MemfdFlags::CLOEXEC)?));
            fcntl_setfl(&errors, OFlags::APPEND)?;
            let program = GuestProgram {
                name: "setpriv",
                arguments: &arguments,
                groups: &groups,
                disk_bytes_max: FILE_BYTES_MAX,
                keeps_buffers: false,
                files: OpenFiles::default(),
                log: &errors,
                stdout: None,
                locks_memory: false,
            };
            Ok::<_, io::Error>((
                readers.node.users.spawn_filter(owner, program, &theirs, &theirs)?,
                socket,
                errors,
            ))
        };
        let (process, socket, errors) = start().map_err(|error| failure(&error))?;
        Ok(Guestfish { process, socket, errors, marker: Uuid::new_v4().simple().to_string(), watch })
    }

    /// Takes its messages since the last call. They may quote a guest's file names.
    fn take_errors(&mut self) -> io::Result<String> {
        let mut bytes = Vec::new();
        self.errors.rewind()?;
        (&self.errors).take(ERROR_BYTES_MAX).read_to_end(&mut bytes)?;
        self.errors.set_len(0)?;
        let text = escape(bytes.trim_ascii());
        Ok(text.split_once("libguestfs: error: ").map_or(text.as_str(), |it| it.1).replace("\\x0a", " "))
    }

    /// Runs a command, and passes on its output. An error of `sink` is fatal, because the output cannot be stopped.
    pub(super) fn stream(
        &mut self,
        words: &[&[u8]],
        sink: &mut dyn FnMut(&[u8]) -> Result<(), Status>,
    ) -> Result<(), Failure> {
        let line = line(words);
        if line.len() > LINE_BYTES_MAX {
            return Err(Failure::Command(Status::failed_precondition(
                "the path is too long: get a directory above it",
            )));
        }
        self.socket.write_all(format!("-{line}\necho {}\n", self.marker).as_bytes()).map_err(broken)?;

        let end = format!("{}\n", self.marker).into_bytes();
        let (mut buffer, mut filled, mut progress) =
            (vec![0; PIECE_BYTES + end.len()], 0, (0, Instant::now()));
        while !buffer[..filled].ends_with(&end) {
            if filled == buffer.len() {
                sink(&buffer[..PIECE_BYTES]).map_err(Failure::Fatal)?;
                buffer.copy_within(PIECE_BYTES.., 0);
                filled = end.len();
            }
            let (reads, before) = ((self.watch)().map_err(Failure::Fatal)?, filled);
            match self.socket.read(&mut buffer[filled..]) {
                Ok(0) => {
                    let said = self.take_errors().map_err(broken)?;
                    return Err(broken(io::Error::other(format!("it has ended: {said}"))));
                }
                Ok(count) => filled += count,
                Err(error)
                    if [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&error.kind()) => {}
                Err(error) => return Err(broken(error)),
            }
            if filled > before || reads > progress.0 {
                progress = (reads, Instant::now());
            } else if progress.1.elapsed() > STALL_LIMIT {
                return Err(broken(io::Error::other(format!(
                    "it has made no progress for {} s",
                    STALL_LIMIT.as_secs()
                ))));
            }
        }

        // The cause of an error may be a disk that could not be read.
        (self.watch)().map_err(Failure::Fatal)?;
        match self.take_errors().map_err(broken)? {
            error if error.is_empty() => sink(&buffer[..filled - end.len()]).map_err(Failure::Fatal),
            error => Err(Failure::Command(Status::failed_precondition(error))),
        }
    }

    /// Runs a command, and returns its output.
    pub(super) fn output(&mut self, words: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        let mut output = Vec::new();
        self.stream(words, &mut |piece| {
            output.extend(piece);
            let is_long = output.len() > OUTPUT_BYTES_MAX;
            if is_long {
                Err(Status::failed_precondition("the directory has too many files for a listing"))
            } else {
                Ok(())
            }
        })?;
        Ok(output)
    }

    /// Runs a command that prints one value, which may have several lines.
    pub(super) fn value(&mut self, words: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        let mut output = self.output(words)?;
        output.pop();
        Ok(output)
    }
}

impl Drop for Guestfish<'_> {
    fn drop(&mut self) {
        if let Err(error) = end_session(self.process.pid()) {
            tracing::warn!(%error, "a backup's reader has not ended yet");
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_name_can_end_its_argument_or_start_a_shell() {
        let line = super::line(&[b"download", b"/a b\"\n!sh|'\\\xe9;#", b"-"]);
        assert_eq!(line, r#"download "/a\x20b\x22\x0a\x21sh\x7c\x27\x5c\xe9\x3b\x23" "-""#);
    }
}
