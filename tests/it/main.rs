//! The black-box suites: `gnt` and other clients against real daemons, and the tidy checks of this repository.

#![expect(
    clippy::unwrap_used,
    reason = "all of this crate is test code, helpers outside of test functions too"
)]

mod as_typed;
mod ask;
mod backups;
mod boot_media;
mod carried_over;
mod certificates;
mod cluster;
mod copy_failures;
mod corpus;
mod crashes;
mod damaged_node;
mod debian;
mod devcluster;
mod dumps;
mod example_files;
mod examples;
mod failover;
mod failpoints;
mod freeze;
mod groups_networks_tags;
mod guest_access;
mod guest_metrics;
mod guest_setup;
mod guests;
mod hook_points;
mod hooks_checks;
mod hooks_history;
mod hooks_insight;
mod hooks_sync;
mod hooks_two_way;
mod hooksrv;
mod host_shutdown;
mod hotplug;
mod images;
mod input;
mod instances;
mod io_errors;
mod keeper;
mod mirrors;
mod model;
mod moving_in;
mod netns;
mod network;
mod nfs;
mod node_commands;
mod node_facts;
mod node_programs;
mod one_rule;
mod operations;
mod operations_more;
mod oses;
mod packages;
mod placement;
mod pools;
mod progress;
mod python;
mod qemu;
mod queue;
mod recovery;
mod rehearse;
mod reload;
mod restarts;
mod retry;
mod rules;
mod safe_copies;
mod setup;
mod shared_disks;
mod simulation;
mod small_disk;
mod snapshot;
mod soak;
mod sparse_disks;
#[path = "../storage/lab.rs"]
mod storage_lab;
mod store_damage;
mod tidy;
mod told;
mod tools;
mod upgrade;
mod verify;
mod web;
