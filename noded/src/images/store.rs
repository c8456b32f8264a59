//! The node's directory of uploaded images. Only the daemon's user can enter it.
//!
//! | name | contents |
//! |---|---|
//! | `UUID` | an image |
//! | `UUID.upload` | a valid upload that waits for its job |
//! | `UUID.POOL.base` | the record of an image's base volume in a pool |
//! | `*.part` | a transfer in progress, or a stage of unpacking it |

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::os_image::{OsImage, Sha256Hex};
use muster_host::{
    Config, FileError, MODE_PUBLIC, error_chain, failed, hex_of, lock, make_private_dir, remove_file,
    remove_file_durably, sync_dir,
    tasks::{self, Task},
};
use uuid::Uuid;

use super::{
    error::ImageFileError,
    file::ImageFile,
    format::{Header, Origin},
    sandbox::Sandbox,
};
use crate::{
    cancel::Cancel,
    disk_data::sha256::Sha256,
    guest_users::GuestUsers,
    storage::{DiskStores, file_uuid, names},
};

/// The name of the directory, which is below that of the disks because that file system is meant for large files.
pub(crate) const DIRECTORY: &str = "images";
pub(super) const PARTIAL: &str = ".part";
const UPLOAD: &str = ".upload";

/// Long enough for a job that waits in the queue.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(24 * 3600);
const EXPIRY_PERIOD: Duration = Duration::from_secs(3600);

/// The state of a node's copy of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyState {
    Intact,
    Missing,
    Damaged,
}

/// The uploaded images of a node. All methods block.
pub(crate) struct ImageStore {
    pub(crate) directory: PathBuf,
    pub(crate) sandbox: Sandbox,
    /// Keeps the deletion of a damaged file from hitting its replacement.
    renaming: Mutex<()>,
    pub(super) disks: DiskStores,
    /// The node's name, which tells its bases from those of others in a shared pool.
    pub(super) node: String,
    pub(super) making_base: tokio::sync::Mutex<()>,
}

pub(super) fn finish_digest(hasher: Sha256) -> Sha256Hex {
    Sha256Hex::parse(&hex_of(&hasher.finalize())).expect("a SHA-256 digest has 32 bytes")
}

pub(super) fn check_digest(expected: &Sha256Hex, found: &Sha256Hex) -> Result<(), ImageFileError> {
    if expected == found {
        return Ok(());
    }
    Err(ImageFileError::Digest { expected: expected.to_string(), found: found.to_string() })
}

pub(super) fn digest(mut file: &File, path: &Path, cancel: &Cancel) -> Result<Sha256Hex, ImageFileError> {
    let (mut hasher, mut buffer) = (Sha256::new(), vec![0; 1024 * 1024]);
    while !cancel.is_cancelled() {
        match io::Read::read(&mut file, &mut buffer).map_err(failed("read", path))? {
            0 => return Ok(finish_digest(hasher)),
            length => hasher.update(&buffer[..length]),
        }
    }
    Err(ImageFileError::Cancelled)
}

impl ImageStore {
    /// Removes the interrupted transfers of an earlier daemon, and starts the expiry of uploads.
    pub(crate) fn open(config: &Config, users: &GuestUsers, disks: DiskStores) -> Arc<Self> {
        let directory = config.storage_dir.join(DIRECTORY);
        let sandbox = Sandbox { users: users.clone(), directory: directory.clone() };
        let (node, renaming, making_base) = (config.name.to_string(), Mutex::default(), Default::default());
        let store = Arc::new(ImageStore { directory, sandbox, renaming, disks, node, making_base });
        store.expire(PARTIAL, Duration::ZERO);
        store.expire(UPLOAD, UPLOAD_LIFETIME);
        let weak = Arc::downgrade(&store);
        Task::optional("upload-expiry").spawn(async move {
            loop {
                tasks::idle(tokio::time::sleep(EXPIRY_PERIOD)).await;
                let Some(store) = weak.upgrade() else { return };
                tokio::task::spawn_blocking(move || store.expire(UPLOAD, UPLOAD_LIFETIME));
            }
        });
        store
    }

    fn expire(&self, suffix: &str, lifetime: Duration) {
        let is_old = |path: &PathBuf| {
            let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
            modified.is_ok_and(|time| time.elapsed().unwrap_or_default() >= lifetime)
        };
        let removed = self.names().and_then(|names| {
            let paths =
                names.iter().filter(|name| name.ends_with(suffix)).map(|name| self.directory.join(name));
            paths.filter(is_old).try_for_each(|path| remove_file(&path))
        });
        if let Err(error) = removed {
            tracing::warn!(error = error_chain(&error), "could not remove abandoned uploads");
        }
    }

    pub(super) fn names(&self) -> Result<Vec<String>, FileError> {
        match names(&self.directory) {
            // The first transfer creates it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(failed("list", &self.directory)),
        }
    }

    /// Lists the images whose file exists.
    pub(crate) fn list(&self) -> Result<Vec<Uuid>, FileError> {
        Ok(self.names()?.iter().filter_map(|name| file_uuid(name)).collect())
    }

    pub(super) fn image_path(&self, image: Uuid) -> PathBuf {
        self.directory.join(image.to_string())
    }

    pub(super) fn upload_path(&self, upload: Uuid) -> PathBuf {
        self.directory.join(format!("{upload}{UPLOAD}"))
    }

    /// Returns the path of an image that this node has.
    pub(crate) fn find(&self, image: Uuid) -> Result<PathBuf, ImageFileError> {
        Some(self.image_path(image)).filter(|path| path.exists()).ok_or(ImageFileError::NoImage)
    }

    /// Opens an image that this node has, and returns its length.
    pub(crate) fn open_read(&self, image: Uuid) -> Result<(File, u64), ImageFileError> {
        let path = self.find(image)?;
        let opened = File::open(&path).and_then(|file| file.metadata().map(|it| (file, it.len())));
        Ok(opened.map_err(failed("open", &path))?)
    }

    fn partial_path(&self, job: u64) -> PathBuf {
        self.directory.join(format!("job-{job}{PARTIAL}"))
    }

    /// Opens or creates the file into which a job copies an image from another node.
    pub(crate) fn open_partial(&self, job: u64) -> Result<File, ImageFileError> {
        make_private_dir(&self.directory)?;
        let opened =
            File::options().read(true).write(true).create(true).truncate(false).open(self.partial_path(job));
        // The directory keeps others out, and programs must be able to reopen the descriptor that they are given.
        let opened = opened
            .and_then(|file| file.set_permissions(fs::Permissions::from_mode(MODE_PUBLIC)).map(|()| file));
        opened.map_err(ImageFileError::writing(&self.directory))
    }

    /// Turns that file into the image, if it has its digest.
    pub(crate) fn adopt_partial(
        &self,
        job: u64,
        image: &OsImage,
        cancel: &Cancel,
    ) -> Result<(), ImageFileError> {
        let path = self.partial_path(job);
        let file = File::open(&path).map_err(failed("open", &path))?;
        check_digest(&image.content.sha256, &digest(&file, &path, cancel)?)?;
        Ok(self.rename(&path, &self.image_path(image.uuid))?)
    }

    pub(crate) fn remove_partial(&self, job: u64) -> Result<(), FileError> {
        remove_file(&self.partial_path(job))
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<(), FileError> {
        let _renaming = lock(&self.renaming);
        fs::rename(from, to).map_err(failed("rename", from))?;
        sync_dir(&self.directory)
    }

    /// Turns an upload into an image. The description comes from a client, so it is compared with the file.
    pub(crate) fn publish(
        &self,
        upload: Uuid,
        image: &OsImage,
        cancel: &Cancel,
    ) -> Result<(), ImageFileError> {
        let (path, content) = (self.upload_path(upload), &image.content);
        if !path.exists() {
            let is_repeat = self.check(image, cancel)? == CopyState::Intact;
            return if is_repeat { Ok(()) } else { Err(ImageFileError::NoUpload) };
        }
        let found = ImageFile::open(&path, Origin::Upload)?;
        let header = Header { format: content.format, virtual_bytes: content.virtual_bytes };
        if (found.header, found.length) != (header, content.file_bytes) {
            return Err(ImageFileError::OtherContent);
        }
        check_digest(&content.sha256, &digest(&found.file, &path, cancel)?)?;
        Ok(self.rename(&path, &self.image_path(image.uuid))?)
    }

    /// Verifies the digest of an image. A damaged file is deleted, so that the node no longer reports it as a copy.
    pub(super) fn check(&self, image: &OsImage, cancel: &Cancel) -> Result<CopyState, ImageFileError> {
        let path = self.image_path(image.uuid);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(CopyState::Missing),
            opened => opened.map_err(failed("open", &path))?,
        };
        let checked = file.metadata().map_err(failed("inspect", &path))?;
        if checked.len() == image.content.file_bytes {
            match digest(&file, &path, cancel) {
                Ok(found) if found == image.content.sha256 => return Ok(CopyState::Intact),
                // A bad sector is damage too.
                Ok(_) | Err(ImageFileError::File(_)) => {}
                Err(error) => return Err(error),
            }
        }
        tracing::warn!(image = %image.name, path = %path.display(), "deleting a damaged copy of an image");
        let _renaming = lock(&self.renaming);
        if fs::metadata(&path).is_ok_and(|present| present.ino() == checked.ino()) {
            remove_file_durably(&path)?;
        }
        Ok(CopyState::Damaged)
    }

    /// Deletes the image or upload with this UUID, if it exists.
    pub(crate) fn remove(&self, uuid: Uuid) -> Result<(), ImageFileError> {
        remove_file(&self.upload_path(uuid))?;
        remove_file_durably(&self.image_path(uuid))?;
        Ok(self.remove_bases(uuid)?)
    }
}
