//! Implementation of `gnt import ovf`. It reads the package and uploads its disks; the master interprets the descriptor.

mod content;
mod import;
mod package;
mod summary;

pub(super) use self::import::run;
