//! Writes a received file to the store. It gets its name only when it is complete, valid and durable.

use muster_core::os_image::{ImageContent, ImageFormat, OsImage, Sha256Hex};
use muster_proto::{file_chunks::BLOCK_BYTES, image_limits::UnpackLimit, v1::FileChunk};
use uuid::Uuid;

use super::{
    error::{ImageFileError, Refusal},
    file::ImageFile,
    format::{HEAD_BYTES, Origin},
    partial::PartialFile,
    raw,
    sandbox::{Runner, time_limit},
    store::{ImageStore, check_digest, digest, finish_digest},
    unpack::{Unpacked, check_head, unpack},
};
use crate::{
    cancel::Cancel,
    disk_data::{image::bytes_u64, sha256::Sha256},
};

/// Bounds the time that one chunk takes to hash.
const ZEROS_MAX: u64 = 1 << 30;

/// The kind of file that is being received.
pub(super) enum Incoming {
    /// `bytes_max` is 0 unless the user set a limit.
    Upload {
        upload: Uuid,
        sha256: Option<Sha256Hex>,
        bytes_max: u64,
    },
    Copy(OsImage),
}

/// The result of a transfer.
pub(super) struct Stored {
    pub(super) content: ImageContent,
    pub(super) warnings: Vec<String>,
}

/// A transfer in progress. Dropping it deletes the file.
pub(super) struct Receiver<'a> {
    store: &'a ImageStore,
    incoming: Incoming,
    file: PartialFile<'a>,
    hasher: Sha256,
}

impl<'a> Receiver<'a> {
    pub(super) fn begin(store: &'a ImageStore, incoming: Incoming) -> Result<Self, ImageFileError> {
        Ok(Receiver { store, incoming, file: PartialFile::create(&store.directory)?, hasher: Sha256::new() })
    }

    pub(super) fn append(&mut self, chunk: &FileChunk) -> Result<(), ImageFileError> {
        if chunk.file_bytes() == 0 || chunk.zeros > ZEROS_MAX {
            return Err(ImageFileError::Transfer("a chunk is empty or too long"));
        }
        let before = self.file.length();
        self.check_length(before + chunk.file_bytes())?;
        self.file.write_at(before + chunk.zeros, &chunk.data)?;
        let (zeros, mut left) = ([0; BLOCK_BYTES], chunk.zeros);
        while left > 0 {
            let part = &zeros[..usize::try_from(left).map_or(BLOCK_BYTES, |left| left.min(BLOCK_BYTES))];
            self.hasher.update(part);
            left -= bytes_u64(part.len());
        }
        self.hasher.update(&chunk.data);
        match self.incoming {
            // The wrong kind of file is refused before gigabytes of it are transferred.
            Incoming::Upload { bytes_max, .. } if before < HEAD_BYTES && HEAD_BYTES <= self.file.length() => {
                Ok(check_head(&self.file.head()?, UnpackLimit::from_wire(bytes_max).bytes())?)
            }
            Incoming::Copy(_) | Incoming::Upload { .. } => Ok(()),
        }
    }

    fn check_length(&self, length: u64) -> Result<(), ImageFileError> {
        match self.incoming {
            Incoming::Copy(ref image) if length > image.content.file_bytes => {
                Err(ImageFileError::Transfer("the file is longer than the image"))
            }
            Incoming::Upload { bytes_max, .. } if bytes_max > 0 && length > bytes_max => {
                Err(Refusal::OverLimit { what: "the file", bytes_max }.into())
            }
            Incoming::Copy(_) | Incoming::Upload { .. } => Ok(()),
        }
    }

    /// Validates the file and gives it its name. No program sees an upload whose digest is wrong.
    pub(super) fn finish(self, file_bytes: u64, cancel: &Cancel) -> Result<Stored, ImageFileError> {
        let Receiver { store, incoming, file, hasher } = self;
        if file.length() != file_bytes {
            return Err(ImageFileError::Transfer("the chunks do not add up to the length of the file"));
        }
        let found = finish_digest(hasher);
        let (file, path, stored) = match incoming {
            Incoming::Copy(image) => {
                check_digest(&image.content.sha256, &found)?;
                (file, store.image_path(image.uuid), Stored { content: image.content, warnings: Vec::new() })
            }
            Incoming::Upload { upload, sha256, bytes_max } => {
                sha256.map_or(Ok(()), |expected| check_digest(&expected, &found))?;
                let limit = UnpackLimit::from_wire(bytes_max);
                let runner =
                    Runner::new(&store.sandbox, upload, time_limit(file_bytes) + limit.time(), cancel);
                let unpacked = unpack(&runner, file, limit.bytes())?;
                let stored = validate(&runner, &unpacked, found).map_err(|error| unpacked.blame(error))?;
                (unpacked.file, store.upload_path(upload), stored)
            }
        };
        file.sync()?;
        if cancel.is_cancelled() {
            return Err(ImageFileError::Cancelled);
        }
        store.rename(file.path(), &path)?;
        Ok(stored)
    }
}

/// Checks a raw or qcow2 file. `received` is the digest of the upload that it came from.
fn validate(
    runner: &Runner<'_>,
    unpacked: &Unpacked<'_>,
    received: Sha256Hex,
) -> Result<Stored, ImageFileError> {
    let path = unpacked.file.path();
    let image = ImageFile::open(path, Origin::Upload)?;
    let (format, virtual_bytes) = (image.header.format, image.header.virtual_bytes);
    let warnings = match format {
        ImageFormat::Raw => raw::warnings(&unpacked.file.head()?, image.length),
        ImageFormat::Iso => Vec::new(),
        ImageFormat::Qcow2 => image.checked_qcow2(runner)?.read_all(virtual_bytes).map(|()| Vec::new())?,
    };
    let sha256 = if unpacked.layers == 0 { received } else { digest(&image.file, path, runner.cancel)? };
    Ok(Stored { content: ImageContent { sha256, format, file_bytes: image.length, virtual_bytes }, warnings })
}
