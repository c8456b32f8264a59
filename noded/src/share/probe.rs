//! Tests in the background whether this node can create disks in `shared_storage_dir` and give them to guests.
//!
//! A share can hang indefinitely, so only the probe's own thread touches it, and there is at most one such thread.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::fchown,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use muster_host::{Config, lock};
use rustix::fs::{Mode, OFlags};

use super::mount::parse_nfs_mount;
use crate::guest_users::GuestUsers;

/// The age at which a result without problems is renewed.
const HEALTHY_PERIOD: Duration = Duration::from_secs(60);
/// The same for a result with problems, so that a repair shows soon.
const FAULTY_PERIOD: Duration = Duration::from_secs(5);
/// A probe that takes longer is reported as hanging.
const HANG_LIMIT: Duration = Duration::from_secs(15);
/// The time that a failed call waits for a new result.
const EXPLAIN_LIMIT: Duration = Duration::from_secs(5);
/// The owner that is tried unless `guest_uids` is set. It is one of the default guest users, and exists in containers too.
const DEFAULT_UID: u32 = 61_184;

/// The result of a probe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Problems {
    /// The reason why no guest can start.
    pub(crate) access: Option<String>,
    /// The reason why a failover is blocked or unsafe.
    pub(crate) locks: Option<String>,
}

#[derive(Default)]
struct State {
    problems: Problems,
    finished: Option<Instant>,
    running_since: Option<Instant>,
}

/// The cached probe of a shared directory.
pub(crate) struct ShareProbe {
    dir: PathBuf,
    /// Has the node's name, so nodes do not disturb each other and each removes what its own crash has left.
    file: PathBuf,
    /// `None` if guests run as the daemon's user.
    guest_uid: Option<u32>,
    state: Mutex<State>,
    finished: Condvar,
    changed: Arc<dyn Fn() + Send + Sync>,
}

impl ShareProbe {
    /// Starts the first probe, if the node has a shared directory. `changed` is called when the result changes.
    pub(crate) fn start(
        config: &Config,
        users: &GuestUsers,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Option<Arc<Self>> {
        let dir = config.shared_storage_dir.clone()?;
        let file = dir.join(format!(".probe-{}", config.name));
        let uid = config.guest_uids.as_ref().map_or(DEFAULT_UID, |uids| *uids.start());
        let (guest_uid, state, finished) =
            (users.are_others().then_some(uid), Mutex::default(), Condvar::new());
        let probe = Arc::new(ShareProbe { dir, file, guest_uid, state, finished, changed });
        probe.refresh(&mut lock(&probe.state));
        Some(probe)
    }

    /// Returns the known problems without waiting, and starts a probe if one is due.
    pub(crate) fn problems(self: &Arc<Self>) -> Problems {
        let mut state = lock(&self.state);
        if state.running_since.is_some_and(|since| since.elapsed() > HANG_LIMIT) {
            let access = Some(self.describe("does not respond: check the file server and the network to it"));
            return Problems { access, locks: None };
        }
        let period = if state.problems == Problems::default() { HEALTHY_PERIOD } else { FAULTY_PERIOD };
        if state.finished.is_none_or(|finished| finished.elapsed() > period) {
            self.refresh(&mut state);
        }
        state.problems.clone()
    }

    /// Probes again, and returns the reason why guests cannot use the directory. Blocks for a few seconds at most.
    pub(crate) fn access_problem(self: &Arc<Self>) -> Option<String> {
        let mut state = lock(&self.state);
        self.refresh(&mut state);
        let waited =
            self.finished.wait_timeout_while(state, EXPLAIN_LIMIT, |state| state.running_since.is_some());
        waited.unwrap_or_else(PoisonError::into_inner).0.problems.access.clone()
    }

    fn refresh(self: &Arc<Self>, state: &mut State) {
        if state.running_since.is_some() {
            return;
        }
        let probe = Arc::clone(self);
        match thread::Builder::new().name("share-probe".to_owned()).spawn(move || probe.run()) {
            Ok(_detached) => state.running_since = Some(Instant::now()),
            Err(error) => tracing::warn!(%error, "cannot start the probe of shared_storage_dir"),
        }
    }

    fn run(&self) {
        let describe = |problem: String| self.describe(&problem);
        let problems = Problems {
            access: self.check_access().err().map(describe),
            locks: lock_problem(&self.dir).map(describe),
        };
        let mut state = lock(&self.state);
        let hung = state.running_since.is_some_and(|since| since.elapsed() > HANG_LIMIT);
        let is_news = hung || state.problems != problems;
        *state = State { problems, finished: Some(Instant::now()), running_since: None };
        drop(state);
        self.finished.notify_all();
        if is_news {
            (self.changed)();
        }
    }

    fn describe(&self, problem: &str) -> String {
        format!("shared_storage_dir {} {problem}", self.dir.display())
    }

    fn check_access(&self) -> Result<(), String> {
        // A file without a name leaves no trace. NFS does not support that.
        if let Ok(file) =
            rustix::fs::open(&self.dir, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::RUSR)
        {
            return self.check_owner(&file.into());
        }
        let _usually_missing = fs::remove_file(&self.file);
        let file = File::create_new(&self.file).map_err(|error| self.creation_problem(&error))?;
        let checked = self.check_owner(&file);
        // NFS would keep an open file under another name.
        drop(file);
        let removed = fs::remove_file(&self.file);
        checked?;
        removed.map_err(|error| format!("does not let this node remove files ({error})"))
    }

    fn creation_problem(&self, error: &io::Error) -> String {
        if error.kind() == io::ErrorKind::NotFound {
            "does not exist: mount the share, or create the directory in it".to_owned()
        } else if error.kind() == io::ErrorKind::PermissionDenied && self.guest_uid.is_some() {
            squashed("create files", error)
        } else {
            format!("does not let this node create files ({error})")
        }
    }

    fn check_owner(&self, file: &File) -> Result<(), String> {
        let Some(uid) = self.guest_uid else { return Ok(()) };
        fchown(file, Some(uid), Some(uid)).map_err(|error| match error.kind() == io::ErrorKind::PermissionDenied {
            true => squashed("change the owner of files", &error),
            false => format!(
                "does not accept the numeric user ID {uid} as the owner of a file ({error}), so guests cannot start: \
                 on NFS, mount it with sec=sys, which needs no ID mapping"
            ),
        })
    }
}

fn squashed(action: &str, error: &io::Error) -> String {
    format!(
        "does not let root {action} ({error}), so guests cannot start. NFS servers squash root by default: export the \
         share with no_root_squash, and mount it with NFSv4"
    )
}

fn lock_problem(dir: &Path) -> Option<String> {
    let (dir, mountinfo) = (dir.canonicalize().ok()?, fs::read("/proc/self/mountinfo").ok()?);
    parse_nfs_mount(&mountinfo, &dir)?.lock_problem()
}
