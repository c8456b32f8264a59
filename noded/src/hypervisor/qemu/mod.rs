//! The QEMU hypervisor. Each guest is a separate process that outlives this daemon and is found again by its command
//! line.
//!
//! The modules form layers, and each uses only those below it:
//!
//! - [`backend`] implements the hypervisor, and hands out one object for each capability.
//! - [`launch`] starts or finds a guest, and [`monitor`] follows it until it ends.
//! - Operations on a guest: [`mirror`], [`disk_move`], [`snapshot`], [`hotplug`], [`shutdown`] and others.
//!   [`live_migration`] also launches guests.
//! - [`stack`], [`graph`] and [`block_jobs`] read and change a guest's block layer.
//! - [`guests`] lists the guests. A [`guest`] has a [`run_state`], [`io_errors`] and [`replicas`].

mod abandoned;
mod agent;
mod argv;
mod backend;
mod balloon;
mod block_jobs;
mod cpu_features;
mod disk_io;
mod disk_key;
mod disk_limits;
mod disk_move;
mod disks;
mod files;
mod firmware;
mod graph;
mod guest;
mod guest_agents;
mod guests;
mod host_cpu;
mod host_shutdown;
mod hotplug;
mod huge_pages;
mod io_errors;
mod io_retry;
mod launch;
mod live_migration;
mod logs;
mod machine;
mod media;
mod migration;
mod mirror;
mod monitor;
mod move_fill;
mod pinning;
mod probe;
mod procfs;
mod quiesce;
mod reboot;
mod record;
mod released;
mod replicas;
mod resume;
mod roots;
mod run_state;
mod screen;
mod secure_boot;
mod sending;
mod shutdown;
mod snapshot;
mod stack;
mod stats;
mod tpm;
mod vfio;
mod vnc;
mod volumes;

pub(super) use self::backend::Qemu;
pub use self::{
    agent::parse_agent_interfaces,
    quiesce::thaw_guard_main,
    secure_boot::secure_boot_writes,
    tpm::{decode_tpm_state, tpm_relay_main},
};
pub(crate) use self::{host_cpu::watch_host_cpu, mirror::configure_replica_timeout};
