//! Keys of remotes, and restic's locks.

use std::{fs, process::Command};

use super::vault::{Vault, has_fuse, use_restic_0_18};
use crate::{backups::create, harness::cluster::Cluster};

const MANUAL: &str = include_str!("../../../docs/cluster/upgrading.md");

#[test]
fn a_key_arrives_exactly_or_is_refused_and_an_altered_one_still_opens_its_repository() {
    let (cluster, vault) = (Cluster::up(1), Vault::new());
    let key = vault.safe.path().join("vault.key");
    let add = |flag: &str, name: &str| {
        vault.sh(&cluster, &format!("gnt-backup remote add {flag} vault.key {name} $PWD/{name}"))
    };
    fs::write(&key, b"first line\r\nsecond line\r\n").unwrap();
    vault.sh(&cluster, "restic -r lines init").exits(0);
    add("--key-file", "lines").exits(0);

    fs::write(&key, b"sch\xf6ne-gr\xfc\xdfe-aus-dem-keller\n").unwrap();
    add("--new-key", "new").exits(2).says(&["vault.key", "not valid UTF-8"]);
    // Release 0.3.0 gave restic this.
    vault.sh(&cluster, "env -u RESTIC_PASSWORD_FILE RESTIC_PASSWORD=sch\u{fffd}ne-gr\u{fffd}\u{fffd}e-aus-dem-keller restic init").exits(0);
    add("--key-file", "repo").exits(0).says(&["Muster 0.3.0"]);
    let conversion = MANUAL.lines().find(|line| line.starts_with("python3 -c")).unwrap();
    vault.sh(&cluster, &format!("{conversion}\nrestic -p restic.key cat config")).exits(0);
}

/// Leaves the lock of a restic that was killed, and whose PID another process has got.
const REUSED_PID: &str = r#"
mkfifo input
setsid restic backup --stdin <>input >/dev/null 2>&1 &
until [ -n "$(ls repo/locks | grep -v tmp)" ]; do sleep 0.1; done
kill -KILL $!; wait $! || true
echo $!"#;

fn a_lock_is_removed_without_a_signal_to_a_stranger(cluster: &Cluster) {
    create(cluster, 1);
    let vault = Vault::new().add(cluster, "");
    let pid: u32 = vault.sh(cluster, REUSED_PID).exits(0).stdout.trim().parse().unwrap();
    let reused = (0..200).find_map(|_| {
        fs::write("/proc/sys/kernel/ns_last_pid", (pid - 1).to_string()).ok()?;
        let mut stranger = Command::new("sleep").arg("300").spawn().unwrap();
        if stranger.id() == pid {
            return Some(stranger);
        }
        stranger.kill().and_then(|()| stranger.wait()).unwrap();
        None
    });
    let Some(mut stranger) = reused else {
        return crate::harness::tools::not_run("the reuse of a lock's PID: this needs root");
    };
    let pruned = cluster.gnt("backup remote prune vault");
    let has_ended = stranger.try_wait().unwrap().is_some();
    stranger.kill().and_then(|()| stranger.wait()).unwrap();
    assert!(!has_ended, "the process with the lock's PID got a signal");
    pruned.exits(1).says(&["has locked the remote"]);
    cluster.ok("backup remote prune vault");
}

mod long {
    use super::*;

    #[test]
    fn unlocking_signals_no_other_process() {
        if !has_fuse() {
            return;
        }
        a_lock_is_removed_without_a_signal_to_a_stranger(&Cluster::up(1));
        let cluster = Cluster::up(1);
        use_restic_0_18(&cluster);
        a_lock_is_removed_without_a_signal_to_a_stranger(&cluster);
    }
}
