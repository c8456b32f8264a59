//! Long copies that meet failures. The guest's QEMU must survive, and no acknowledged write may be lost.
//!
//! The table is every [`Operation`] with every [`Failure`]. `long` runs all of it, and `sample` one failure of each operation.

mod case;
mod guest;
mod host_shutdown;
mod long;
mod overlaps;
mod rekey;
mod sample;
mod site;
mod slow_disk;
mod switchover;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Backup,
    Export,
    Snapshot,
    PoolMove,
    NodeMove,
    Migration,
    Resync,
    NewSecondary,
}

/// The secondary of a move to another node is that node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    SecondaryDies,
    SecondaryHangs,
    TargetFull,
    /// The one of the primary.
    NodeDaemonDies,
    MasterDies,
    JobKilled,
}
