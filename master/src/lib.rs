//! The master daemon: gRPC services for clients, the store, node channels, and the loop around the pure core.
//!
//! Its modules are layers; none uses one that stands further down:
//!
//! - [`store`], [`ca`], [`accepted_certificates`]: what is kept. [`hooks_going`], [`view`]: what clients see. [`nodes`]: what goes to node daemons.
//! - [`driver`]: plain synchronous code around `core`'s engine, generic over store, clock and ids.
//! - [`candidate`]: this host's copy, and its part in the group that keeps all copies alike. `standby`, `doors`: what a daemon does and
//!   serves that is not the master.
//! - [`cluster_handle`]: what all parts work with: the view, the nodes and the way to the driver.
//! - [`enrol`], [`host_facts`], `address`, `events`, `hookset`, `mirrors`: parts, each with a matter of its own. `term`: all that a master has.
//! - `master_calls`, `effects`, `commits`: what follows from steps and commits. [`driver_thread`]: the thread that owns the driver.
//! - `office`, `elected`: how a daemon begins to be the master.
//! - [`services`]: what clients call. `background`: what the master does by itself. [`serve`]: the daemon's life.
//!
//! Beside them [`restore`] makes a backup the store of a master that does not run, and `upgrade` migrates an older release's directory.

pub mod accepted_certificates;
mod address;
mod background;
pub mod ca;
pub mod candidate;
mod candidate_calls;
pub mod cluster_handle;
mod cluster_keys;
mod commits;
mod doors;
pub mod driver;
pub mod driver_thread;
mod effects;
mod elected;
pub mod enrol;
mod epoch;
pub(crate) mod events;
pub mod failpoint;
pub mod hooks_going;
mod hookset;
pub mod host_facts;
mod idle_scripts;
mod job_log;
pub mod local_socket;
mod lost;
pub mod master;
mod master_calls;
mod metrics;
mod mirrors;
mod newer_master;
pub mod nodes;
mod office;
mod present;
pub mod restore;
pub mod serve;
pub mod services;
mod standby;
mod start_error;
pub mod store;
mod tcp_port;
mod term;
mod upgrade;
mod users;
pub mod view;
