//! Uploaded images: downloads, digests, unpacking, refusals, installation and the copies on the nodes.

mod browser;
mod copies;
mod digests;
mod downloads;
mod files;
mod installs;
mod limits;
mod ovf;
mod packed;
mod refusals;
mod uploads;
