//! Clients of the node daemons: one persistent connection per node, and every call that uses it.
//!
//! | modules | contents |
//! |---|---|
//! | `registry`, `shared` | [`NodeRegistry`]: the nodes of the committed configuration, by name; clones share everything |
//! | `client`, `link`, `paced_channel` | [`NodeClient`]: one node, with at most one connection; each starts with a handshake |
//! | `execute`, `copy`, `fence` | the steps of operations |
//! | `images` | transfers of uploaded images |
//! | `hooks`, `script`, `rehearse`, `hookset` | running and rehearsing hook scripts, and sending the hook set |
//! | `hook_copies`, `local_guards` | carrying copies of the master's scripts, and finding the guards that its node has not run |
//! | `phase_timeout`, `inactive_scripts` | the timeout of a hook phase, and detection of scripts that never run |
//! | `agent`, `command`, `console`, `address` | the other calls |
//! | `watch`, `facts` | background tasks: receiving the node's state, sending the cluster's facts |
//! | `load` | the verdict on the load in a node's report |
//! | `epoch`, `stale_master` | detection of a newer master or of lost commits |
//! | `error`, `limits`, `read_to_end` | errors, timeouts, and draining of response streams |
//!
//! A call that loses its connection reconnects once and retries with the same call id: the node attaches it to the
//! running call, or repeats the first response. Only if that fails does the node count as unreachable. Clients share
//! only read-only settings, so a slow node delays no other.

mod address;
mod agent;
pub(crate) mod certificates;
mod client;
mod command;
mod console;
mod copy;
pub(crate) mod epoch;
mod error;
mod execute;
mod facts;
mod fence;
mod firewall;
mod hook_copies;
mod hooks;
mod hookset;
pub(crate) mod images;
pub(crate) mod inactive_scripts;
mod inspections;
mod limits;
mod link;
pub(crate) mod load;
mod local_guards;
mod paced_channel;
mod phase_timeout;
mod pools;
mod read_to_end;
mod recovery;
mod registry;
mod rehearse;
mod relay;
mod remotes;
mod script;
mod shared;
pub(crate) mod space;
pub(crate) mod stale_master;
mod transfer;
mod watch;

#[cfg(test)]
mod tests;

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
pub(crate) use self::{error::epoch_seen, hook_copies::HeldVersions};
