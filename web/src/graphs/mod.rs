//! The points of the console's graphs, kept for a month across restarts.
//!
//! Points are stored by time, not by object: a frame holds one point of every object, and is one file. So a save
//! writes only the newest frames, a damaged file costs one point, and a removed object ages out by itself.
//!
//! - [`frame`]: a frame and its file format.
//! - [`archive`]: a ring of frames for each span.
//! - [`files`]: loading and saving an archive.
//! - [`recorder`]: the daemon's two archives, and the tasks that sample the nodes and save.

mod archive;
mod files;
mod frame;
mod recorder;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    archive::{Sample, Span},
    frame::{OBJECTS_MAX, Values},
    recorder::{GUESTS, NODES, node_values, open, sample_nodes},
};
