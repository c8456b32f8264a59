//! Finds the NFS mount of a directory in `/proc/self/mountinfo`, and judges its file locks.

use std::{
    ffi::OsString,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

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
pub fn parse_nfs_mount(mountinfo: &str, path: &Path) -> Option<NfsMount> {
    let mounts = mountinfo.lines().filter_map(|line| {
        let (mount, file_system) = line.split_once(" - ")?;
        let point = unescape(mount.split(' ').nth(4)?);
        path.starts_with(&point).then(|| (point.components().count(), file_system))
    });
    // Of several mounts on one directory, the last is on top.
    let mut fields = mounts.max_by_key(|(depth, _)| *depth)?.1.split(' ');
    if !matches!(fields.next()?, "nfs" | "nfs4") {
        return None;
    }
    let mut options = fields.nth(1)?.split(',');
    let version = options.clone().find_map(|option| option.strip_prefix("vers="))?.to_owned();
    // `local_lock=flock` does not affect the locks that QEMU takes.
    let local_locks =
        options.find(|option| matches!(*option, "nolock" | "local_lock=all" | "local_lock=posix"));
    Some(NfsMount { version, local_locks: local_locks.map(str::to_owned) })
}

/// Decodes the kernel's octal escapes, such as `\040` for a space.
fn unescape(text: &str) -> PathBuf {
    let mut parts = text.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let escape =
            part.split_at_checked(3).and_then(|(code, rest)| Some((u8::from_str_radix(code, 8).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'\\', part));
        bytes.push(byte);
        bytes.extend(rest.as_bytes());
    }
    OsString::from_vec(bytes).into()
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
            let problem = parse_nfs_mount(MOUNTINFO, Path::new(path)).and_then(|mount| mount.lock_problem());
            assert_eq!(problem.is_some(), expected.is_some(), "{path}: {problem:?}");
            assert!(problem.unwrap_or_default().contains(expected.unwrap_or_default()), "{path}");
        }
    }
}
