//! A real guest that overwrites two disks without end, so that their content tells the moment of a copy.

use std::ops::RangeInclusive;

use crate::harness::{
    cluster::Cluster,
    guests::{ask, booted, last_ack, writes_past},
};

const DISK_BYTES: usize = 8 << 20;

pub(crate) fn start(cluster: &Cluster, node: u32, flags: &str) {
    cluster.ok(&format!("instance add {flags} --disk 0:size=8M --disk 1:size=8M -m 96M -o tiny web1"));
    booted(cluster, node, "web1", 1);
    let write = "echo $i | dd of=/dev/vd$d seek=$((i*37%101*128+i%3)) conv=sync,fsync 2>/dev/null || exit";
    ask(
        cluster,
        "web1",
        &format!("while i=$((i+1)); do for d in a b; do {write}; done; echo ACK $i; sleep 0.1; done &\n"),
        "ACK 3",
    );
}

/// Waits until the guest has written more, and returns its round.
pub(crate) fn round(cluster: &Cluster, node: u32) -> u64 {
    writes_past(cluster, node, "web1", last_ack(cluster, node, "web1") + 1);
    last_ack(cluster, node, "web1")
}

/// Returns the rounds within which an action has happened.
pub(crate) fn during(cluster: &Cluster, node: u32, action: impl FnOnce()) -> RangeInclusive<u64> {
    let first = round(cluster, node);
    action();
    first..=round(cluster, node)
}

/// Checks that both disks are, byte for byte, as they were at one moment within these rounds.
#[track_caller]
pub(crate) fn assert_moment(disks: &[Vec<u8>], rounds: &RangeInclusive<u64>) {
    let (mut model, mut found) = (vec![0; DISK_BYTES], [None; 2]);
    for round in 1..=*rounds.end() {
        let (at, text) =
            (usize::try_from(round * 37 % 101 * 128 + round % 3).unwrap() * 512, format!("{round}\n"));
        model[at..at + text.len()].copy_from_slice(text.as_bytes());
        for index in (0..2).filter(|index| rounds.contains(&round) && disks[*index] == model) {
            found[index] = Some(round);
        }
    }
    assert!(
        matches!(found, [Some(first), Some(second)] if first == second || first == second + 1),
        "{found:?} in {rounds:?}"
    );
}
