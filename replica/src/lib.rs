//! A store replicated across hosts with Raft: every commit is on the disks of a majority of the members, and at most
//! one member leads in a term.
//!
//! The Raft library is not exposed: the caller provides the store ([`Machine`]) and the connections ([`Wire`]), and
//! this crate provides the log. All of the library's generic code is compiled here, once.
//!
//! | file | contents |
//! |---|---|
//! | `replica` | the public API of one member |
//! | `members` | membership, voters and leadership transfer |
//! | `survey` | which members respond now, and whether they can elect a leader |
//! | `recover` | creation of a new group from one member's data |
//! | `state` | the group's state, derived from the library's metrics |
//! | `machine`, `store` | the trait for the caller's store, and its adapter for the library |
//! | `snapshot_files` | snapshot files that are being sent |
//! | `log`, `log_file`, `write_counter` | the log, its file, and the check that its end is not missing |
//! | `wire` | messages between members, and their timeouts |
//! | `types` | the library's type configuration |
//! | `encoding` | the versioned encoding of everything that is stored or sent |

mod encoding;
mod leader_contact;
mod log;
mod log_file;
mod machine;
mod members;
mod recover;
mod replica;
mod snapshot_files;
mod state;
mod store;
mod survey;
mod types;
mod wire;
mod write_counter;

#[cfg(test)]
mod tests;

pub use self::{
    log_file::LogError,
    machine::{Formats, Machine, StoreCopy},
    recover::{first_position, forget_log, recover},
    replica::{CommitError, Replica, ReplicaError},
    state::{Member, State},
    survey::Survey,
    types::Contact,
    wire::{Lane, Wire},
};
