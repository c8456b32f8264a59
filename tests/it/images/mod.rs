//! Uploaded images: downloads, refusals, installation and the copies on the nodes.

mod copies;
mod downloads;
mod files;
mod installs;
mod refusals;
mod uploads;
