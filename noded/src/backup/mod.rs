//! Snapshots and backup generations on a node. `docs/reference/backup-format.md` describes the files.
//!
//! On the primary, a `capture` holds the disks at one moment, and `changes` finds the chunks that differ from the previous
//! generation. On the backup node, a `directory` has a `layer` and a list of `sums` for each disk of each generation. A `chain`
//! reads them as one disk, and `prune` merges them. `files` reads single files from one, and `standby` follows those of another
//! cluster.

pub(crate) mod calls;
mod capture;
mod chain;
mod changes;
mod directory;
mod drill;
mod error;
pub(crate) mod external;
pub(crate) mod files;
mod generations;
pub(crate) mod inventory;
mod layer;
mod layer_writer;
pub(crate) mod offsite;
mod prune;
mod receiver;
mod snapshots;
pub(crate) mod standby;
pub(crate) mod streams;
mod sums;
mod suspicion;
#[cfg(test)]
mod tests;
mod view;

pub(crate) use self::{
    error::BackupError, inventory::empty_images, prune::has_generation, receiver::Receiver,
    snapshots::copy_for_export,
};
pub use self::{external::read_backup_disk, offsite::download::unpack_segments};

/// The unit of checksums and of an image's clusters.
const CHUNK: u64 = 64 * 1024;
const CHUNK_LEN: usize = 64 * 1024;
const _: () = assert!(CHUNK == crate::hypervisor::CAPTURE_GRANULARITY);

type Result<T> = std::result::Result<T, BackupError>;

/// A receiver of data at ascending offsets. A call without data reports progress, and lets it end the work.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(u64, &[u8]) -> Result<()>;

/// The same, but it also gets the number of bytes that were read to find this data.
pub(crate) type CountingSink<'a> = &'a mut dyn FnMut(u64, &[u8], usize) -> Result<()>;
