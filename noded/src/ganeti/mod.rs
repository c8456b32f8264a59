//! The node's part of a move from Ganeti. It changes Ganeti's state only through Ganeti's own commands.

mod calls;
mod commands;
mod files;
mod volumes;

pub(crate) use self::{calls::perform, files::read};

/// The result of a step whose error is only shown.
type Done<T = ()> = Result<T, Box<dyn std::error::Error>>;
