//! The life cycle of `muster-masterd`.
//!
//! | modules | contents |
//! |---|---|
//! | [`serve`] | the main loop: standby, master, restart; start reading here |
//! | `upgrade`, [`restore`] | migration of an older release's state, and `--restore` |
//! | `listeners`, [`local_socket`] | the Unix socket and the TCP port |
//! | `promotion` | construction of the master's state after an election |
//! | `restored_access` | the withdrawal of revoked access from a restored configuration |
//! | `background` | the master's periodic tasks |
//! | `start_error` | the errors that keep the daemon from starting or continuing |

pub(crate) mod background;
pub(crate) mod listeners;
pub mod local_socket;
pub(crate) mod promotion;
pub mod restore;
mod restored_access;
pub mod serve;
pub(crate) mod start_error;
pub(crate) mod upgrade;

pub use crate::leader::hosts::hookset::HookSource;
