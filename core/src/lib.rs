//! The pure part of Muster: names, the cluster model, edits, locks, the operations table, hook rules and the job engine.
//!
//! Nothing here does I/O, reads a clock, generates random numbers or waits.

pub mod amounts;
pub mod calls;
pub mod certificates;
pub mod change;
pub mod cloud_init;
pub mod comparison;
pub mod devices;
pub mod disk_template;
pub mod duration;
pub mod edit;
pub mod engine;
pub mod explain;
pub mod facts;
pub mod filter;
pub mod ganeti;
pub mod groups;
pub mod history;
pub mod hooks;
pub mod hypervisor;
pub mod ipolicy;
pub mod lint;
pub mod locks;
pub mod master_address;
pub mod model;
pub mod name_ranges;
pub mod names;
pub mod networks;
pub mod node_access;
pub mod ops;
pub mod os_image;
pub mod params;
pub mod placement;
pub mod recovery;
pub mod reference;
pub mod rehearse;
pub mod shared_map;
pub mod spec;
pub mod status;
pub mod storage;
pub mod summary;
pub mod tags;
pub mod text;
pub mod uuids;
pub mod verify;
