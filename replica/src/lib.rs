//! One store on several hosts, kept alike by Raft: what was committed is on the disks of a majority of the members, and at
//! most one member leads in a term.
//!
//! The Raft library is not seen outside: the store ([`Machine`]) and the connections ([`Wire`]) are the caller's, the log is
//! this crate's. All of the library's generic code is compiled here, once.
//!
//! | file | holds |
//! |---|---|
//! | `replica` | the member, as its caller sees it |
//! | `members` | who belongs to the group, who votes, who leads |
//! | `survey` | which members answer now, and whether they can elect a leader |
//! | `recover` | a new group from what one member has left |
//! | `state` | what is known of the group, made from the library's metrics |
//! | `machine`, `store` | what the caller's store has to do, and how the library gets at it |
//! | `copies` | files of copies that are being sent |
//! | `log`, `log_file`, `witness` | the log, its file, and the proof that its end is not missing |
//! | `wire` | messages between members, and their time limits |
//! | `types` | what the library has to know of ours |
//! | `encoding` | the bytes of everything that is stored or sent, and their version |

mod copies;
mod encoding;
mod log;
mod log_file;
mod machine;
mod members;
mod recover;
mod replica;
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
    machine::{Machine, StoreCopy},
    recover::{first_position, forget_log, recover},
    replica::{CommitError, Replica, ReplicaError},
    state::{Member, State},
    survey::Survey,
    types::Contact,
    wire::{Lane, Wire},
};
