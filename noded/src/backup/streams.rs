//! Reads and writes the images that backups and restores transfer.

use std::{
    ops::ControlFlow,
    time::{Duration, Instant},
};

use muster_core::calls::BackupImage;

use super::{
    CHUNK, Receiver, Result, Sink, capture, chain::Chain, directory::Directory, external, generations,
    sums::CHECKSUM_BYTES,
};
use crate::{
    backup::BackupError,
    image::{CHUNK_BYTES_MAX, ImageWriter, Target, bytes_u64},
    node::Node,
    storage::MIB,
};

/// The longest silence of a reader that finds nothing to send.
const REPORT_PERIOD: Duration = Duration::from_millis(500);

pub(crate) fn length(image: &BackupImage) -> u64 {
    match image {
        BackupImage::Layer { size_mib, .. }
        | BackupImage::Changes { size_mib, .. }
        | BackupImage::External { size_mib, .. }
        | BackupImage::Dump { size_mib, .. } => size_mib.saturating_mul(MIB),
        BackupImage::Checksums { size_mib, .. } => size_mib.saturating_mul(MIB / CHUNK * CHECKSUM_BYTES),
        BackupImage::Baseline { .. } => 0,
    }
}

fn read_to(node: &Node, image: &BackupImage, sink: Sink<'_>) -> Result<()> {
    match image {
        BackupImage::Layer { directory, name, index, size_mib, .. } => {
            Chain::open(&Directory::own(&node.backup_path(*directory))?, name, *index, *size_mib)?
                .read(None, sink)
        }
        BackupImage::Checksums { directory, name, index, size_mib, parent_mib } => {
            let directory = Directory::own(&node.backup_path(*directory))?;
            generations::staged_parent(&directory, name)?.map_or(Ok(()), |parent| {
                Chain::open(&directory, &parent, *index, parent_mib.unwrap_or(*size_mib))?.checksums(sink)
            })
        }
        BackupImage::Changes { instance, disk, size_mib, parent_mib } => {
            capture::read(node, *instance, disk, (*size_mib, *parent_mib), sink)
        }
        BackupImage::External { path, roots, name, index, size_mib } => {
            match (Directory::external(path, roots)?, name) {
                (directory, Some(name)) => Chain::open(&directory, name, *index, *size_mib)?.read(None, sink),
                (directory, None) => external::read_plain(&directory, *index, *size_mib, sink),
            }
        }
        BackupImage::Dump { path, roots, file, exported_mib, size_mib, .. } => {
            external::read_dump(&Directory::external(path, roots)?, file, *exported_mib, *size_mib, sink)
        }
        BackupImage::Baseline { .. } => Err(BackupError::Refused("a baseline cannot be read".to_owned())),
    }
}

/// Reads an image, with adjacent data joined. A piece without data reports progress.
pub(crate) fn read(
    node: &Node,
    image: &BackupImage,
    mut piece: impl FnMut(u64, Vec<u8>) -> ControlFlow<()>,
) -> Result<()> {
    let (mut end, mut pending, mut sent) = (0, Vec::new(), Instant::now());
    let mut send = |end: u64, data: Vec<u8>| {
        piece(end - bytes_u64(data.len()), data).continue_value().ok_or(BackupError::Cancelled)
    };
    read_to(node, image, &mut |offset, data| {
        let is_due = sent.elapsed() > REPORT_PERIOD;
        if !pending.is_empty() && (is_due || offset != end || pending.len() + data.len() > CHUNK_BYTES_MAX) {
            send(end, std::mem::take(&mut pending))?;
            sent = Instant::now();
        } else if is_due && offset > end {
            send(offset, Vec::new())?;
            sent = Instant::now();
        }
        pending.extend_from_slice(data);
        end = offset + bytes_u64(data.len());
        Ok(())
    })?;
    if pending.is_empty() { Ok(()) } else { send(end, pending) }
}

/// The writer of any image.
pub(crate) enum Writer {
    Raw(ImageWriter),
    Layer(Box<Receiver>),
}

pub(crate) fn writer(node: &Node, image: &BackupImage, sent_length: u64) -> Result<Writer> {
    match image {
        BackupImage::Layer { directory, name, index, parent_mib, .. } if sent_length == length(image) => {
            Ok(Writer::Layer(Box::new(Receiver::new(
                Directory::own(&node.backup_path(*directory))?,
                name,
                *index,
                sent_length,
                *parent_mib == Some(0),
            )?)))
        }
        BackupImage::Baseline { instance, volume } => Ok(Writer::Raw(ImageWriter::begin(
            capture::new_baseline(node, *instance, *volume)?,
            Target::File,
            sent_length,
        )?)),
        BackupImage::Layer { .. }
        | BackupImage::Checksums { .. }
        | BackupImage::Changes { .. }
        | BackupImage::External { .. }
        | BackupImage::Dump { .. } => {
            Err(BackupError::Refused(format!("an image of {sent_length} bytes cannot be written there")))
        }
    }
}

impl Writer {
    pub(crate) fn piece(&mut self, offset: u64, data: &[u8]) -> Result<()> {
        match self {
            Writer::Raw(writer) => Ok(writer.piece(offset, data)?),
            Writer::Layer(receiver) => receiver.piece(offset, data),
        }
    }

    /// Makes the image durable, and returns the number of bytes of data.
    pub(crate) fn end(self) -> Result<u64> {
        match self {
            Writer::Raw(writer) => Ok(writer.end()?.bytes),
            Writer::Layer(receiver) => receiver.finish(),
        }
    }
}
