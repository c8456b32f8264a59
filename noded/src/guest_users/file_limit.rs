//! The limit on the size of the files that a guest's programs write, which keeps a compromised one from growing its files
//! until the node's disk is full.
//!
//! A running guest's limit must follow its largest disk, but raising a hard limit needs `CAP_SYS_RESOURCE` in the initial user
//! namespace. A daemon without it, such as one in a container, sets only the soft limit. That still bounds QEMU's logs and
//! mistakes, but a compromised QEMU can lift it.

use std::{fs, io, path::Path, time::Duration};

use procfs_core::{
    FromRead,
    process::{LimitValue, Limits},
};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::UID_MAP;
use crate::network::run_program;

/// The number of `CAP_SYS_RESOURCE` (`linux/capability.h`).
const CAP_SYS_RESOURCE: u32 = 24;
/// Generous for a program that makes one system call.
const PRLIMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The kind of a file size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    Hard,
    Soft,
}

impl Limit {
    /// Returns the strictest kind that this daemon can raise later.
    pub(super) fn raisable() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        Self::for_daemon(&read("/proc/self/status"), &read(UID_MAP))
    }

    fn for_daemon(status: &str, uid_map: &str) -> Self {
        let capabilities = field(status, "CapEff:").next().and_then(|hex| u64::from_str_radix(hex, 16).ok());
        let is_capable = capabilities.is_some_and(|bits| bits & (1 << CAP_SYS_RESOURCE) != 0);
        let is_initial_namespace = uid_map.split_whitespace().eq(["0", "0", "4294967295"]);
        if is_capable && is_initial_namespace { Limit::Hard } else { Limit::Soft }
    }

    /// Returns the arguments of `env` that set the limit. A write beyond it fails, and does not end the program.
    pub(super) fn words(self, bytes: u64) -> Vec<String> {
        vec!["--ignore-signal=XFSZ".to_owned(), "prlimit".to_owned(), self.option(bytes)]
    }

    fn option(self, bytes: u64) -> String {
        match self {
            Limit::Hard => format!("--fsize={bytes}"),
            Limit::Soft => format!("--fsize={bytes}:"),
        }
    }
}

/// Iterates over the words after a label in a file of `/proc`.
fn field<'a>(text: &'a str, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    text.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default().split_whitespace()
}

/// Returns the limits of a process; `None` is unlimited.
fn limits(pid: i32) -> io::Result<Rlimit> {
    let text = fs::read(format!("/proc/{pid}/limits"))?;
    let limit = Limits::from_read(&text[..]).map_err(io::Error::other)?.max_file_size;
    let bytes = |value| match value {
        LimitValue::Unlimited => None,
        LimitValue::Value(bytes) => Some(bytes),
    };
    Ok(Rlimit { current: bytes(limit.soft_limit), maximum: bytes(limit.hard_limit) })
}

/// Raises the file size limit of a running program to at least `bytes`.
pub(crate) async fn raise_file_limit(pid: i32, bytes: u64) -> io::Result<()> {
    let Rlimit { current, maximum } = limits(pid)?;
    if current.is_none_or(|current| current >= bytes) {
        return Ok(());
    }
    let raised = Rlimit { current: Some(bytes), maximum: maximum.map(|maximum| maximum.max(bytes)) };
    match prlimit(Some(Pid::from_raw(pid).ok_or(io::ErrorKind::InvalidInput)?), Resource::Fsize, raised) {
        Ok(_) => Ok(()),
        Err(_) if raised.maximum == maximum => raise_as_owner(pid, bytes).await,
        Err(error) => Err(io::Error::other(format!(
            "it was started with a hard limit, and raising that needs CAP_SYS_RESOURCE: {error}"
        ))),
    }
}

/// Raises the soft limit of another user's process. Without `CAP_SYS_RESOURCE`, only that user may.
async fn raise_as_owner(pid: i32, bytes: u64) -> io::Result<()> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let uid = field(&status, "Uid:").next().and_then(|uid| uid.parse().ok());
    let mut words = super::user(uid.ok_or(io::ErrorKind::InvalidData)?, &[]);
    words.extend(["prlimit".to_owned(), format!("--pid={pid}"), Limit::Soft.option(bytes)]);
    let ran = run_program(Path::new(&words[0]), &words[1..], &[], PRLIMIT_TIMEOUT).await;
    ran.map(drop).map_err(|outcome| io::Error::other(format!("prlimit {outcome}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_hard_where_the_daemon_can_raise_it() {
        let (initial, container) = ("         0          0 4294967295\n", "0 100000 65536\n");
        assert_eq!(Limit::for_daemon("Uid:\t0\nCapEff:\t000001ffffffffff\n", initial), Limit::Hard);
        assert_eq!(Limit::for_daemon("CapEff:\t000001ffffffffff\n", container), Limit::Soft);
        assert_eq!(Limit::for_daemon("CapEff:\t000001fffeffffff\n", initial), Limit::Soft);
        assert_eq!(Limit::for_daemon("", ""), Limit::Soft);
        assert_eq!(Limit::Hard.words(9).join(" "), "--ignore-signal=XFSZ prlimit --fsize=9");
    }

    #[tokio::test]
    async fn the_limit_is_raised_but_never_lowered() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        prlimit(Pid::from_raw(pid), Resource::Fsize, Rlimit { current: Some(1000), maximum: Some(3000) })
            .unwrap();
        let raised = [raise_file_limit(pid, 2000).await.is_ok(), raise_file_limit(pid, 500).await.is_ok()];
        let found = limits(pid);
        let beyond_hard = raise_file_limit(pid, 4000).await;
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!((raised, found.unwrap().current), ([true, true], Some(2000)));
        assert_eq!(beyond_hard.is_ok(), Limit::raisable() == Limit::Hard, "{beyond_hard:?}");
    }
}
