//! Sets up a rehearsal: its namespaces, a tmpfs for all layers, and the machine's files as the baseline.

use std::{
    fs::{self, File},
    io,
    os::unix::{
        fs::{PermissionsExt, symlink},
        net::UnixDatagram,
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, XattrFlags, lsetxattr},
    io::Errno,
    mount::{
        MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_bind_recursive,
        mount_change, mount_remount, unmount,
    },
    process::{getegid, geteuid, umask},
    thread::UnshareFlags,
};

use crate::{
    baseline::{Baseline, Privileges, mount_overlay},
    failure::{ErrorContext, Failure},
    layer::{Layer, set_attributes},
    machine::{Attributes, Part, all_mounts, is_of_kernel, mounts},
    paths::{BASE, CONTENTS, DEV, GROUND, RESULTS, RUN, SYS, TOP},
    protocol::{ExtraFile, Overlay, Setup},
    system::{lower_priority, unshare},
    user_parts::{self, Missing},
};

/// For the contents of all files that scripts change, and what is laid over the machine.
const KEPT_SIZE: &std::ffi::CStr = c"size=1g,nr_inodes=1000000,mode=0755";
/// Devices that scripts use everywhere.
const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "tty"];
/// Links that programs expect beside them.
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("ptmx", "pts/ptmx"),
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
];

/// The setup that all runs of a rehearsal share.
#[derive(Debug)]
pub(crate) struct CommonSetup {
    pub(crate) ground: Baseline,
    /// What scripts write to the system's log: it is read, so that they can go on, and thrown away.
    pub(crate) log: UnixDatagram,
    /// What the copy lacks, in words.
    pub(crate) missing: Vec<String>,
}

/// Sets up everything that runs have in common.
///
/// # Errors
/// When the machine does not have or allow what is needed; it says what.
pub(crate) fn prepare(setup: &Setup) -> Result<CommonSetup, Failure> {
    umask(Mode::empty());
    lower_priority();
    let rights = enter_namespaces()?;
    // Nothing that is mounted from now on is seen outside.
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .doing("make this process's mounts private")?;
    let mounted = mounts().doing("list the mounted file systems")?;
    mount("tmpfs", TOP, "tmpfs", MountFlags::NOSUID, KEPT_SIZE).doing("mount a tmpfs")?;
    for dir in [GROUND, BASE, CONTENTS, RESULTS, DEV, SYS, RUN] {
        fs::create_dir_all(dir).doing("create a directory on the tmpfs")?;
    }
    let mut missing = Vec::new();
    let parts = parts(rights, mounted, &mut missing)?;
    for overlay in &setup.overlays {
        lay_over(&parts, overlay).doing(format!("overlay {} on the sandbox", overlay.from.display()))?;
    }
    for file in &setup.files {
        add_file(&parts, file).doing(format!("add {} to the sandbox", file.at.display()))?;
    }
    let ground = Baseline::new(rights, parts)?;
    let log = make_devices().doing("create the sandbox's devices")?;
    show_sys(rights).doing("mount /sys in the sandbox")?;
    let flags =
        MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount_remount(SYS, flags, c"").doing("make /sys read-only")?;
    Ok(CommonSetup { ground, log, missing })
}

/// A mount namespace; for a user also one in which he is root.
fn enter_namespaces() -> Result<Privileges, Failure> {
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    // Root of a user namespace, as in some containers, has no more rights than a user.
    let has_all_users = fs::read_to_string("/proc/self/uid_map")
        .is_ok_and(|map| map.split_ascii_whitespace().eq(["0", "0", "4294967295"]));
    if has_all_users {
        match unshare(UnshareFlags::NEWNS) {
            Err(error) if error.raw_os_error() == Some(Errno::PERM.raw_os_error()) => {}
            done => return done.doing("create a mount namespace").map(|()| Privileges::Root),
        }
    }
    unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS).doing(
        "create a user namespace, which a rehearsal needs unless root runs it (user.max_user_namespaces, \
         kernel.unprivileged_userns_clone or kernel.apparmor_restrict_unprivileged_userns may forbid it)",
    )?;
    let maps = [
        ("setgroups", "deny".to_owned()),
        ("uid_map", format!("0 {user} 1")),
        ("gid_map", format!("0 {group} 1")),
    ];
    for (map, text) in maps {
        fs::write(format!("/proc/self/{map}"), text).doing("become root in a user namespace")?;
    }
    Ok(Privileges::User)
}

/// The machine's file systems: the root, and all that are mounted on directories. What can't be copied is told.
fn parts(rights: Privileges, mounted: Vec<PathBuf>, missing: &mut Vec<String>) -> Result<Vec<Part>, Failure> {
    let mut unreadable = Missing::default();
    let (dirs, files): (Vec<PathBuf>, Vec<PathBuf>) = mounted.into_iter().partition(|at| at.is_dir());
    let mut parts = match rights {
        Privileges::Root => {
            let all = [PathBuf::from("/")].into_iter().chain(dirs).map(Part::of_machine);
            all.filter_map(Result::transpose).collect()
        }
        Privileges::User => {
            check_attributes()?;
            user_parts::build(&all_mounts().doing("list the mounted file systems")?, &mut unreadable)
        }
    }
    .doing("inspect the mounted file systems")?;
    parts.retain(|part| {
        let is_possible = part.at == Path::new("/") || can_be_copied(rights, part);
        if !is_possible {
            missing.push(format!("{}, whose file system does not support overlays", part.at.display()));
        }
        is_possible
    });
    if rights == Privileges::User {
        user_parts::copy_for_user(&parts, &mut unreadable).doing("copy the machine's files")?;
    }
    // An overlay shows what is below a file that is mounted by itself.
    for at in files {
        if lay_over(&parts, &Overlay { from: at.clone(), at: at.clone() }).is_err() {
            missing.push(format!("{}, which cannot be read", at.display()));
        }
    }
    missing.extend(unreadable.text());
    Ok(parts)
}

/// Tries it: some file systems refuse, and no list says which.
fn can_be_copied(rights: Privileges, part: &Part) -> bool {
    let is_mounted =
        mount_overlay(rights, &[Path::new(RESULTS), &part.lower], None, Path::new(GROUND)).is_ok();
    is_mounted && unmount(GROUND, UnmountFlags::DETACH).is_ok()
}

/// A user's overlays keep notes at directories, which files in memory can have since Linux 6.6.
fn check_attributes() -> Result<(), Failure> {
    let is_possible = lsetxattr(RESULTS, "user.overlay.test", b"y", XattrFlags::empty());
    is_possible.doing("rehearse as an unprivileged user, which needs Linux 6.6 or later")
}

/// Copies a file, or a directory with all that is in it, into the layer over the machine.
fn lay_over(parts: &[Part], overlay: &Overlay) -> io::Result<()> {
    let attributes = |dir: &Path| fs::metadata(dir).ok().map(|metadata| Attributes::of(&metadata));
    let layer = Layer::new(Path::new(BASE), parts);
    let mut waiting = vec![(overlay.from.clone(), without_links(&overlay.at)?)];
    while let Some((from, at)) = waiting.pop() {
        if is_of_kernel(&at) {
            continue;
        }
        let Some(place) = layer.make_place(&at, &attributes)? else {
            return Err(io::Error::other(format!("a parent of {} is not a directory", at.display())));
        };
        let metadata = fs::symlink_metadata(&from)?;
        let mode = metadata.permissions().mode() & 0o7777;
        if metadata.is_symlink() && from != overlay.from {
            symlink(fs::read_link(&from)?, &place)?;
        } else if fs::metadata(&from)?.is_dir() {
            fs::create_dir_all(&place)?;
            set_attributes(&place, Attributes { mode: mode | 0o755, owner: (0, 0) })?;
            for entry in fs::read_dir(&from)? {
                let name = entry?.file_name();
                waiting.push((from.join(&name), at.join(&name)));
            }
        } else {
            io::copy(&mut File::open(&from)?, &mut File::create(&place)?)?;
            set_attributes(&place, Attributes { mode, owner: (0, 0) })?;
        }
    }
    Ok(())
}

/// Puts a file that only the copies have into the layer over the machine.
fn add_file(parts: &[Part], file: &ExtraFile) -> io::Result<()> {
    let attributes = |dir: &Path| fs::metadata(dir).ok().map(|metadata| Attributes::of(&metadata));
    let place = Layer::new(Path::new(BASE), parts).make_place(&without_links(&file.at)?, &attributes)?;
    let place = place.ok_or_else(|| io::Error::other("one of its parents is not a directory"))?;
    fs::write(&place, &file.bytes)?;
    set_attributes(&place, Attributes { mode: file.mode, owner: (0, 0) })
}

/// A path whose parents are the directories themselves.
pub(crate) fn without_links(path: &Path) -> io::Result<PathBuf> {
    let is_there = |dir: &&Path| dir.exists();
    let Some(there) = path.ancestors().skip(1).find(is_there) else { return Ok(path.to_owned()) };
    let rest = path.strip_prefix(there).map_err(io::Error::other)?;
    Ok(there.canonicalize()?.join(rest))
}

/// The `/sys` of all copies, without control groups: a user may change his own there, and end all that he runs.
fn show_sys(rights: Privileges) -> io::Result<()> {
    match rights {
        Privileges::Root => mount_bind("/sys", SYS)?,
        Privileges::User => {
            // He may not see what is below the mounts there.
            mount_bind_recursive("/sys", SYS)?;
            let groups = Path::new(SYS).join("fs/cgroup");
            if groups.is_dir() {
                mount("tmpfs", groups, "tmpfs", MountFlags::RDONLY, c"size=4k")?;
            }
        }
    }
    Ok(())
}

/// The `/dev` of all copies.
fn make_devices() -> io::Result<UnixDatagram> {
    let dev = Path::new(DEV);
    mount("tmpfs", DEV, "tmpfs", MountFlags::NOSUID | MountFlags::NOEXEC, c"size=1m,mode=0755")?;
    for name in DEVICES {
        File::create(dev.join(name))?;
        mount_bind(Path::new("/dev").join(name), dev.join(name))?;
    }
    for (name, target) in DEVICE_LINKS {
        symlink(target, dev.join(name))?;
    }
    for name in ["pts", "shm"] {
        fs::create_dir(dev.join(name))?;
    }
    let log = UnixDatagram::bind(dev.join("log"))?;
    log.set_nonblocking(true)?;
    mount_remount(DEV, MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NOEXEC, c"")?;
    Ok(log)
}
