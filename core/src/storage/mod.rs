//! Storage pools: their kinds, their configuration, and references to their volumes.

mod kind;
mod label;
mod params;
mod pools;
mod request;
#[cfg(test)]
mod tests;
mod volume;

pub use kind::{KINDS, Kind, PoolKind};
pub use label::{ExpectedDisk, VolumeLabel, VolumeOwner, VolumeUse};
pub use params::{PoolParam, PoolParams};
pub use pools::{Pool, PoolName, Pools};
pub use request::VolumeRequest;
pub(crate) use volume::compact;
pub use volume::{VolumeId, VolumeInfo, VolumeRef};
