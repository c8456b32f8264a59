//! Finds the NFS mount of a directory in `/proc/self/mountinfo`, and judges its file locks.

use std::path::Path;

use muster_host::mounts;

/// The options of an NFS mount that decide how file locks behave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NfsMount {
    /// The protocol version, such as `3` or `4.2`.
    pub version: String,
    /// The option that keeps `fcntl` locks on this host, if there is one.
    pub local_locks: Option<String>,
}

impl NfsMount {
    /// Describes what is wrong with the mount's locks, and the remedy.
    pub(super) fn lock_problem(&self) -> Option<String> {
        if let Some(option) = &self.local_locks {
            return Some(format!(
                "is mounted with {option}, so QEMU's locks do not keep a guest on another node from writing to the \
                 same disk: mount it with vers=4.2 and without that option"
            ));
        }
        matches!(self.version.as_str(), "2" | "3").then(|| {
            format!(
                "is mounted with NFSv{}, whose locks never expire, so a failover from a dead node fails until that \
                 node has booted again: mount it with vers=4.2",
                self.version
            )
        })
    }
}

/// Returns the NFS mount that holds `path`, which has no symbolic links. Returns `None` for other file systems.
pub fn parse_nfs_mount(mountinfo: &[u8], path: &Path) -> Option<NfsMount> {
    let holders = mounts::parse(mountinfo).into_iter().filter(|mount| path.starts_with(&mount.mount_point));
    // Of several mounts on one directory, the last is on top.
    let mount = holders.max_by_key(|mount| mount.mount_point.components().count())?;
    if !matches!(mount.fs_type.as_str(), "nfs" | "nfs4") {
        return None;
    }
    let value = |option: &str| mount.super_options.get(option)?.as_deref();
    let local_locks = if mount.super_options.contains_key("nolock") {
        Some("nolock".to_owned())
    } else {
        // `local_lock=flock` does not affect the locks that QEMU takes.
        value("local_lock")
            .filter(|kind| matches!(*kind, "all" | "posix"))
            .map(|kind| format!("local_lock={kind}"))
    };
    Some(NfsMount { version: value("vers")?.to_owned(), local_locks })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTINFO: &str = "\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 22 0:40 / /mnt/v4 rw,relatime shared:9 - nfs4 srv:/a rw,vers=4.2,hard,proto=tcp,local_lock=none,addr=192.0.2.1
31 22 0:41 / /mnt/v3 rw - nfs srv:/b rw,vers=3,hard,mountvers=3,local_lock=none
32 22 0:42 / /mnt/no\\040lock rw - nfs srv:/c rw,vers=3,hard,nolock,local_lock=all
33 22 0:43 / /mnt/auto rw - autofs systemd-1 rw,fd=5
34 33 0:44 / /mnt/auto rw - nfs srv:/d rw,vers=3,local_lock=posix
35 22 0:45 / /mnt/flock rw - nfs srv:/e rw,vers=3,local_lock=flock
36 31 0:46 / /mnt/v3/local rw - tmpfs none rw
damaged \\ - nfs
";

    #[test]
    fn mounts_with_unsafe_locks_are_reported() {
        for (path, expected) in [
            ("/srv/muster", None),
            ("/mnt/v4/muster", None),
            ("/mnt/v3/muster", Some("with NFSv3,")),
            ("/mnt/v30/muster", None),
            ("/mnt/v3/local/muster", None),
            ("/mnt/no lock/muster", Some("with nolock,")),
            ("/mnt/auto", Some("with local_lock=posix,")),
            ("/mnt/flock/muster", Some("with NFSv3,")),
        ] {
            let problem =
                parse_nfs_mount(MOUNTINFO.as_bytes(), Path::new(path)).and_then(|mount| mount.lock_problem());
            assert_eq!(problem.is_some(), expected.is_some(), "{path}: {problem:?}");
            assert!(problem.unwrap_or_default().contains(expected.unwrap_or_default()), "{path}");
        }
    }
}
