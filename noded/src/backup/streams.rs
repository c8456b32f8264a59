//! Opens the images that backups and restores transfer.

use muster_core::{calls::BackupImage, names::GenerationName};

use super::{
    CHUNK, CountingSink, Receiver, Result,
    capture::{self, Reading},
    chain::Chain,
    directory::Directory,
    external::{self, Plain},
    generations,
    offsite::{download, segments::Stored},
    sums::CHECKSUM_BYTES,
};
use crate::{
    backup::BackupError,
    cancel::Cancel,
    disk_data::{
        image::is_zero,
        sparse::{self, SparseFile},
    },
    jobs::copy_sessions::Flushed,
    node::Node,
    storage::{
        MIB,
        image_writer::{ImageWriter, Target},
    },
};

/// Passes on an image from an offset on, which a [`Writer`] has flushed.
type ReadFn = Box<dyn FnOnce(u64, CountingSink<'_>) -> Result<()> + Send>;

/// An image that is open for reading.
pub(crate) struct Reader {
    pub(crate) length: u64,
    /// The bytes that must be read to pass on all of it.
    pub(crate) data_bytes: Option<u64>,
    /// Differs if the content does. A copy without one cannot be resumed.
    pub(crate) stamp: Option<String>,
    pub(crate) read: ReadFn,
}

impl Reader {
    /// Reads the first `length` bytes of a raw image.
    pub(crate) fn raw(mut image: SparseFile, length: u64, stamp: Option<String>) -> Self {
        let data_bytes = image.data_bytes(length, 1);
        let read: ReadFn = Box::new(move |from, sink| {
            let mut pieces = image.pieces(from..length, 1);
            while let Some((offset, data)) = pieces.next().map_err(BackupError::Read)? {
                sink(offset, if is_zero(data) { &[] } else { data }, data.len())?;
            }
            Ok(())
        });
        Reader { length, data_bytes, stamp, read }
    }

    pub(crate) fn of_file(file: std::fs::File, length: u64) -> Self {
        let stamp = sparse::stamp(&file);
        Reader::raw(SparseFile::new(file), length, stamp)
    }

    fn of_generation(
        directory: &Directory,
        name: &GenerationName,
        index: usize,
        size_mib: u64,
        cancel: &Cancel,
    ) -> Result<Self> {
        let open = || Chain::open(directory, name, index, size_mib);
        let (data_bytes, chain) = (Some(open()?.data_bytes(cancel)?), open()?);
        let stamp = chain.stamp();
        let read: ReadFn =
            Box::new(|from, sink| chain.read(from, None, &mut |offset, data| sink(offset, data, data.len())));
        Ok(Reader { length: size_mib * MIB, data_bytes, stamp, read })
    }

    pub(crate) fn open(node: &Node, image: &BackupImage, cancel: &Cancel) -> Result<Self> {
        let length = length(image);
        match image {
            BackupImage::Layer { directory, name, index, size_mib, .. } => {
                let directory = Directory::own(&node.backup_path(*directory))?;
                let opened = Reader::of_generation(&directory, name, *index, *size_mib, cancel);
                let reader = opened.map_err(|error| directory.blame(name, error))?;
                let (read, name) = (reader.read, name.clone());
                let read: ReadFn = Box::new(move |from, sink| {
                    read(from, sink).map_err(|error| directory.blame(&name, error))
                });
                Ok(Reader { read, ..reader })
            }
            BackupImage::Checksums { directory, name, index, size_mib, parent_mib } => {
                let directory = Directory::own(&node.backup_path(*directory))?;
                let open = |parent| Chain::open(&directory, &parent, *index, parent_mib.unwrap_or(*size_mib));
                let chain = generations::staged_parent(&directory, name)?.map(open).transpose()?;
                let read: ReadFn = Box::new(|_, sink| {
                    chain
                        .map_or(Ok(()), |it| it.checksums(&mut |offset, data| sink(offset, data, data.len())))
                });
                Ok(Reader { length, data_bytes: None, stamp: None, read })
            }
            BackupImage::Changes { instance, disk, size_mib, parent_mib } => {
                let mut disk = Reading::open(node, *instance, disk, *size_mib, *parent_mib)?;
                let (data_bytes, stamp) = (Some(disk.data_bytes(cancel)?), disk.stamp.clone());
                Ok(Reader { length, data_bytes, stamp, read: Box::new(|from, sink| disk.read(from, sink)) })
            }
            BackupImage::External { path, roots, name: Some(name), index, size_mib } => {
                Reader::of_generation(&Directory::external(path, roots)?, name, *index, *size_mib, cancel)
            }
            BackupImage::External { path, roots, name: None, index, size_mib } => {
                let disk = Plain::open(&Directory::external(path, roots)?, *index, *size_mib)?;
                let (data_bytes, stamp) = (disk.hashing.bytes, disk.stamp.clone());
                Ok(Reader { length, data_bytes, stamp, read: Box::new(|from, sink| disk.read(from, sink)) })
            }
            BackupImage::Dump { path, roots, file, exported_mib, size_mib, .. } => {
                let (file, bytes) =
                    external::open_dump(&Directory::external(path, roots)?, file, *exported_mib, *size_mib)?;
                Ok(Reader { length, ..Reader::of_file(file, bytes) })
            }
            BackupImage::Remote { remote, snapshot, index, segments, .. } => {
                let stored = Stored {
                    snapshot: snapshot.clone(),
                    index: *index,
                    bytes: length,
                    segments: segments.clone(),
                };
                let (workspace, remote) = (node.restic.clone(), remote.clone());
                let data_bytes = Some(download::data_bytes(segments, length));
                // The names of the segments define their content.
                let stamp = Some(segments.sha256.clone());
                let read: ReadFn =
                    Box::new(move |from, sink| download::read(&workspace, &remote, &stored, from, sink));
                Ok(Reader { length, data_bytes, stamp, read })
            }
            BackupImage::Baseline { .. } => Err(BackupError::Refused("a baseline cannot be read".to_owned())),
        }
    }
}

fn length(image: &BackupImage) -> u64 {
    match image {
        BackupImage::Layer { size_mib, .. }
        | BackupImage::Changes { size_mib, .. }
        | BackupImage::External { size_mib, .. }
        | BackupImage::Remote { size_mib, .. }
        | BackupImage::Dump { size_mib, .. } => size_mib.saturating_mul(MIB),
        BackupImage::Checksums { size_mib, .. } => size_mib.saturating_mul(MIB / CHUNK * CHECKSUM_BYTES),
        BackupImage::Baseline { .. } => 0,
    }
}

/// The writer of any image.
pub(crate) enum Writer {
    Raw(Box<ImageWriter>),
    Layer(Box<Receiver>),
}

impl Writer {
    /// Starts an image, or continues it from where it was flushed.
    pub(crate) fn open(
        node: &Node,
        image: &BackupImage,
        sent_length: u64,
        from: Option<Flushed>,
    ) -> Result<Self> {
        match image {
            BackupImage::Layer { directory, name, index, parent_mib, .. } if sent_length == length(image) => {
                let directory = Directory::own(&node.backup_path(*directory))?;
                Ok(Writer::Layer(Box::new(match from {
                    Some(Flushed { offset, sums_bytes }) => {
                        Receiver::resume(directory, name, *index, (offset, sums_bytes))?
                    }
                    None => Receiver::new(directory, name, *index, sent_length, *parent_mib == Some(0))?,
                })))
            }
            BackupImage::Baseline { instance, volume } if from.is_none() => {
                let file = SparseFile::new(capture::new_baseline(node, *instance, *volume)?);
                Ok(Writer::Raw(Box::new(ImageWriter::begin(file, Target::File, sent_length, &mut || true)?)))
            }
            BackupImage::Layer { .. }
            | BackupImage::Baseline { .. }
            | BackupImage::Checksums { .. }
            | BackupImage::Changes { .. }
            | BackupImage::External { .. }
            | BackupImage::Remote { .. }
            | BackupImage::Dump { .. } => {
                Err(BackupError::Refused(format!("an image of {sent_length} bytes cannot be written there")))
            }
        }
    }

    pub(crate) fn piece(&mut self, offset: u64, data: &[u8]) -> Result<()> {
        match self {
            Writer::Raw(writer) => Ok(writer.piece(offset, data)?),
            Writer::Layer(receiver) => receiver.piece(offset, data),
        }
    }

    /// Makes everything so far durable.
    pub(crate) fn flush(&mut self) -> Result<Flushed> {
        let (offset, sums_bytes) = match self {
            // Some readers start only at a chunk.
            Writer::Raw(writer) => (writer.flush()? / CHUNK * CHUNK, 0),
            Writer::Layer(receiver) => receiver.flush()?,
        };
        Ok(Flushed { offset, sums_bytes })
    }

    /// Makes the image durable, and returns the number of bytes of data.
    pub(crate) fn end(self) -> Result<u64> {
        match self {
            Writer::Raw(writer) => Ok(writer.end()?),
            Writer::Layer(receiver) => receiver.finish(),
        }
    }
}
