//! The node daemon from outside: as a process of its own, by its unix socket.

mod calls;
mod data_certificates;
mod disk_io;
mod guest_agents;
mod guest_devices;
mod guest_logs;
mod guests;
mod hosts;
mod hotplug;
mod images;
mod io_errors;
mod migrated_specs;
mod mirror_ends;
mod mirrors;
mod moves;
mod opened_disks;
mod oses;
mod pauses;
mod pool_contract;
mod process;
mod program;
mod qemu;
mod screens;
#[expect(clippy::print_stdout, reason = "it is the test's output")]
#[path = "../../../tests/storage/lab.rs"]
mod storage_lab;
