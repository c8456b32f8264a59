//! The watcher: the reconciler that restarts guests on their primary node after a crash or a reboot of their host.
//!
//! - [`down`]: the guests that are down and should be restarted, from the configuration and the nodes' reports.
//! - [`attempts`]: the stored history of one instance's restarts, with its back-off.
//! - [`decide`]: whether each of those guests is started now or what it waits for. Pure.
//! - [`state`]: the histories and the pause, shared with the services and kept in the store.
//! - [`reconciler`]: the loop.

mod attempts;
mod decide;
mod down;
mod reconciler;
mod state;

pub(crate) use self::{
    attempts::{ATTEMPTS_ERROR, Attempts},
    reconciler::run,
    state::Watcher,
};
