//! The core of every node daemon: identity, membership, facts, the call journal, commands and file copies, and the
//! command line (the daemon itself, `join`, `leave`, `trust-master`). Everything else is supplied as a list of parts
//! ([`NodePart`]).
//!
//! ```text
//!              MakeSigningRequest, InstallCertificate (the local master, at cluster init)
//!            +-----------------------------------------------------------+
//!            |                                                           v
//! Unenrolled --join--> Pending --Collect: issued--> Enrolled (TCP open; certificate renewed by the same two calls)
//!     ^                  | gone                        | Leave
//!     +------------------+-----------------------------+
//! ```
//!
//! The unix socket is served in every state. Each state is stored on disk: `enrolment.json` while pending, `node.json`
//! while enrolled ([`Memberships`]). The daemon may die between any two steps.

mod access_register;
mod admission;
mod agent;
mod agent_service;
mod call_id;
mod call_store;
mod call_stream;
mod calls;
mod command_service;
mod credentials;
mod data_certificate;
mod device_address;
mod enrolment;
mod facts;
mod fence;
mod forward;
mod freeze;
mod host;
mod host_qemu;
mod host_read;
mod host_watch;
mod job_calls;
mod join;
mod journal;
mod leases;
mod master_address;
mod master_daemon;
mod membership;
mod node_command;
mod node_state;
mod part;
mod program;
mod put_file;
mod serve;
mod space;
mod token;
mod trust;

#[cfg(test)]
mod tests;

pub use agent::{Agent, AgentError, NodeLock};
pub use call_id::{CallId, CallIdError, RequestDigest};
pub use call_store::{CallStore, FileStore, StoreError, StoredCall};
pub use call_stream::{CallItem, CallStream};
pub use calls::{CallContext, CallError, CallRegistry, Work, blocking};
pub use credentials::{Checked, CredentialError, Credentials, Keys, Requests, Signed, Subject};
pub use enrolment::{Enrolment, EnrolmentError};
pub use facts::{FactStore, Facts};
pub use forward::{Events, GOING_INTERVAL, call_status, forward, only};
pub use host::available_memory_mib;
pub use host_qemu::kvm_is_usable;
pub use host_read::cpu_model;
pub use job_calls::{Ended, JobCalls};
pub use join::{JoinError, MemberError, join, leave, trust_master};
pub use journal::{BeginOutcome, Call, CallState, Journal, JournalError, LostCall, OnLost};
pub use membership::{
    Access, AdmitError, MasterContext, Membership, MembershipError, Memberships, Refusal, check,
};
pub use part::{NodePart, OpeningPart, PartError, PartOpener};
pub use program::{NoSubcommands, Subcommands, main};
pub use serve::{RUN_DIR_MODE, ServeError, serve};
pub use space::directory_space;
pub use token::{Token, TokenError};
pub use trust::{Trust, parse_key};
