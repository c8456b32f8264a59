//! One failure for each operation.

use super::{Failure, Operation, case::check, site::Variant};

#[test]
fn backup_secondary_dies() {
    check(Variant::Plain, Operation::Backup, Failure::SecondaryDies);
}

mod labs {
    use super::*;

    #[test]
    fn export_node_daemon_dies() {
        check(Variant::Plain, Operation::Export, Failure::NodeDaemonDies);
    }

    #[test]
    fn snapshot_secondary_hangs() {
        check(Variant::Plain, Operation::Snapshot, Failure::SecondaryHangs);
    }

    #[test]
    fn pool_move_job_killed() {
        check(Variant::Plain, Operation::PoolMove, Failure::JobKilled);
    }

    #[test]
    fn node_move_target_full() {
        check(Variant::Plain, Operation::NodeMove, Failure::TargetFull);
    }

    #[test]
    fn migration_master_dies() {
        check(Variant::Plain, Operation::Migration, Failure::MasterDies);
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
