//! The users that guest processes run as. Each guest has its own uid, which needs no account. It can access the files
//! that are handed to it, and no other guest's.
//!
//! A daemon that is not root cannot switch users, so its guests run as the daemon's user.

mod file_limit;

use std::{
    fs::{self, File, Permissions},
    io,
    ops::RangeInclusive,
    os::{
        fd::RawFd,
        unix::{
            fs::{PermissionsExt, chown},
            net::UnixListener,
        },
    },
    path::{Path, PathBuf},
};

use muster_host::{
    Command, Config, FileError, MODE_PRIVATE, MODE_PUBLIC, OpenFiles, Process, failed, find_program,
    make_dir, make_private_dir, read_text, remove_file, write_whole,
};
use uuid::Uuid;

use self::file_limit::Limit;
pub(crate) use self::file_limit::raise_file_limit;
use crate::storage::names;

/// Where nothing is configured, the first of these that this host has. Neither accounts nor containers use the first one; the
/// second one, of services that have no account either, is there in a container with few users.
const UIDS: [RangeInclusive<u32>; 2] = [2_010_000_000..=2_109_999_999, 61_184..=65_519];
/// The users that this host has: all, or some in a container.
const UID_MAP: &str = "/proc/self/uid_map";
/// Guests must pass through the directory of disks, and through those above it.
const DISKS_MODE: u32 = 0o711;

/// How long the files of a guest with small disks may get: it has logs, too.
const FILE_BYTES_MIN: u64 = 16 * 1024 * 1024;

/// QEMU allocates a buffer for each mirrored request. By default glibc maps and unmaps each large one, and the page faults
/// take a third of the CPU time. With this it keeps up to 32 MiB of them, twice what a sync has in flight.
const KEEP_BUFFERS: &str =
    "GLIBC_TUNABLES=glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=33554432";

/// An error giving a guest's user the access that it needs.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GuestUserError {
    /// A file can't be handed over.
    #[error(transparent)]
    File(#[from] FileError),
    /// The configured users are not there.
    #[error(
        "guest_uids: the user ids {first}-{last} are not available on this host; {UID_MAP} lists the available ones"
    )]
    NoUsers { first: u32, last: u32 },
    /// A directory above the daemon's own keeps guests out.
    #[error("guests do not run as root and must be able to traverse {path}: run `chmod o+x {path}`")]
    Closed { path: PathBuf },
    /// Only root can read a kernel, an initial RAM disk or an ISO image.
    #[error("guests do not run as root and must be able to read {path}: run `chmod o+r {path}`")]
    Unreadable { path: PathBuf },
}

/// The users of guests.
#[derive(Debug, Clone)]
pub struct GuestUsers {
    /// `None` where guests run as the daemon's own user.
    uids: Option<RangeInclusive<u32>>,
    /// The daemon's own directories: guests may be let through these.
    own: Vec<PathBuf>,
}

/// A program that runs on behalf of a guest.
pub(crate) struct GuestProgram<'a> {
    pub(crate) name: &'static str,
    pub(crate) arguments: &'a [String],
    /// Groups that it needs.
    pub(crate) groups: &'a [u32],
    /// The largest of its disks: none of its files may get longer, whatever it does.
    pub(crate) disk_bytes_max: u64,
    /// Whether its allocator keeps freed I/O buffers for reuse.
    pub(crate) keeps_buffers: bool,
    pub(crate) files: OpenFiles,
    pub(crate) log: &'a File,
    /// Takes its standard output instead of the log.
    pub(crate) stdout: Option<File>,
    /// Whether it may lock memory, as VFIO does with all of a guest's.
    pub(crate) locks_memory: bool,
}

impl GuestUsers {
    /// The configured users.
    ///
    /// # Errors
    /// When this host does not have them.
    pub(crate) fn open(config: &Config) -> Result<Self, GuestUserError> {
        make_dir(&config.storage_dir, DISKS_MODE)?;
        let own = [&config.state_dir, &config.storage_dir].into_iter().chain(&config.shared_storage_dir);
        let own = own.cloned().collect();
        if !rustix::process::geteuid().is_root() {
            return Ok(GuestUsers { uids: None, own });
        }
        let uids = choose(config.guest_uids.as_ref(), &read_text(Path::new(UID_MAP))?)?;
        if uids.is_none() {
            tracing::warn!("guests run as the daemon's own user: this container has no other user ids");
        }
        Ok(GuestUsers { uids, own })
    }

    /// Whether guests run as others than the daemon.
    pub(crate) fn are_others(&self) -> bool {
        self.uids.is_some()
    }

    /// The number of a guest's user and group: always the same one, on all nodes with the same configuration.
    pub(crate) fn uid(&self, guest: Uuid) -> Option<u32> {
        let uids = self.uids.as_ref()?;
        let count = u128::from(uids.end() - uids.start()) + 1;
        let place = u32::try_from(guest.as_u128() % count).expect("less than the number of users");
        Some(uids.start() + place)
    }

    /// Makes a file a guest's own, and lets it through the directories above.
    pub(crate) fn give(&self, guest: Uuid, path: &Path) -> Result<(), GuestUserError> {
        let Some(uid) = self.uid(guest) else { return Ok(()) };
        self.let_through(path)?;
        Ok(chown(path, Some(uid), Some(uid)).map_err(failed("change the owner of", path))?)
    }

    /// Makes an empty file that only a guest can use.
    pub(crate) fn make(&self, guest: Uuid, path: &Path) -> Result<(), GuestUserError> {
        File::create(path).map_err(failed("create", path))?;
        self.give(guest, path)
    }

    /// Writes a file that only a guest can read.
    pub(crate) fn write(&self, guest: Uuid, path: &Path, content: &[u8]) -> Result<(), GuestUserError> {
        write_whole(path, content, MODE_PRIVATE)?;
        self.give(guest, path)
    }

    /// Opens a file that is not the guest's own, for its program to read; gives the path under which it finds it.
    pub(crate) fn lend(&self, path: &Path, files: &mut OpenFiles) -> Result<PathBuf, GuestUserError> {
        self.lend_open(File::open(path).map_err(failed("open", path))?, path, files)
    }

    /// Lends a file that is open already. `path` is for errors.
    pub(crate) fn lend_open(
        &self,
        file: File,
        path: &Path,
        files: &mut OpenFiles,
    ) -> Result<PathBuf, GuestUserError> {
        let mode = file.metadata().map_err(failed("inspect", path))?.permissions().mode();
        if self.are_others() && mode & 0o004 == 0 {
            return Err(GuestUserError::Unreadable { path: path.to_owned() });
        }
        Ok(PathBuf::from(format!("/proc/self/fd/{}", files.add(file))))
    }

    /// The directory in which a guest's program finds the node's data certificate. The link to it is resolved once: programs
    /// read one file after the other, and a renewal must not come in between.
    pub(crate) fn certificates(
        &self,
        guest: Uuid,
        link: &Path,
        folder: &Path,
    ) -> Result<PathBuf, GuestUserError> {
        let from = fs::canonicalize(link).map_err(failed("find the data certificate", link))?;
        let (Some(uid), Some(version)) = (self.uid(guest), from.file_name()) else { return Ok(from) };
        let to = folder.join("certificates").join(version);
        make_private_dir(&to)?;
        for name in names(&from).map_err(failed("list", &from))? {
            let path = from.join(&name);
            write_whole(&to.join(&name), &fs::read(&path).map_err(failed("read", &path))?, MODE_PUBLIC)?;
        }
        self.let_through(&to)?;
        // Its group has no other member.
        chown(&to, None, Some(uid)).map_err(failed("change the group of", &to))?;
        fs::set_permissions(&to, Permissions::from_mode(0o750)).map_err(failed("set the mode of", &to))?;
        Ok(to)
    }

    /// Lets others pass through the directories above a file, without showing them what is in there.
    fn let_through(&self, path: &Path) -> Result<(), GuestUserError> {
        let path = path.canonicalize().map_err(failed("find", path))?;
        for folder in path.ancestors().skip(1) {
            let mode = folder.metadata().map_err(failed("inspect", folder))?.permissions().mode();
            if mode & 0o001 != 0 {
                continue;
            }
            let is_own = |own: &PathBuf| own.canonicalize().is_ok_and(|own| folder.starts_with(own));
            if !self.own.iter().any(is_own) {
                return Err(GuestUserError::Closed { path: folder.to_owned() });
            }
            let open = Permissions::from_mode(mode | 0o001);
            fs::set_permissions(folder, open).map_err(failed("give guests access to", folder))?;
        }
        Ok(())
    }

    /// Starts a program as a guest's user. Its open files are closed here: a socket must end with the program that listens there.
    ///
    /// # Errors
    /// When it is not installed or can't be executed.
    pub(crate) fn spawn(&self, guest: Uuid, program: GuestProgram<'_>) -> io::Result<Process> {
        self.spawn_with(guest, program, Limit::Hard)
    }

    /// Starts a program like [`GuestUsers::spawn`], so that [`raise_file_limit`] works for it.
    pub(crate) fn spawn_growable(&self, guest: Uuid, program: GuestProgram<'_>) -> io::Result<Process> {
        self.spawn_with(guest, program, Limit::raisable())
    }

    /// Starts a program like [`GuestUsers::spawn`], with the given standard input and output.
    pub(crate) fn spawn_filter(
        &self,
        guest: Uuid,
        program: GuestProgram<'_>,
        stdin: &File,
        stdout: &File,
    ) -> io::Result<Process> {
        let arguments = &self.env_arguments(guest, &program, Limit::Hard)?;
        let command = Command {
            program: Path::new("env"),
            arguments,
            env: &[],
            directory: Path::new("/"),
            log: program.log,
        };
        command.spawn_between(Some(stdin), stdout, &program.files)
    }

    fn spawn_with(&self, guest: Uuid, program: GuestProgram<'_>, limit: Limit) -> io::Result<Process> {
        let (arguments, log) = (&self.env_arguments(guest, &program, limit)?, program.log);
        Command { program: Path::new("env"), arguments, env: &[], directory: Path::new("/"), log }
            .spawn_to(program.stdout.as_ref().unwrap_or(log), &program.files)
    }

    /// Returns the arguments with which `env` runs a program as a guest's user.
    fn env_arguments(
        &self,
        guest: Uuid,
        program: &GuestProgram<'_>,
        limit: Limit,
    ) -> io::Result<Vec<String>> {
        let file = find_program(Path::new(program.name))?;
        let mut words = limit.words(program.disk_bytes_max.max(FILE_BYTES_MIN));
        words.extend(program.locks_memory.then(|| "--memlock=unlimited".to_owned()));
        // After the option of `env`, and before its command.
        words.splice(1..1, program.keeps_buffers.then(|| KEEP_BUFFERS.to_owned()));
        words.extend(self.uid(guest).into_iter().flat_map(|uid| user(uid, program.groups)));
        words.push(file.display().to_string());
        words.extend_from_slice(program.arguments);
        Ok(words)
    }
}

/// Makes a socket at which a program is to listen, and nobody but the daemon's user connects; gives its number.
pub(crate) fn listen(path: &Path, files: &mut OpenFiles) -> Result<RawFd, GuestUserError> {
    remove_file(path)?;
    Ok(files.add(bind(path).map_err(failed("listen on", path))?))
}

/// Two threads of QEMU may see the same connection come: the one that finds it taken must not wait there for another.
fn bind(path: &Path) -> io::Result<UnixListener> {
    let listener = UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// What makes a program run as a user without any privileges, and without a way to get some.
fn user(uid: u32, groups: &[u32]) -> Vec<String> {
    let groups: Vec<String> = groups.iter().map(u32::to_string).collect();
    let groups = if groups.is_empty() {
        "--clear-groups".to_owned()
    } else {
        format!("--groups={}", groups.join(","))
    };
    let (uid, gid) = (format!("--reuid={uid}"), format!("--regid={uid}"));
    vec!["setpriv".to_owned(), uid, gid, groups, "--no-new-privs".to_owned()]
}

/// The users to take, of those in a `uid_map`; `None` where there are none for guests.
fn choose(
    wanted: Option<&RangeInclusive<u32>>,
    map: &str,
) -> Result<Option<RangeInclusive<u32>>, GuestUserError> {
    let is_there = |uids: &RangeInclusive<u32>| {
        map.lines().any(|line| {
            let mut numbers = line.split_whitespace().filter_map(|number| number.parse::<u64>().ok());
            let (Some(first), Some(_outside), Some(count)) = (numbers.next(), numbers.next(), numbers.next())
            else {
                return false;
            };
            (first..first + count).contains(&u64::from(*uids.start()))
                && (first..first + count).contains(&u64::from(*uids.end()))
        })
    };
    match wanted {
        Some(uids) if is_there(uids) => Ok(Some(uids.clone())),
        Some(uids) => Err(GuestUserError::NoUsers { first: *uids.start(), last: *uids.end() }),
        None => Ok(UIDS.into_iter().find(is_there)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_users_are_those_that_the_host_has() {
        let check = |map: &str, expected: Option<RangeInclusive<u32>>| {
            assert_eq!(choose(None, map).unwrap(), expected, "{map}");
        };
        check("         0          0 4294967295\n", Some(2_010_000_000..=2_109_999_999));
        check("0 100000 65536\n", Some(61_184..=65_519));
        check("0 1000 1\n1 100000 65536\n", Some(61_184..=65_519));
        check("0 1000 1\n", None);
        assert_eq!(choose(Some(&(7..=9)), "0 0 10").unwrap(), Some(7..=9));
        let error = choose(Some(&(7..=10)), "0 0 10").unwrap_err().to_string();
        assert!(error.starts_with("guest_uids: the user ids 7-10 are not available"), "{error}");
    }

    #[test]
    fn each_guest_has_a_user_of_its_own() {
        let users = GuestUsers { uids: Some(100..=109), own: Vec::new() };
        let uid = |guest: u128| users.uid(Uuid::from_u128(guest)).unwrap();
        assert_eq!([uid(0), uid(9), uid(10), uid(u128::MAX)], [100, 109, 100, 105]);
    }

    #[test]
    fn nobody_waits_for_a_connection_that_another_thread_has_taken() {
        let folder = tempfile::tempdir().unwrap();
        let listener = bind(&folder.path().join("control")).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn a_program_runs_with_the_rights_that_it_needs() {
        assert_eq!(user(7, &[]).join(" "), "setpriv --reuid=7 --regid=7 --clear-groups --no-new-privs");
        assert_eq!(user(7, &[5, 6])[3], "--groups=5,6");
    }

    #[test]
    fn guests_pass_through_the_daemons_own_directories_only() {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().join("own");
        let file = own.join("a/file");
        make_private_dir(file.parent().unwrap()).unwrap();
        fs::write(&file, "").unwrap();
        fs::set_permissions(folder.path(), Permissions::from_mode(0o700)).unwrap();
        let users = GuestUsers { uids: Some(100..=109), own: vec![own.clone()] };
        let error = users.let_through(&file).unwrap_err();
        let top = folder.path().display();
        assert!(error.to_string().ends_with(&format!("run `chmod o+x {top}`")), "{error}");
        fs::set_permissions(folder.path(), Permissions::from_mode(0o711)).unwrap();
        users.let_through(&file).unwrap();
        assert_eq!(file.parent().unwrap().metadata().unwrap().mode() & 0o777, 0o701);

        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let error = users.lend(&file, &mut OpenFiles::default()).unwrap_err().to_string();
        assert!(error.contains("run `chmod o+r "), "{error}");
        fs::set_permissions(&file, Permissions::from_mode(0o604)).unwrap();
        assert_eq!(users.lend(&file, &mut OpenFiles::default()).unwrap(), Path::new("/proc/self/fd/3"));
    }
}
