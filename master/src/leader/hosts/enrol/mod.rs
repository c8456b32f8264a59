//! Enrolment of new nodes: join tokens, pending hosts, and their certificates.
//!
//! ```text
//! CreateToken -> token (once, 1 h) -Enrol-> pending (24 h) -sign_pending-> signed -commit, follow-> node
//!                                             ^                    |
//!                                             +----- withdraw -----+
//! ```
//! A host collects its certificate when it is signed, and can use it as long as it is pinned: from `sign_pending` to
//! `withdraw`, or for good when the commit has put it into the configuration.
//!
//! [`Enrolment`] holds all tokens and pending hosts in memory, matching their records. Changes are made one at a time:
//! first the record, then the accepted certificates and memory, then waiters are notified.

mod collect;
mod events;
mod pending;
mod services;
mod state;
mod token;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod wire_tests;

pub use self::{
    pending::{FACTS_MAX, PENDING_LIFETIME, PENDING_MAX, PendingHost, SignedHost},
    services::{ENROL_BYTES_MAX, token_server},
    state::{EnrolError, Enrolment, WallClock},
    token::{TOKEN_LIFETIME, TOKEN_LIFETIME_MAX, TOKENS_MAX, Token},
};
pub(crate) use services::enrolment_server;
