//! The black-box suites: `gnt` and other clients against real daemons, and the tidy checks of this repository.

#![expect(
    clippy::unwrap_used,
    reason = "all of this crate is test code, helpers outside of test functions too"
)]

mod backup_model;
mod backups;
mod boot_media;
mod certificates;
mod clients;
mod commands;
mod cookbook;
mod copy_failures;
mod crashes;
mod daemons;
mod data_paths;
mod debian;
mod diagnostics;
mod failover;
mod firewall;
mod guest_access;
mod guest_metrics;
mod guest_setup;
mod guests;
mod hardware;
mod harness;
mod hooks;
mod host_shutdown;
mod hotplug;
mod images;
mod io_errors;
mod load;
mod mirrors;
mod model;
mod moving_in;
mod netns;
mod network;
mod nfs;
mod offsite;
mod operations;
mod packages;
mod placement;
mod pools;
mod problems;
mod progress;
mod queue;
mod real_hosts;
mod recovery;
mod restarts;
mod rules;
mod safe_copies;
#[path = "../seeds.rs"]
mod seeds;
mod simulation;
mod single_files;
mod soak;
mod sparse_disks;
mod standby;
#[path = "../storage/lab.rs"]
mod storage_lab;
mod teams;
mod teams_cli;
mod teams_web;
mod tidy;
mod tooling;
mod upgrade;
mod web;
mod years;
