//! Safe wrappers for system calls that no library wraps. This is the only unsafe code in the crate.

use std::{
    ffi::{CStr, CString},
    fs, io,
    mem::{MaybeUninit, size_of},
    os::fd::AsRawFd,
    ptr,
    time::Duration,
};

use libc::{c_int, c_long, c_uint, c_void};
use muster_host::Fork;
use rustix::{
    net::{AddressFamily, SocketFlags, SocketType, socket_with},
    process::{Pid, Resource, Rlimit, setrlimit},
    thread::UnshareFlags,
};

/// Memory that a process may have for itself.
const MEMORY_BYTES_MAX: u64 = 1 << 30;

/// Gives this process namespaces of its own.
///
/// # Errors
/// When it may not have them.
pub(crate) fn unshare(namespaces: UnshareFlags) -> io::Result<()> {
    assert!(!namespaces.contains(UnshareFlags::FILES), "descriptors stay where their owners expect them");
    // SAFETY: only a separate table of descriptors would be unsafe, which is refused above.
    Ok(unsafe { rustix::thread::unshare_unsafe(namespaces) }?)
}

/// Copies this process, which must have one thread, into new namespaces; a new process namespace begins with the copy.
///
/// # Errors
/// When the system refuses one of them, or has no room for a process.
pub(crate) fn fork_into(namespaces: UnshareFlags) -> io::Result<Fork> {
    let flags = c_long::from(namespaces.bits().cast_signed()) | c_long::from(libc::SIGCHLD);
    let none: c_long = 0;
    // SAFETY: without a stack of its own and without CLONE_VM the call is a fork, and there is no other thread whose locks
    // would stay held in the copy.
    let pid = unsafe { libc::syscall(libc::SYS_clone, flags, none, none, none, none) };
    if pid == 0 {
        return Ok(Fork::Child);
    }
    let pid = c_int::try_from(pid).ok().and_then(Pid::from_raw).filter(|_| pid > 0);
    pid.map(Fork::Parent).ok_or_else(io::Error::last_os_error)
}

/// A system call that a process is about to make.
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SystemCall {
    kind: u8,
    unused: [u8; 3],
    architecture: u32,
    instruction: u64,
    stack: u64,
    pub(crate) number: u64,
    pub(crate) arguments: [u64; 6],
    /// The number that the filter gave with it.
    pub(crate) filter_data: u32,
    unused_end: u32,
}

fn trace(request: c_uint, pid: Pid, address: usize, data: *mut c_void) -> io::Result<()> {
    let address = ptr::without_provenance_mut::<c_void>(address);
    // SAFETY: the requests made here write at most to `data`, which has the size that they need.
    match unsafe { libc::ptrace(request, pid.as_raw_pid(), address, data) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Begins to watch a process and all that it starts. They end with this process.
pub(crate) fn watch(pid: Pid) -> io::Result<()> {
    let options = libc::PTRACE_O_TRACESECCOMP
        | libc::PTRACE_O_TRACEFORK
        | libc::PTRACE_O_TRACEVFORK
        | libc::PTRACE_O_TRACECLONE
        | libc::PTRACE_O_EXITKILL;
    let options = usize::try_from(options).map_err(io::Error::other)?;
    trace(libc::PTRACE_SEIZE, pid, 0, ptr::without_provenance_mut(options))
}

/// Lets a stopped process go on, and gives it a signal unless that is 0.
pub(crate) fn resume(pid: Pid, signal: c_int) -> io::Result<()> {
    let signal = usize::try_from(signal).map_err(io::Error::other)?;
    trace(libc::PTRACE_CONT, pid, 0, ptr::without_provenance_mut(signal))
}

/// Leaves a process stopped that a signal has stopped, until another one continues it.
pub(crate) fn leave_stopped(pid: Pid) -> io::Result<()> {
    trace(libc::PTRACE_LISTEN, pid, 0, ptr::null_mut())
}

/// The system call at which the filter has stopped a process.
pub(crate) fn system_call(pid: Pid) -> io::Result<SystemCall> {
    let mut call = SystemCall::default();
    trace(libc::PTRACE_GET_SYSCALL_INFO, pid, size_of::<SystemCall>(), ptr::from_mut(&mut call).cast())?;
    Ok(call)
}

/// The number that belongs to the event at which a process is stopped: after a fork, that of the new process.
pub(crate) fn event_number(pid: Pid) -> io::Result<i32> {
    let mut number: libc::c_ulong = 0;
    trace(libc::PTRACE_GETEVENTMSG, pid, 0, ptr::from_mut(&mut number).cast())?;
    i32::try_from(number).map_err(io::Error::other)
}

/// Reads memory of another process; how many bytes of it there are.
pub(crate) fn read_memory(pid: Pid, address: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let own = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    let address = usize::try_from(address).map_err(io::Error::other)?;
    let other = libc::iovec { iov_base: ptr::without_provenance_mut(address), iov_len: buffer.len() };
    // SAFETY: the call writes to `buffer` alone, no more than its length; the other address is that of another process.
    let count =
        unsafe { libc::process_vm_readv(pid.as_raw_pid(), &raw const own, 1, &raw const other, 1, 0) };
    usize::try_from(count).map_err(|_| io::Error::last_os_error())
}

fn child_signal() -> libc::sigset_t {
    let mut set = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: the calls initialise the set and add to it.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGCHLD);
        set.assume_init()
    }
}

/// Keeps the news of children until [`await_child`] asks for it.
pub(crate) fn hold_child_signal() {
    let signal = child_signal();
    // SAFETY: the set outlives the call, which copies it.
    unsafe { libc::sigprocmask(libc::SIG_BLOCK, &raw const signal, ptr::null_mut()) };
}

/// Waits until something has happened to a child, or the time is over.
pub(crate) fn await_child(limit: Duration) {
    let mut time = MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the fields are plain numbers, for which zeros are values.
    let time = unsafe {
        let time = time.assume_init_mut();
        time.tv_sec = limit.as_secs().try_into().unwrap_or(libc::time_t::MAX);
        time.tv_nsec = limit.subsec_nanos().into();
        *time
    };
    let signal = child_signal();
    // SAFETY: both arguments outlive the call; nothing is asked about the signal.
    unsafe { libc::sigtimedwait(&raw const signal, ptr::null_mut(), &raw const time) };
}

/// Signals as a new program expects them (hook rule X6). This process has changed no others.
pub(crate) fn reset_signals() {
    let mut none = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: the set is initialised before it is used, and the default needs no handler.
    unsafe {
        libc::sigemptyset(none.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, none.as_ptr(), ptr::null_mut());
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
    }
}

/// Filters the system calls of this process and all that it starts, for good.
pub(crate) fn install_filter(program: &mut [libc::sock_filter]) -> io::Result<()> {
    let len = program.len().try_into().map_err(io::Error::other)?;
    let filter = libc::sock_fprog { len, filter: program.as_mut_ptr() };
    let no_flags: c_uint = 0;
    // SAFETY: the program has the length that is given with it; the kernel checks and copies it.
    match unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, no_flags, &raw const filter)
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Switches on the loopback interface of this process's network.
pub(crate) fn start_loopback() -> io::Result<()> {
    let socket = socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    let mut request = MaybeUninit::<libc::ifreq>::zeroed();
    let flags = (libc::IFF_UP | libc::IFF_RUNNING).try_into().map_err(io::Error::other)?;
    // SAFETY: zeros are a value of every field; the name stays ended by one. The call reads the request only.
    let result = unsafe {
        let request = request.assume_init_mut();
        for (place, byte) in request.ifr_name.iter_mut().zip(*b"lo") {
            *place = libc::c_char::try_from(byte).map_err(io::Error::other)?;
        }
        request.ifr_ifru.ifru_flags = flags;
        libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, ptr::from_mut(request))
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// This process and all that it starts use what nobody else needs. They are the first to end when memory is short, and none of
/// them gets much.
pub(crate) fn lower_priority() {
    let _as_it_is = rustix::process::nice(19);
    lower_disk_priority();
    for (setting, value) in [("autogroup", "19"), ("oom_score_adj", "1000")] {
        let _not_everywhere = fs::write(format!("/proc/self/{setting}"), value);
    }
    let limit = Rlimit { current: Some(MEMORY_BYTES_MAX), maximum: Some(MEMORY_BYTES_MAX) };
    let _may_have_less = setrlimit(Resource::Data, limit);
}

/// They use a disk only when nobody else does.
fn lower_disk_priority() {
    const THIS_PROCESS: (c_int, c_int) = (1, 0);
    const IDLE: c_int = 3 << 13;
    // SAFETY: the call takes three numbers.
    unsafe { libc::syscall(libc::SYS_ioprio_set, THIS_PROCESS.0, THIS_PROCESS.1, IDLE) };
}

/// Becomes another program, without arguments. Comes back only when that fails.
pub(crate) fn execute(path: &CStr, env: &[CString]) -> io::Error {
    let arguments = [path.as_ptr(), ptr::null()];
    let env: Vec<_> = env.iter().map(|variable| variable.as_ptr()).chain([ptr::null()]).collect();
    // SAFETY: the strings outlive the call, and null ends both arrays.
    unsafe { libc::execve(path.as_ptr(), arguments.as_ptr(), env.as_ptr()) };
    io::Error::last_os_error()
}
