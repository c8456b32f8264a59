//! The script's process: applies hook rules X1 to X6, then executes the script.

use std::{
    ffi::CString,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt, net::UnixStream},
    path::Path,
};

use muster_host::{Fork, fork};
use rustix::{
    fs::Mode,
    process::{Pid, Resource, Rlimit, setrlimit, setsid, umask},
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout},
};

use super::filter::filter;
use crate::system::{execute, install_filter, reset_signals};

/// The weight of a session of its own, where the system shares the processor between sessions.
const AUTOGROUP: &str = "/proc/self/autogroup";

/// The script to start, with its environment and output files.
pub(crate) struct Start<'a> {
    pub(crate) path: &'a Path,
    pub(crate) env: &'a [CString],
    pub(crate) stdout: &'a File,
    pub(crate) stderr: &'a File,
}

/// A process that becomes the script as soon as it is released.
pub(crate) struct ScriptProcess {
    pub(super) pid: Pid,
    /// Takes a byte when the script may begin; gives the error's number if it can't be executed.
    pub(super) channel: UnixStream,
}

/// Starts the script's process. It waits for somebody who watches it.
///
/// # Errors
/// When the system has no room for it.
pub(crate) fn start(start: &Start<'_>) -> io::Result<ScriptProcess> {
    let (mut channel, mut other) = UnixStream::pair()?;
    match fork()? {
        Fork::Child => {
            drop(channel);
            let error = become_script(start, &mut other);
            let number = error.raw_os_error().unwrap_or(libc::EIO);
            let _nobody_listens = other.write_all(&number.to_ne_bytes());
            std::process::exit(1);
        }
        Fork::Parent(pid) => {
            drop(other);
            channel.read_exact(&mut [0])?;
            Ok(ScriptProcess { pid, channel })
        }
    }
}

/// Comes back only with an error.
fn become_script(start: &Start<'_>, channel: &mut UnixStream) -> io::Error {
    match prepare(start, channel).and_then(|()| Ok(CString::new(start.path.as_os_str().as_bytes())?)) {
        Ok(path) => execute(&path, start.env),
        Err(error) => error,
    }
}

fn prepare(start: &Start<'_>, channel: &mut UnixStream) -> io::Result<()> {
    setsid()?;
    let _not_everywhere = fs::write(AUTOGROUP, "19");
    dup2_stdin(File::open("/dev/null")?)?;
    dup2_stdout(start.stdout)?;
    dup2_stderr(start.stderr)?;
    umask(Mode::RWXG | Mode::RWXO);
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    channel.write_all(&[0])?;
    channel.read_exact(&mut [0])?;
    reset_signals();
    install_filter(&mut filter())
}
