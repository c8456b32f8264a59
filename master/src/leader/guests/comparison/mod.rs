//! Compares the configuration with what the nodes have. [`muster_core::comparison`] judges each instance.
//!
//! - [`gather`]: the nodes' reports and labels, as evidence by instance.
//! - [`volumes`]: which of the volumes exist.
//! - [`survey`]: one comparison, with what it confirms and what can be adopted.
//! - [`confirm`]: the loop that releases a restored configuration.

mod confirm;
mod gather;
mod survey;
mod volumes;

pub(crate) use self::{
    confirm::{confirm_now, run},
    survey::{Scope, Survey},
};
