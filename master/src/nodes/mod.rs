//! The master's side of node traffic: one kept connection a node, and every call that goes over it.
//!
//! - [`NodeRegistry`]: the nodes of the committed configuration, by name. Clones share everything.
//! - [`NodeClient`]: one node. It holds at most one connection ([`link`]); each new one starts with a greeting.
//! - [`hooks`], [`execute`], [`copy`], [`console`], [`fence`], [`address`], [`agent`]: the calls. [`watch`], [`facts`]: what goes on in the background.
//!
//! A call whose connection is lost reconnects once and asks again by its call id: the node joins it to the run, or
//! repeats the first answer. Only then does the node count as not reached. Nodes share nothing but read-only settings,
//! so that a slow one delays no other.

mod address;
mod agent;
mod client;
mod command;
mod console;
mod copy;
pub(crate) mod epoch;
mod error;
mod execute;
mod facts;
mod fence;
mod hooks;
mod hookset;
pub(crate) mod inactive_scripts;
mod limits;
mod link;
mod paced_channel;
mod phase_limit;
mod read_to_end;
mod registry;
mod rehearse;
mod script;
mod shared;
pub(crate) mod stale_master;
mod watch;

#[cfg(test)]
mod tests;

pub(crate) use self::error::epoch_seen;
pub use self::{
    client::NodeClient,
    command::SentFile,
    error::{CallError, TRUST_COMMAND},
    execute::{OnProgress, Progress},
    hooks::{OnHookUpdate, RunHooks},
    hookset::{BeforeHooks, SetAttempt, SetOffer, SetSyncOptions, SetSyncOutcome, UsedSet},
    limits::Limits,
    link::NodeInfo,
    registry::NodeRegistry,
    shared::{Leadership, OnNodeState, Settings},
};
