//! Starts programs with `posix_spawn`, whose cost does not depend on the size of the daemon.
//!
//! This is the crate's only unsafe code. A fork would copy the page tables of the whole daemon, and the standard library
//! uses `posix_spawn` only if no new session is requested. So this module calls the C library directly, and has it set up
//! everything that hook rules X2, X3, X4 and X6 require: session, signals, directory and descriptors. The umask is
//! inherited from the daemon; see [`prepare_process`].

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::ptr;
use std::thread;
use std::time::Duration;

use rustix::fs::Mode;
use rustix::process::{Pid, PidfdFlags, Signal, WaitId, WaitIdOptions};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A program that is being written is waited for this often and long: one put there a moment ago counts (hook rule D6).
const BUSY_RETRIES_MAX: u32 = 10;
const BUSY_RETRY: Duration = Duration::from_millis(100);

/// Proof that the process has the umask that scripts are to have.
#[derive(Debug, Clone, Copy)]
pub struct PreparedProcess(());

/// Sets this process's umask to 077; to be called once, when a daemon starts (hook rule X6).
///
/// `posix_spawn` can't set a umask, so scripts inherit the daemon's. It suits the daemon as well: all its files and
/// its socket are private from the moment they exist.
pub fn prepare_process() -> PreparedProcess {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    PreparedProcess(())
}

/// The description of a program to start.
#[derive(Debug, Clone, Copy)]
pub struct Program<'a> {
    /// Absolute path; also `argv[0]` (X1).
    pub path: &'a CStr,
    /// What follows in `argv`; nothing for a script (X1).
    pub arguments: &'a [CString],
    /// The whole environment, `NAME=value` each (X5).
    pub env: &'a [CString],
    /// Where it starts; `/` for a script (X2).
    pub directory: &'a CStr,
    /// Becomes descriptor 0; `/dev/null` where there is none (X3).
    pub stdin: Option<&'a File>,
    /// Becomes descriptor 1.
    pub stdout: &'a File,
    /// Becomes descriptor 2.
    pub stderr: &'a File,
    /// Become descriptors 3, 4 and so on; a script gets none (X3).
    pub files: &'a [OwnedFd],
}

/// The descriptor that a program's file becomes, by its place among [`Program::files`].
pub(crate) fn file_number(place: usize) -> RawFd {
    3 + RawFd::try_from(place).expect("a program gets a few files")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// By exit, with this status.
    Code(u8),
    Signal(i32),
}

/// A started program, leader of a session and a group of its own. Dropped, it runs on, and is reaped in the background.
#[derive(Debug)]
pub struct Process {
    pid: Pid,
    pidfd: OwnedFd,
    reaped: bool,
}

impl Process {
    /// The process, which is also the number of its group and session.
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Waits until the process has ended. It stays a zombie, so its number stays taken, until [`Process::reap`].
    ///
    /// # Errors
    /// When the process can't be watched.
    pub async fn exited(&self) -> io::Result<()> {
        exited(self.pidfd.as_fd()).await
    }

    /// The process as a descriptor.
    pub fn pidfd(&self) -> BorrowedFd<'_> {
        self.pidfd.as_fd()
    }

    /// How the program ended; to be asked for when it has.
    ///
    /// # Errors
    /// When it has not.
    pub fn exit(&mut self) -> io::Result<Exit> {
        self.reap()?.ok_or_else(|| io::Error::other("the process has not ended"))
    }

    /// Takes the exit status if the process has ended.
    ///
    /// # Errors
    /// When the system does not say it.
    pub fn reap(&mut self) -> io::Result<Option<Exit>> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        let Some(status) = rustix::process::waitid(WaitId::PidFd(self.pidfd.as_fd()), options)? else {
            return Ok(None);
        };
        self.reaped = true;
        Ok(Some(match (status.exit_status(), status.terminating_signal()) {
            (Some(code), _) => Exit::Code(u8::try_from(code).expect("an exit status has 8 bits")),
            (None, Some(signal)) => Exit::Signal(signal),
            (None, None) => unreachable!("only ends are waited for, not {status:?}"),
        }))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.reaped || matches!(self.reap(), Ok(Some(_))) {
            return;
        }
        let pid = self.pid;
        let reaper = move || {
            let _ended = rustix::process::waitid(WaitId::Pid(pid), WaitIdOptions::EXITED);
        };
        if let Err(error) = thread::Builder::new().name("reaper".to_owned()).spawn(reaper) {
            tracing::warn!(pid = pid.as_raw_pid(), %error, "cannot reap a process until this daemon exits");
        }
    }
}

/// Waits until a process has ended, whoever its parent is.
///
/// # Errors
/// When the process can't be watched.
pub async fn exited(pidfd: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: the descriptor is borrowed, so it stays open and the same while it is registered.
    let watched = unsafe { AsyncFd::register_with_interest(pidfd, Interest::READABLE)? };
    watched.readable().await?.retain_ready();
    Ok(())
}

/// Starts the program. Blocks until it is executed; a file that is being written is waited for, for a second.
///
/// # Errors
/// The error of the step that failed; that of the exec where the program itself is the trouble.
pub fn spawn(program: &Program<'_>) -> io::Result<Process> {
    for _ in 0..BUSY_RETRIES_MAX {
        match spawn_once(program) {
            Err(error) if error.raw_os_error() == Some(libc::ETXTBSY) => thread::sleep(BUSY_RETRY),
            started => return started,
        }
    }
    spawn_once(program)
}

fn spawn_once(program: &Program<'_>) -> io::Result<Process> {
    let actions = FileActions::new(program)?;
    let attributes = Attributes::new()?;
    let pointers = |strings: &[CString]| -> Vec<*mut libc::c_char> {
        strings.iter().map(|string| string.as_ptr().cast_mut()).collect()
    };
    let mut argv = vec![program.path.as_ptr().cast_mut()];
    argv.extend(pointers(program.arguments));
    argv.push(ptr::null_mut());
    let mut envp = pointers(program.env);
    envp.push(ptr::null_mut());
    let mut raw_pid: libc::pid_t = 0;
    // SAFETY: path, argv and envp point to C strings that outlive the call, both arrays end with null, and actions
    // and attributes are initialised. The function writes to none of the strings, whatever its signature says.
    check(unsafe {
        libc::posix_spawn(
            &raw mut raw_pid,
            program.path.as_ptr(),
            &raw const actions.0,
            &raw const attributes.0,
            argv.as_ptr(),
            envp.as_ptr(),
        )
    })?;
    let pid = Pid::from_raw(raw_pid).expect("a started process has a positive number");
    match rustix::process::pidfd_open(pid, PidfdFlags::empty()) {
        Ok(pidfd) => Ok(Process { pid, pidfd, reaped: false }),
        Err(error) => {
            // It can't be watched, so it must not run on: out of descriptors, most likely.
            let _gone = rustix::process::kill_process_group(pid, Signal::KILL);
            let _reaped = rustix::process::waitid(WaitId::Pid(pid), WaitIdOptions::EXITED);
            Err(error.into())
        }
    }
}

/// The side of a fork that this process is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fork {
    Child,
    Parent(Pid),
}

/// Copies this process, which must have one thread: much cheaper than a new program where it has little memory.
///
/// # Errors
/// When it has others, or the system has no room for a process.
pub fn fork() -> io::Result<Fork> {
    if std::fs::read_dir("/proc/self/task")?.count() != 1 {
        return Err(io::Error::other("cannot fork a multithreaded process"));
    }
    // SAFETY: there is no other thread, whose locks would stay held in the copy.
    match unsafe { libc::fork() } {
        0 => Ok(Fork::Child),
        pid => Pid::from_raw(pid).filter(|_| pid > 0).map(Fork::Parent).ok_or_else(io::Error::last_os_error),
    }
}

/// Turns the C library's error number into an error.
fn check(code: libc::c_int) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) }
}

/// What the new process does with its descriptors and directory before the exec; and the files that it is to have, copied to
/// numbers that none of them will get.
struct FileActions(libc::posix_spawn_file_actions_t, Vec<OwnedFd>);

impl FileActions {
    fn new(program: &Program<'_>) -> io::Result<Self> {
        let closed_from = file_number(program.files.len());
        let copy = |file: &OwnedFd| rustix::io::fcntl_dupfd_cloexec(file, closed_from);
        let files = program.files.iter().map(copy).collect::<Result<Vec<OwnedFd>, _>>()?;
        let mut raw = MaybeUninit::uninit();
        // SAFETY: the pointer is to memory of the right size, which the call initialises when it returns 0.
        check(unsafe { libc::posix_spawn_file_actions_init(raw.as_mut_ptr()) })?;
        // SAFETY: initialised by the call above, which succeeded.
        let mut actions = FileActions(unsafe { raw.assume_init() }, files);
        let this = &raw mut actions.0;
        // SAFETY: `this` is initialised, the strings outlive the call, which copies them, and the descriptors are
        // open during the spawn, since `program` borrows their files and `actions` has the copies.
        unsafe {
            check(match program.stdin {
                Some(file) => libc::posix_spawn_file_actions_adddup2(this, file.as_raw_fd(), 0),
                None => {
                    libc::posix_spawn_file_actions_addopen(this, 0, c"/dev/null".as_ptr(), libc::O_RDONLY, 0)
                }
            })?;
            check(libc::posix_spawn_file_actions_adddup2(this, program.stdout.as_raw_fd(), 1))?;
            check(libc::posix_spawn_file_actions_adddup2(this, program.stderr.as_raw_fd(), 2))?;
            check(libc::posix_spawn_file_actions_addchdir_np(this, program.directory.as_ptr()))?;
            for (place, file) in actions.1.iter().enumerate() {
                check(libc::posix_spawn_file_actions_adddup2(this, file.as_raw_fd(), file_number(place)))?;
            }
            check(libc::posix_spawn_file_actions_addclosefrom_np(this, closed_from))?;
        }
        Ok(actions)
    }
}

impl Drop for FileActions {
    fn drop(&mut self) {
        // SAFETY: initialised in `new` and destroyed only here.
        unsafe { libc::posix_spawn_file_actions_destroy(&raw mut self.0) };
    }
}

/// Session and signals of the new process.
struct Attributes(libc::posix_spawnattr_t);

impl Attributes {
    fn new() -> io::Result<Self> {
        let mut raw = MaybeUninit::uninit();
        // SAFETY: the pointer is to memory of the right size, which the call initialises when it returns 0.
        check(unsafe { libc::posix_spawnattr_init(raw.as_mut_ptr()) })?;
        // SAFETY: initialised by the call above, which succeeded.
        let mut attributes = Attributes(unsafe { raw.assume_init() });
        let this = &raw mut attributes.0;
        let flags = libc::c_short::try_from(libc::POSIX_SPAWN_SETSIGDEF | libc::POSIX_SPAWN_SETSIGMASK)
            .expect("the flags are small")
            | libc::POSIX_SPAWN_SETSID;
        // SAFETY: a signal set is plain bits, each pattern is one. `sigfillset` would leave out the two signals that
        // the C library keeps for itself, and the script would start with these ignored.
        let (none, all): (libc::sigset_t, libc::sigset_t) = unsafe {
            let mut all = MaybeUninit::<libc::sigset_t>::uninit();
            ptr::write_bytes(all.as_mut_ptr(), 0xff, 1);
            (MaybeUninit::zeroed().assume_init(), all.assume_init())
        };
        // SAFETY: `this` is initialised and the sets outlive the calls, which copy them.
        unsafe {
            check(libc::posix_spawnattr_setsigmask(this, &raw const none))?;
            check(libc::posix_spawnattr_setsigdefault(this, &raw const all))?;
            check(libc::posix_spawnattr_setflags(this, flags))?;
        }
        Ok(attributes)
    }
}

impl Drop for Attributes {
    fn drop(&mut self) {
        // SAFETY: initialised in `new` and destroyed only here.
        unsafe { libc::posix_spawnattr_destroy(&raw mut self.0) };
    }
}
