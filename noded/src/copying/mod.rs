//! Copies of disks, backups and images from one node to another, or within a node.
//!
//! The master has the source make an `offer`, and gives its grant to the target, which then does the `pull`. Both are
//! sessions of a job, and go on without a master. `wire` is their protocol over a TLS `socket`. The `target` records
//! checkpoints, from which a later attempt resumes if the source is unchanged. Nodes that cannot reach each other need
//! the master as a `relay`.

mod cleanup;
pub(crate) mod endpoint;
mod offer;
mod pull;
pub(crate) mod relay;
mod socket;
mod target;
pub mod wire;

pub(crate) use self::{
    cleanup::end_sessions,
    offer::{Offer, offer},
    pull::{Origin, Pull, pull},
};
