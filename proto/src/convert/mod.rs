//! Conversions between protobuf messages and core types.

pub mod access;
pub mod backup;
pub mod calls;
mod cloud_init;
pub mod fields;
mod ganeti;
pub mod group;
mod guest;
pub mod health;
pub mod hook_cases;
mod hook_policy;
pub mod hook_runs;
pub mod hooks;
pub mod hookset;
pub mod host;
mod hotplug;
pub mod job;
mod job_filter;
mod label;
pub mod message;
mod migration;
pub mod mirror;
pub mod offsite;
pub mod operation;
pub mod os;
pub mod parameters;
pub mod params;
pub mod placement;
pub mod protocol2;
pub mod query;
mod recovery;
pub mod rehearsal;
pub mod releases;
mod storage;

pub use fields::WireError;
pub use guest::{decode_spec, encode_spec};
