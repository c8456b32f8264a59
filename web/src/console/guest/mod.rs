//! Access to a guest's screen and serial console, for operators.

mod connection;
mod emulated;
mod emulated_screen;
mod socket;
mod vendor;
mod viewer;

pub(crate) use self::{connection::Device, viewer::Guests};
