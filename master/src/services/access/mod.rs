//! Access control for clients. The decisions are in [`muster_core::access`].
//!
//! | module | contents |
//! |---|---|
//! | `guard` | the layer in front of every service: authenticates, checks the method, and audits |
//! | `authenticate`, `oidc` | from certificates, Unix users, tokens and sessions to a caller with rights |
//! | `call` | what a handler knows of its caller, and the configuration as that caller sees it |
//! | `audit` | entries for what is not a job |
//! | `console_hooks`, `change_hooks` | the guards of what is not a job: consoles, targets, silences, files of backups |

mod audit;
pub(crate) mod authenticate;
mod call;
pub(crate) mod change_hooks;
pub(crate) mod console_hooks;
mod guard;
pub(crate) mod oidc;

pub(crate) use self::{
    call::{ClientRequest, denied},
    guard::guarded,
};
