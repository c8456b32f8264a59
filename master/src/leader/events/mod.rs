//! The records of what has happened, and their delivery: the event log, open problems, notifications and event hooks.

pub(crate) mod credentials;
pub(crate) mod durable;
pub(crate) mod event_hooks;
pub(crate) mod event_log;
pub mod notifications;
pub(crate) mod problems;
