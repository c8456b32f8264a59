//! The whole table, and its variants.

use super::{Failure, Operation, case::check, overlaps, rekey, site::Variant};
use crate::{
    harness::{node_programs::has_qemu_7, tools::not_run},
    upgrade::previous,
};

const OF_SECONDARY: [Failure; 2] = [Failure::SecondaryDies, Failure::SecondaryHangs];

fn can_run_qemu_10() -> bool {
    let can = has_qemu_7() && rustix::process::geteuid().is_root();
    if !can {
        not_run("failures of copies under QEMU 10: these need root and Debian 12");
    }
    can
}

/// Defines a module with a test for each failure that applies to an operation.
macro_rules! row {
    ($module:ident, $operation:ident, $($name:ident: $variant:ident $failure:ident),*) => {
        mod $module {
            use super::*;

            row!(@tests $operation,
                secondary_dies: Plain SecondaryDies,
                secondary_hangs: Plain SecondaryHangs,
                target_full: Plain TargetFull,
                node_daemon_dies: Plain NodeDaemonDies,
                master_dies: Plain MasterDies,
                qemu_10_secondary_dies: Qemu10 SecondaryDies,
                qemu_10_secondary_hangs: Qemu10 SecondaryHangs
                $(, $name: $variant $failure)*
            );
        }
    };
    (@tests $operation:ident, $($name:ident: $variant:ident $failure:ident),*) => {$(
        #[test]
        fn $name() {
            if Variant::$variant != Variant::Qemu10 || can_run_qemu_10() {
                check(Variant::$variant, Operation::$operation, Failure::$failure);
            }
        }
    )*};
    ($module:ident, $operation:ident) => {
        row!($module, $operation,
            job_killed: Plain JobKilled,
            guarded_secondary_dies: Guarded SecondaryDies,
            guarded_secondary_hangs: Guarded SecondaryHangs
        );
    };
}

row!(backup, Backup);
row!(export, Export);
row!(snapshot, Snapshot);
row!(pool_move, PoolMove);
row!(migration, Migration);
row!(new_secondary, NewSecondary);
// Its disks are not mirrored, so they have no write guard.
row!(node_move, NodeMove, job_killed: Plain JobKilled);
// It has no job while it copies.
row!(resync, Resync, guarded_secondary_dies: Guarded SecondaryDies, guarded_secondary_hangs: Guarded SecondaryHangs);

#[test]
fn captures_of_a_guest_that_the_previous_release_started() {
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
fn rekey_points_with_the_previous_release_on_either_end() {
    rekey::migrate_there_and_back(Some(&previous::programs()));
}
