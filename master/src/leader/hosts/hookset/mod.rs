//! The cluster's hook set: read from `hooks_source` on request, stored, and distributed to the nodes.
//!
//! ```text
//! hooks_source --read, checked--> master/hooks (HookStore) --> this host's node: may reject it for all
//!                                                          --> record `hook_set` (durable: the cluster's set from now on)
//!                                                          --> all other nodes, in parallel
//! ```
//!
//! Edits in `hooks_source` have no effect until the next sync. A node with the wrong set is sent the recorded one when
//! the master connects to it, before hooks run on it, and every half hour.
//!
//! The record moves with leadership; the files do not. A new master fetches them from its own host's node, which has
//! them like any other node. If that node is out of date, `gnt-cluster verify` reports it until the next sync.
//!
//! | modules | contents |
//! |---|---|
//! | `assignments` | the record of each node's set, and the stored files |
//! | `source`, `watch` | reading `hooks_source`, and polling it for changes |
//! | `sync`, `diff` | `gnt-hooks sync` and `gnt-hooks diff` |
//! | `reconciler` | sending the assigned set to nodes that lack it |

mod assignments;
mod diff;
mod reconciler;
mod source;
mod sync;
mod watch;

pub use assignments::HookSource;
pub(crate) use assignments::{HookSetRecord, HookSets};
pub(crate) use diff::{SetComparison, compare, diff};
pub(crate) use reconciler::{before_hooks, run};
pub(crate) use sync::{SyncFailure, SyncRequest, sync};
pub(crate) use watch::{Changes, run_source_watch};
