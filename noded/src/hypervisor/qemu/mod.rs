//! The QEMU hypervisor. Each guest is a separate process that outlives this daemon and is found again by its command
//! line.
//!
//! The modules form layers, and each uses only those below it:
//!
//! - [`backend`] implements the hypervisor, and hands out one object for each capability.
//! - [`migration`] sends and receives guests. [`lifecycle`] starts or finds a guest, follows it, and shuts it down.
//! - Operations on a running guest: [`disk_move`], [`mirror`], [`capture`], [`hotplug`] and [`quiesce`].
//! - [`devices`] prepares its other hardware, and [`block`] reads and changes its block layer.
//! - [`guests`] lists the guests, and has the connections to each one's QEMU and agent.
//! - [`argv`] builds the command line from what the [`host`] offers. [`state`] is what outlives this daemon.

mod argv;
mod backend;
mod block;
mod capture;
mod devices;
mod disk_key;
mod disk_move;
mod disks;
mod guests;
mod host;
mod hotplug;
mod lifecycle;
mod migration;
mod mirror;
mod quiesce;
mod resume;
mod state;
mod stats;

pub(super) use self::backend::Qemu;
pub(crate) use self::{
    devices::firmware::missing_cas_in,
    host::{
        host_cpu::watch_host_cpu,
        probe::{accel, kvm_groups},
    },
    mirror::configure_replica_timeout,
};
pub use self::{
    devices::{
        microsoft::{enrolment_writes, missing_cas},
        secure_boot::secure_boot_writes,
        tpm::{decode_tpm_state, tpm_relay_main},
    },
    guests::agent::{parse_agent_interfaces, parse_agent_trim},
    quiesce::thaw_guard_main,
};
