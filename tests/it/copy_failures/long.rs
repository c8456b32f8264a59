//! The whole table, and its variants. Only `deploy/test.sh --long` runs these tests.

use super::{
    Failure::{self, JobKilled, MasterDies, NodeDaemonDies, SecondaryDies, SecondaryHangs, TargetFull},
    Operation,
    case::check,
    overlaps, rekey,
    site::{Variant, released_programs},
};
use crate::{node_programs::has_qemu_7, tools::not_run};

const OF_SECONDARY: [Failure; 2] = [SecondaryDies, SecondaryHangs];

fn can_run_qemu_10() -> bool {
    let can = has_qemu_7() && rustix::process::geteuid().is_root();
    if !can {
        not_run("failures of copies under QEMU 10: these need root and Debian 12");
    }
    can
}

fn row(operation: Operation) {
    for failure in [SecondaryDies, SecondaryHangs, TargetFull, NodeDaemonDies, MasterDies, JobKilled] {
        // A resync has no job while it copies.
        if (operation, failure) != (Operation::Resync, JobKilled) {
            check(Variant::Plain, operation, failure);
        }
    }
    for failure in OF_SECONDARY {
        if can_run_qemu_10() {
            check(Variant::Qemu10, operation, failure);
        }
        if operation != Operation::NodeMove {
            check(Variant::Guarded, operation, failure);
        }
    }
}

#[test]
fn backup() {
    row(Operation::Backup);
}

#[test]
fn export() {
    row(Operation::Export);
}

#[test]
fn snapshot() {
    row(Operation::Snapshot);
}

#[test]
fn pool_move() {
    row(Operation::PoolMove);
}

#[test]
fn node_move() {
    row(Operation::NodeMove);
}

#[test]
fn migration() {
    row(Operation::Migration);
}

#[test]
fn resync() {
    row(Operation::Resync);
}

#[test]
fn new_secondary() {
    row(Operation::NewSecondary);
}

#[test]
fn captures_of_a_guest_that_0_2_0_started() {
    for operation in [Operation::Backup, Operation::Export, Operation::Snapshot] {
        OF_SECONDARY.into_iter().for_each(|failure| check(Variant::Upgraded, operation, failure));
    }
}

#[test]
fn overlaps_under_qemu_10() {
    if can_run_qemu_10() {
        overlaps::resync_below_backup(Variant::Qemu10);
        overlaps::large_mirror_fails(Variant::Qemu10);
    }
}

#[test]
fn rekey_points_with_0_2_0_on_either_end() {
    rekey::migrate_there_and_back(Some(&released_programs()));
}
