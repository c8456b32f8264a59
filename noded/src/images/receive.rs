//! Writes a received file to the store. It gets its name only when it is complete, valid and durable.

use std::{
    fs::Permissions,
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

use muster_core::os_image::{ImageContent, ImageFormat, OsImage, Sha256Hex};
use muster_host::{MODE_PUBLIC, make_private_dir};
use muster_proto::{file_chunks::BLOCK_BYTES, v1::FileChunk};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use uuid::Uuid;

use super::{
    bytes::ReadAt,
    error::{ImageFileError, Refusal},
    file::ImageFile,
    format::{HEAD_BYTES, Origin, identify_head},
    sparse::data_runs,
    store::{ImageStore, PARTIAL, check_digest, finish_digest},
};
use crate::{cancel::Cancel, image::bytes_u64};

/// Bounds the time that one chunk takes to hash.
const ZEROS_MAX: u64 = 1 << 30;

/// The kind of file that is being received.
pub(super) enum Incoming {
    Upload { upload: Uuid, sha256: Option<Sha256Hex> },
    Copy(OsImage),
}

/// A transfer in progress. Dropping it deletes the file.
pub(super) struct Receiver<'a> {
    store: &'a ImageStore,
    incoming: Incoming,
    file: NamedTempFile,
    length: u64,
    hasher: Sha256,
}

impl<'a> Receiver<'a> {
    pub(super) fn begin(store: &'a ImageStore, incoming: Incoming) -> Result<Self, ImageFileError> {
        make_private_dir(&store.directory)?;
        let created = tempfile::Builder::new().prefix("").suffix(PARTIAL).tempfile_in(&store.directory);
        let file = created.map_err(ImageFileError::writing(&store.directory))?;
        // The directory keeps others out, and qemu-img must be able to reopen the descriptor that it is given.
        let opened = file.as_file().set_permissions(Permissions::from_mode(MODE_PUBLIC));
        opened.map_err(ImageFileError::writing(&store.directory))?;
        Ok(Receiver { store, incoming, file, length: 0, hasher: Sha256::new() })
    }

    pub(super) fn append(&mut self, chunk: &FileChunk) -> Result<(), ImageFileError> {
        if chunk.file_bytes() == 0 || chunk.zeros > ZEROS_MAX {
            return Err(ImageFileError::Transfer("a chunk is empty or too long"));
        }
        let (before, file) = (self.length, self.file.as_file());
        self.length += chunk.file_bytes();
        let mut runs = data_runs(before + chunk.zeros, &chunk.data);
        let written = runs.try_for_each(|(offset, run)| file.write_all_at(run, offset));
        written
            .and_then(|()| file.set_len(self.length))
            .map_err(ImageFileError::writing(&self.store.directory))?;
        let (zeros, mut left) = ([0; BLOCK_BYTES], chunk.zeros);
        while left > 0 {
            let part = &zeros[..usize::try_from(left).map_or(BLOCK_BYTES, |left| left.min(BLOCK_BYTES))];
            self.hasher.update(part);
            left -= bytes_u64(part.len());
        }
        self.hasher.update(&chunk.data);
        match &self.incoming {
            Incoming::Copy(image) if self.length > image.content.file_bytes => {
                Err(ImageFileError::Transfer("the file is longer than the image"))
            }
            // The wrong kind of file is refused before gigabytes of it are transferred.
            Incoming::Upload { .. } if before < HEAD_BYTES && HEAD_BYTES <= self.length => {
                let head = file.bytes_at(0, HEAD_BYTES).map_err(Refusal::Read)?;
                Ok(identify_head(&head, self.length, Origin::Upload).map(drop)?)
            }
            Incoming::Copy(_) | Incoming::Upload { .. } => Ok(()),
        }
    }

    /// Validates the file and gives it its name.
    pub(super) fn finish(self, file_bytes: u64, cancel: &Cancel) -> Result<ImageContent, ImageFileError> {
        let Receiver { store, incoming, file, length, hasher } = self;
        if length != file_bytes {
            return Err(ImageFileError::Transfer("the chunks do not add up to the length of the file"));
        }
        let found = finish_digest(hasher);
        let (path, content) = match incoming {
            Incoming::Copy(image) => {
                check_digest(&image.content.sha256, &found)?;
                (store.image_path(image.uuid), image.content)
            }
            Incoming::Upload { upload, sha256 } => {
                sha256.map_or(Ok(()), |expected| check_digest(&expected, &found))?;
                (store.upload_path(upload), validate(store, file.path(), found, upload, cancel)?)
            }
        };
        file.as_file().sync_all().map_err(ImageFileError::writing(&store.directory))?;
        if cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        store.rename(file.path(), &path)?;
        Ok(content)
    }
}

fn validate(
    store: &ImageStore,
    path: &Path,
    sha256: Sha256Hex,
    upload: Uuid,
    cancel: &Cancel,
) -> Result<ImageContent, ImageFileError> {
    let image = ImageFile::open(path, Origin::Upload)?;
    let (format, virtual_bytes) = (image.header.format, image.header.virtual_bytes);
    match format {
        ImageFormat::Raw => {}
        ImageFormat::Qcow2 => image.checked_qcow2(&store.sandbox, upload, cancel)?.read_all()?,
    }
    Ok(ImageContent { sha256, format, file_bytes: image.length, virtual_bytes })
}
