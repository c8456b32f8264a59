//! The init process of a sandbox: completes the sandbox from inside, starts scripts and traces them.

use std::{ffi::CString, fs::File, io::Read, os::unix::fs::OpenOptionsExt};

use muster_core::hooks::{SCRIPT_PATH, VARIABLE_PREFIX};
use rustix::{
    fs::fstatvfs,
    mount::{MountFlags, UnmountFlags, mount, mount_bind_recursive, mount_remount, unmount},
    process::{Signal, chdir, pivot_root, set_parent_process_death_signal},
    system::sethostname,
};

use crate::{
    failure::{ErrorContext, Failure},
    paths::{ROOT, STDERR, STDOUT},
    protocol::Script,
    system::start_loopback,
    watch::{Limits, Start, WatchReport, start, watch},
};

/// Size of the file system in which a script writes.
pub(crate) const WRITTEN_MIB_MAX: u64 = 256;

const PROC_FLAGS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV).union(MountFlags::NOEXEC);

/// A sandbox, as its init process sees it.
pub(crate) struct Sandbox {
    stdout: File,
    stderr: File,
}

impl Sandbox {
    /// Moves this process into the sandbox. `go` gives a byte when the parent has done its part, and ends with the parent.
    ///
    /// # Errors
    /// When the machine refuses something.
    pub(crate) fn enter(mut go: impl Read) -> Result<Self, Failure> {
        set_parent_process_death_signal(Some(Signal::KILL)).doing("set the parent-death signal")?;
        // A parent that had ended before would not be noticed otherwise.
        go.read_exact(&mut [0]).doing("start a run")?;
        let output = |path| File::options().append(true).create(true).mode(0o600).open(path);
        let stdout = output(STDOUT).doing("create an output file")?;
        let stderr = output(STDERR).doing("create an output file")?;
        change_root()?;
        start_loopback().doing("bring up the sandbox's loopback interface")?;
        Ok(Sandbox { stdout, stderr })
    }

    /// Runs a script to its end.
    ///
    /// # Errors
    /// When the machine refuses something, or the script goes beyond a limit.
    pub(crate) fn run(&self, script: &Script, write_max: Option<u32>) -> Result<WatchReport, Failure> {
        sethostname(script.host_name.as_bytes()).doing("set the sandbox's host name")?;
        let env = environment(script).doing("pass the environment to the script")?;
        let started =
            start(&Start { path: &script.path, env: &env, stdout: &self.stdout, stderr: &self.stderr });
        let protect = || {
            // Root may write there, whatever namespace he is in: also what restarts the machine.
            mount_remount("/proc", PROC_FLAGS | MountFlags::BIND | MountFlags::RDONLY, c"")
                .doing("make /proc read-only")
        };
        let is_full = || match fstatvfs(&self.stdout) {
            Ok(space) if space.f_bfree == 0 || space.f_ffree == 0 => {
                Err(Failure::WritesTooMuch { mib: WRITTEN_MIB_MAX })
            }
            Ok(_) | Err(_) => Ok(()),
        };
        let limits = Limits { time: script.time_max, write: write_max };
        watch(&script.path, started.doing("start a process")?, limits, protect, is_full)
    }

    /// Prepares for another script, whose process lowers its priority through `/proc` before that is protected again.
    ///
    /// # Errors
    /// When the machine refuses something.
    pub(crate) fn reset(&self) -> Result<(), Failure> {
        self.stdout.set_len(0).doing("empty an output file")?;
        self.stderr.set_len(0).doing("empty an output file")?;
        mount_remount("/proc", PROC_FLAGS | MountFlags::BIND, c"").doing("make /proc writable")
    }

    /// Counts the free inodes of the tmpfs behind the overlays. Each file that a script creates, changes or removes takes one.
    ///
    /// # Errors
    /// When the machine refuses something.
    pub(crate) fn free_inodes(&self) -> Result<u64, Failure> {
        Ok(fstatvfs(&self.stdout).doing("inspect the sandbox's tmpfs")?.f_ffree)
    }
}

/// Makes the copy the only files that this process sees.
fn change_root() -> Result<(), Failure> {
    // Only a mount that was made in this namespace can become its root.
    mount_bind_recursive(ROOT, ROOT).doing("enter the sandbox")?;
    chdir(ROOT).doing("enter the sandbox")?;
    // While the old one is still there: the kernel asks for it.
    mount("proc", "proc", "proc", PROC_FLAGS, None)
        .doing("mount /proc in the sandbox (containers that mask parts of /proc forbid this)")?;
    let flags = MountFlags::NOSUID | MountFlags::NOEXEC;
    mount("devpts", "dev/pts", "devpts", flags, c"newinstance,ptmxmode=0666,mode=0620")
        .doing("mount /dev/pts in the sandbox")?;
    pivot_root(".", ".").doing("enter the sandbox")?;
    unmount(".", UnmountFlags::DETACH).doing("detach the host's file systems")?;
    chdir("/").doing("enter the sandbox")
}

/// The whole environment of a script (hook rule X5).
fn environment(script: &Script) -> std::io::Result<Vec<CString>> {
    let variables = script.env.iter().map(|(name, value)| format!("{VARIABLE_PREFIX}{name}={value}"));
    let all = [format!("PATH={SCRIPT_PATH}")].into_iter().chain(variables);
    Ok(all.map(CString::new).collect::<Result<_, _>>()?)
}
