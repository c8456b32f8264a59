//! The load of the host and its guests. It is computed while a state report is gathered, and never causes one.
//!
//! - [`procfs`]: the kernel's counters for the host.
//! - [`meter`]: averages, and the time for which each wait has been high.
//! - [`simulated`]: the load in a cluster with the fake hypervisor.

mod meter;
mod procfs;
mod simulated;

pub(crate) use self::{
    meter::Meter,
    procfs::HostSample,
    simulated::{InjectedLoad, Simulation},
};
