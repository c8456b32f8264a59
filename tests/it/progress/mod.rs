//! The progress and the limits of long copies.

mod copies;
mod migration;
mod terminal;
