//! The fields of instances and nodes, with Ganeti's names, for the listings of `gnt` and the remote API.
//!
//! - [`instance_fields`] and [`node_fields`] are the tables, and [`instance_field`] finds a row by name.
//! - [`Field::value`] returns a field of an instance as JSON, in Ganeti's types: sizes are MiB, and times are seconds since
//!   1970. A value that does not exist is null, and so is one that is unknown ([`Field::is_unknown`]).
//! - A [`Context`] supplies what an instance's own message lacks. Only fields with [`Field::needs_context`] read it.
//! - [`Kind::for_filters`] prepares a value for [`crate::filter::Filter::matches`].
//!
//! The fields of parameters are generated from the tables in [`muster_core::params`].

mod devices;
mod field;
mod instance;
mod load;
mod node;
mod params;
mod recovery;
mod table;
#[cfg(test)]
mod tests;
mod usage;

pub use field::{Context, Field, Kind};
pub use instance::{admin_state, hypervisor, is_running, vnc_address, vnc_display};
pub use load::{PRESSURES, Pressure, cpu_use, cpu_wait, is_starved, load_average, percent};
pub use node::{disk_space, is_vm_capable, node_fields, node_report, node_role};
pub use params::{all_settings, param_json};
pub use recovery::{
    PAUSE_CAUSES, failed_disk, io_error, is_down_with_host, next_attempt, pause_cause, pause_text,
    recovery_text, restart_attempts,
};
pub use table::{instance_field, instance_fields};
pub use usage::{byte_count, disk_stats, nic_stats, stats};
