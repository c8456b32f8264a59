//! The storage of a node: a [`PoolDriver`] for each kind of pool, the volumes that are attached, and exports.
//!
//! To add a kind, add its row in `core/src/storage/kind.rs`, a directory here that implements [`PoolDriver`], and an arm in
//! `factory.rs`. Then run it through the contract test in `noded/tests/it/pool_contract.rs`.

mod clones;
mod device;
mod driver;
mod ext;
mod factory;
mod file;
mod fuse;
mod identity;
pub(crate) mod image_writer;
pub(crate) mod io_quirks;
pub(crate) mod labels;
mod lvm;
mod rbd;
mod report;
mod stores;
mod tool;
mod volume;

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use muster_core::{devices::PoolName, storage::VolumeRef};
use uuid::Uuid;

pub(crate) use self::{
    clones::{base_uuid, is_base},
    driver::{Access, DiskAddress, Space, Task},
    file::{EXPORT_MANIFEST, FileDisks, checksums},
    identity::IDENTITY_FILE,
    report::PoolQuery,
    stores::{Lease, PoolSet},
    tool::Tool,
    volume::Volume,
};
pub use self::{
    ext::parse_attach_output,
    lvm::{parse_lvm_report, parse_thin_delta},
    rbd::private_ceph_conf,
    stores::DiskStores,
};

use crate::{
    cancel::{Cancel, ENDED},
    progress::ProgressFn,
};

pub(crate) const MIB: u64 = 1024 * 1024;

/// An error of a storage operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// A tool or a provider's script failed. `code` is its exit status, unless it was killed.
    #[error("{message}")]
    Tool { code: Option<u8>, message: String },
    /// A pool or a volume is not as it must be.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Host(#[from] muster_host::FileError),
    /// A file or directory could not be used.
    #[error("could not {doing} {path}")]
    File {
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// An export's manifest is damaged, or of a newer release.
    #[error(transparent)]
    Format(#[from] muster_host::FormatError),
    /// The size is beyond what a file can have.
    #[error("a disk of {size_mib} MiB is too large for this node")]
    TooLarge { size_mib: u64 },
    /// A disk of this uuid is there with another size.
    #[error("disk {disk} already exists with a size of {bytes} bytes instead of {size_mib} MiB")]
    OtherSize { disk: Uuid, bytes: u64, size_mib: u64 },
    /// The part of a disk that would be cut off is not empty.
    #[error("disk {disk} contains data beyond {size_mib} MiB")]
    HoldsData { disk: Uuid, size_mib: u64 },
    /// This node does not have the pool.
    #[error(
        "this node has no storage pool {0}: set shared_storage_dir in its configuration file, and restart muster-noded"
    )]
    NoStore(PoolName),
    /// No disk of this uuid is here.
    #[error("disk {0} is not on this node")]
    NoDisk(Uuid),
    /// A disk that should be lost is here.
    #[error("its {what} still exists: {place}")]
    Exists { what: &'static str, place: String },
    /// No export (or no staged export) of this uuid is here.
    #[error("{what} {export} is not on this node")]
    NoExport {
        /// `export` or `staged export`.
        what: &'static str,
        export: Uuid,
    },
    /// An export of this uuid has been published already.
    #[error("export {0} is already published with a different manifest")]
    OtherExport(Uuid),
    /// The export holds no such image.
    #[error("export {export} has no image {name}")]
    NoImage { export: Uuid, name: ImageName },
    /// An image is not what was exported.
    #[error("image {name} of export {export} is damaged: {why}")]
    DamagedImage { export: Uuid, name: String, why: &'static str },
    /// The call was told to end.
    #[error("{ENDED}: export {0} is left in its current state")]
    Cancelled(Uuid),
}

impl StorageError {
    fn missing(volume: &VolumeRef) -> Self {
        match volume.info {
            Some(_) => StorageError::Refused(format!("pool {} has no volume {}", volume.pool, volume.id())),
            None => StorageError::NoDisk(volume.name),
        }
    }
}

/// The file name of a disk image in an export: a word and `.raw`, so that it never leaves the export's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageName(String);

/// An invalid image name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("image name {0:?} is not valid: it must be a word and `.raw`, for example sda.raw")]
pub struct ImageNameError(String);

/// The longest word of an image name.
const IMAGE_WORD_BYTES_MAX: usize = 32;

impl ImageName {
    /// Parses a name.
    ///
    /// # Errors
    /// When it is not a word of lower-case letters and digits, and `.raw`.
    pub fn parse(text: &str) -> Result<Self, ImageNameError> {
        let word = text.strip_suffix(".raw").unwrap_or_default();
        let fine = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        if word.is_empty() || word.len() > IMAGE_WORD_BYTES_MAX || !word.bytes().all(fine) {
            return Err(ImageNameError(text.chars().take(80).collect()));
        }
        Ok(Self(text.to_owned()))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Display for ImageName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// The contents of a store's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing<T> {
    /// The store's own, by uuid.
    pub own: Vec<T>,
    /// Names that are none of the store's.
    pub unknown: Vec<String>,
}

/// A store of exports, keyed by uuid: staged ones, which may be incomplete, and published ones, which are complete.
/// Calls block; several may come at once, but never two for one export. What a call answered survives a crash of the
/// host.
pub trait ExportStore: Send + Sync {
    /// Makes an empty staging area; what an earlier attempt left in it is removed.
    fn stage(&self, export: Uuid) -> Result<(), StorageError>;

    /// Adds the manifest (JSON text) and the images' checksums, and turns the staged export into a published one, at once
    /// for readers; gives its directory. One that is published with the same manifest is fine (a repeated call). On failure
    /// it stays staged. Reads all images; ends soon after it was cancelled.
    fn publish(
        &self,
        export: Uuid,
        manifest: &str,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<PathBuf, StorageError>;

    /// Compares the images of a published export with their checksums. Reads all images, at `bandwidth` MiB/s unless that is
    /// 0; ends soon after it was cancelled.
    fn check(
        &self,
        export: Uuid,
        bandwidth: u32,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), StorageError>;

    /// Removes an export, staged or published; one that is gone is fine.
    fn remove(&self, export: Uuid) -> Result<(), StorageError>;

    /// All exports here, staged ones too. Called often.
    fn list(&self) -> Result<Listing<Uuid>, StorageError>;

    /// Opens an image of a published export for reading; gives its length, too.
    fn open_read(&self, export: Uuid, name: &ImageName) -> Result<(File, u64), StorageError>;

    /// Makes (or opens) an image in a staged export for writing.
    fn open_write(&self, export: Uuid, name: &ImageName) -> Result<File, StorageError>;

    /// Makes the names of the images written so far in a staged export durable.
    fn sync(&self, export: Uuid) -> Result<(), StorageError>;
}

/// Exports as directories in a directory, which is made where it is missing.
///
/// # Errors
/// When the directory can't be made.
pub fn file_exports(folder: &Path) -> Result<Arc<dyn ExportStore>, StorageError> {
    Ok(Arc::new(file::FileExports::open(folder)?))
}

fn failed(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StorageError + use<> {
    let path = path.to_owned();
    move |source| StorageError::File { doing, path, source }
}

/// Makes a directory's entries durable.
pub(crate) fn sync_dir(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// The names in a directory, in order; bytes that are no UTF-8 are replaced.
pub(crate) fn names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// A uuid in the one spelling in which names of files are written.
pub(crate) fn file_uuid(text: &str) -> Option<Uuid> {
    text.parse().ok().filter(|uuid: &Uuid| uuid.to_string() == text)
}
