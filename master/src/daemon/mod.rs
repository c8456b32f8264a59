//! The life cycle of `muster-masterd`: restore, upgrade, listeners, promotion to master, periodic tasks and restart.

pub(crate) mod background;
pub(crate) mod listeners;
pub mod local_socket;
pub(crate) mod promotion;
pub mod restore;
pub mod serve;
pub(crate) mod start_error;
pub(crate) mod upgrade;
