//! The black-box suites: `gnt` and other clients against real daemons, and the tidy checks of this repository.

#![expect(
    clippy::unwrap_used,
    reason = "all of this crate is test code, helpers outside of test functions too"
)]

mod as_typed;
mod background_tasks;
mod backup_model;
mod backups;
mod boot_media;
mod carried_over;
mod certificates;
mod clients;
mod cookbook;
mod copy_failures;
mod corpus;
mod crashes;
mod damaged_node;
mod data_paths;
mod debian;
mod devcluster;
mod example_files;
mod examples;
mod failover;
mod failpoints;
mod first_steps;
mod freeze;
mod groups_networks_tags;
mod guest_access;
mod guest_metrics;
mod guest_setup;
mod hardware;
mod harness;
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
mod load;
mod mirrors;
mod model;
mod moving_in;
mod netns;
mod network;
mod nfs;
mod node_commands;
mod node_facts;
mod offsite;
mod one_rule;
mod operations;
mod operations_more;
mod oses;
mod packages;
mod placement;
mod pools;
mod problems;
mod progress;
mod python;
mod qemu;
mod queue;
mod real_hosts;
mod recovery;
mod rehearse;
mod reload;
mod restarts;
mod rules;
mod safe_copies;
#[path = "../seeds.rs"]
mod seeds;
mod setup;
mod shared_disks;
mod simulation;
mod soak;
mod sparse_disks;
#[path = "../storage/lab.rs"]
mod storage_lab;
mod store_damage;
mod teams;
mod teams_cli;
mod teams_web;
mod test_command;
mod tidy;
mod told;
mod upgrade;
mod verify;
mod web;
