//! One failure for each operation. Half are fixed, and the commit picks the others.

use super::{Failure, Operation, case::check, site::Variant};

/// Runs the commit's choice of failure. Operations with different offsets get different ones.
fn with_the_commits_failure(operation: Operation, offset: usize) {
    use Failure::{JobKilled, MasterDies, NodeDaemonDies, SecondaryDies, SecondaryHangs, TargetFull};
    let failures = [NodeDaemonDies, SecondaryHangs, JobKilled, MasterDies, SecondaryDies, TargetFull];
    let index = usize::try_from(crate::seeds::of_commit()).unwrap() + offset;
    check(Variant::Plain, operation, failures[index % failures.len()]);
}

#[test]
fn backup_secondary_dies() {
    check(Variant::Plain, Operation::Backup, Failure::SecondaryDies);
}

mod labs {
    use super::*;

    #[test]
    fn export_meets_the_commits_failure() {
        with_the_commits_failure(Operation::Export, 0);
    }

    #[test]
    fn snapshot_meets_the_commits_failure() {
        with_the_commits_failure(Operation::Snapshot, 1);
    }

    #[test]
    fn pool_move_meets_the_commits_failure() {
        with_the_commits_failure(Operation::PoolMove, 2);
    }

    #[test]
    fn node_move_target_full() {
        check(Variant::Plain, Operation::NodeMove, Failure::TargetFull);
    }

    #[test]
    fn migration_meets_the_commits_failure() {
        with_the_commits_failure(Operation::Migration, 3);
    }

    #[test]
    fn resync_secondary_dies() {
        check(Variant::Plain, Operation::Resync, Failure::SecondaryDies);
    }

    #[test]
    fn new_secondary_job_killed() {
        check(Variant::Plain, Operation::NewSecondary, Failure::JobKilled);
    }
}
