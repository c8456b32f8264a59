//! Second factors of stored users: time-based one-time passwords (RFC 6238), with recovery codes.
//!
//! A right password earns a *challenge*, and a code for that earns the session. A factor is a record of its own outside the
//! configuration, because each login changes it, and no job may hold its key.

mod challenges;
mod factor;
mod store;

pub(crate) use self::store::Factors;
