//! The table of traced system calls, with the arguments that hold file names.
//!
//! To trace another call, add a row: the filter is generated from this table.

use libc::{c_int, c_long};

/// A system call that has the name of a file.
pub(super) struct Call {
    pub(super) number: c_long,
    pub(super) names: &'static [Name],
    pub(super) purpose: Purpose,
}

/// A name among the arguments of a call, by their places.
#[derive(Clone, Copy)]
pub(super) struct Name {
    /// The descriptor of the directory where a relative name begins; the working directory if there is none.
    pub(super) directory: Option<usize>,
    pub(super) path: usize,
    pub(super) last: LastLink,
}

/// The call's treatment of a link in the last component of a name.
#[derive(Clone, Copy)]
pub(super) enum LastLink {
    Target,
    Itself,
    /// The target, unless this argument has this flag.
    TargetWithout(usize, c_int),
    /// The link itself, unless this argument has this flag.
    ItselfWithout(usize, c_int),
}

/// The purpose of a call, as far as it matters here.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To learn something.
    Ask,
    /// To change something that the files show afterwards.
    Change,
    /// To put something else at that name, or nothing, or to change the file's length.
    Replace,
    /// The argument has the flags.
    Open(usize),
    /// The argument points to the flags.
    OpenHow(usize),
    Execute,
    /// The directory has to be empty.
    RemoveDirectory,
    /// A directory is removed if the argument has the flag for it.
    Remove(usize),
    /// A directory at the second name has to be empty.
    Rename,
}

const fn target(path: usize) -> Name {
    Name { directory: None, path, last: LastLink::Target }
}

const fn itself(path: usize) -> Name {
    Name { directory: None, path, last: LastLink::Itself }
}

/// A name after the descriptor of its directory.
const fn target_at(directory: usize) -> Name {
    Name { directory: Some(directory), path: directory + 1, last: LastLink::Target }
}

const fn itself_at(directory: usize) -> Name {
    Name { directory: Some(directory), path: directory + 1, last: LastLink::Itself }
}

/// The same with flags, in this argument.
const fn flagged_at(directory: usize, flags: usize) -> Name {
    let last = LastLink::TargetWithout(flags, libc::AT_SYMLINK_NOFOLLOW);
    Name { directory: Some(directory), path: directory + 1, last }
}

const fn call(number: c_long, purpose: Purpose, names: &'static [Name]) -> Call {
    Call { number, names, purpose }
}

/// `fchmodat2`, which the C library's crate does not know on every architecture.
const FCHMODAT2: c_long = 452;

const OPEN_AT: Name =
    Name { directory: Some(0), path: 1, last: LastLink::TargetWithout(2, libc::O_NOFOLLOW) };
const LINK_AT: Name =
    Name { directory: Some(0), path: 1, last: LastLink::ItselfWithout(4, libc::AT_SYMLINK_FOLLOW) };

const COMMON: &[Call] = &[
    call(libc::SYS_openat, Purpose::Open(2), &[OPEN_AT]),
    call(libc::SYS_openat2, Purpose::OpenHow(2), &[target_at(0)]),
    call(libc::SYS_newfstatat, Purpose::Ask, &[flagged_at(0, 3)]),
    call(libc::SYS_statx, Purpose::Ask, &[flagged_at(0, 2)]),
    call(libc::SYS_faccessat, Purpose::Ask, &[target_at(0)]),
    call(libc::SYS_faccessat2, Purpose::Ask, &[flagged_at(0, 3)]),
    call(libc::SYS_readlinkat, Purpose::Ask, &[itself_at(0)]),
    call(libc::SYS_execve, Purpose::Execute, &[target(0)]),
    call(libc::SYS_execveat, Purpose::Execute, &[flagged_at(0, 4)]),
    call(libc::SYS_chdir, Purpose::Ask, &[target(0)]),
    call(libc::SYS_chroot, Purpose::Ask, &[target(0)]),
    call(libc::SYS_mkdirat, Purpose::Change, &[itself_at(0)]),
    call(libc::SYS_mknodat, Purpose::Replace, &[itself_at(0)]),
    call(libc::SYS_unlinkat, Purpose::Remove(2), &[itself_at(0)]),
    call(libc::SYS_renameat2, Purpose::Rename, &[itself_at(0), itself_at(2)]),
    call(libc::SYS_linkat, Purpose::Replace, &[LINK_AT, itself_at(2)]),
    call(libc::SYS_symlinkat, Purpose::Replace, &[itself_at(1)]),
    call(libc::SYS_fchmodat, Purpose::Change, &[target_at(0)]),
    call(FCHMODAT2, Purpose::Change, &[flagged_at(0, 3)]),
    call(libc::SYS_fchownat, Purpose::Change, &[flagged_at(0, 4)]),
    call(libc::SYS_utimensat, Purpose::Change, &[flagged_at(0, 3)]),
    call(libc::SYS_truncate, Purpose::Replace, &[target(0)]),
    call(libc::SYS_statfs, Purpose::Ask, &[target(0)]),
    call(libc::SYS_getxattr, Purpose::Ask, &[target(0)]),
    call(libc::SYS_lgetxattr, Purpose::Ask, &[itself(0)]),
    call(libc::SYS_setxattr, Purpose::Change, &[target(0)]),
    call(libc::SYS_lsetxattr, Purpose::Change, &[itself(0)]),
    call(libc::SYS_listxattr, Purpose::Ask, &[target(0)]),
    call(libc::SYS_llistxattr, Purpose::Ask, &[itself(0)]),
    call(libc::SYS_removexattr, Purpose::Change, &[target(0)]),
    call(libc::SYS_lremovexattr, Purpose::Change, &[itself(0)]),
    call(libc::SYS_inotify_add_watch, Purpose::Ask, &[target(1)]),
    call(libc::SYS_mount, Purpose::Ask, &[target(0), target(1)]),
    call(libc::SYS_umount2, Purpose::Ask, &[target(0)]),
];

/// Calls of older programs; newer architectures never had them.
#[cfg(target_arch = "x86_64")]
const OLD: &[Call] = &[
    call(libc::SYS_open, Purpose::Open(1), &[Name { directory: None, path: 0, last: OPEN_LINK }]),
    call(libc::SYS_creat, Purpose::Replace, &[target(0)]),
    call(libc::SYS_stat, Purpose::Ask, &[target(0)]),
    call(libc::SYS_lstat, Purpose::Ask, &[itself(0)]),
    call(libc::SYS_access, Purpose::Ask, &[target(0)]),
    call(libc::SYS_readlink, Purpose::Ask, &[itself(0)]),
    call(libc::SYS_mkdir, Purpose::Change, &[itself(0)]),
    call(libc::SYS_mknod, Purpose::Replace, &[itself(0)]),
    call(libc::SYS_rmdir, Purpose::RemoveDirectory, &[itself(0)]),
    call(libc::SYS_unlink, Purpose::Replace, &[itself(0)]),
    call(libc::SYS_rename, Purpose::Rename, &[itself(0), itself(1)]),
    call(libc::SYS_renameat, Purpose::Rename, &[itself_at(0), itself_at(2)]),
    call(libc::SYS_link, Purpose::Replace, &[itself(0), itself(1)]),
    call(libc::SYS_symlink, Purpose::Replace, &[itself(1)]),
    call(libc::SYS_chmod, Purpose::Change, &[target(0)]),
    call(libc::SYS_chown, Purpose::Change, &[target(0)]),
    call(libc::SYS_lchown, Purpose::Change, &[itself(0)]),
    call(libc::SYS_utime, Purpose::Change, &[target(0)]),
    call(libc::SYS_utimes, Purpose::Change, &[target(0)]),
    call(libc::SYS_futimesat, Purpose::Change, &[target_at(0)]),
];
#[cfg(target_arch = "x86_64")]
const OPEN_LINK: LastLink = LastLink::TargetWithout(1, libc::O_NOFOLLOW);
#[cfg(not(target_arch = "x86_64"))]
const OLD: &[Call] = &[];

/// All calls that name files.
pub(super) fn named() -> impl Iterator<Item = &'static Call> {
    COMMON.iter().chain(OLD)
}

/// Calls that are watched for something else than a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OtherCall {
    /// Reads the names in a directory.
    List,
    /// Locks a file.
    Lock,
    /// Speaks to an address: the arguments that have it and its length.
    Address(usize, usize),
    /// Opens a socket.
    Socket,
    /// Sends a signal.
    Signal,
    SetClock,
}

pub(super) const OTHERS: &[(c_long, OtherCall)] = &[
    (libc::SYS_getdents64, OtherCall::List),
    (libc::SYS_flock, OtherCall::Lock),
    (libc::SYS_connect, OtherCall::Address(1, 2)),
    (libc::SYS_kill, OtherCall::Signal),
    (libc::SYS_clock_settime, OtherCall::SetClock),
    (libc::SYS_settimeofday, OtherCall::SetClock),
];

/// Calls whose effect outlasts the script, and which are not counted as writes. No other script may share their sandbox.
pub(super) const LASTING: &[c_long] = &[
    libc::SYS_fchmod,
    libc::SYS_fchown,
    libc::SYS_fsetxattr,
    libc::SYS_shmget,
    libc::SYS_semget,
    libc::SYS_msgget,
    libc::SYS_mq_open,
    libc::SYS_add_key,
    libc::SYS_setdomainname,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_move_mount,
    libc::SYS_mount_setattr,
    libc::SYS_pivot_root,
];

/// Calls that are watched with some arguments only: the filter knows which.
pub(super) const WITH_SOME_ARGUMENTS: &[(c_long, OtherCall)] = &[
    (libc::SYS_fcntl, OtherCall::Lock),
    (libc::SYS_socket, OtherCall::Socket),
    (libc::SYS_sendto, OtherCall::Address(4, 5)),
];
