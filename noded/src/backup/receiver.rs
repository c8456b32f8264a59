//! Writes the changed chunks of one disk to a staged generation.

use std::ops::Range;

use muster_core::names::GenerationName;

use super::{
    CHUNK, CHUNK_LEN, Result,
    directory::{Directory, IMAGE, SUMS},
    generations,
    layer::Layer,
    layer_writer::LayerWriter,
    sums::{OF_ZEROS, SumsWriter, checksum},
};
use crate::{backup::BackupError, disk_data::image::bytes_u64};

#[derive(Debug)]
pub(crate) struct Receiver {
    directory: Directory,
    layer: LayerWriter,
    sums: SumsWriter,
    /// The offsets at which data may still come.
    rest: Range<u64>,
    received: u64,
}

impl Receiver {
    /// Starts a disk. One that `is_new` does not build on the generation's parent.
    pub(super) fn new(
        directory: Directory,
        name: &GenerationName,
        index: usize,
        size: u64,
        is_new: bool,
    ) -> Result<Self> {
        let parent = generations::staged_parent(&directory, name)?.filter(|_| !is_new);
        let sums = SumsWriter::new(directory.create(&name.file(index, SUMS))?, name, index, parent.as_ref())?;
        let layer = LayerWriter::create(directory.create(&name.file(index, IMAGE))?, index, size, parent)?;
        Ok(Receiver { directory, layer, sums, rest: 0..size, received: 0 })
    }

    /// Continues a disk at what [`Receiver::flush`] has returned. Later chunks must get the same data again.
    pub(super) fn resume(
        directory: Directory,
        name: &GenerationName,
        index: usize,
        (offset, sums_bytes): (u64, u64),
    ) -> Result<Self> {
        generations::staged_parent(&directory, name)?;
        let layer = Layer::open(&directory, name, index)?;
        let (rest, layer) = (offset..layer.size, LayerWriter::reopen(layer)?);
        let sums = SumsWriter::resume(directory.path.join(name.file(index, SUMS)), sums_bytes)?;
        Ok(Receiver { directory, layer, sums, rest, received: 0 })
    }

    /// Makes the chunks so far durable. Returns the offset at which they end, and the length of their checksums.
    pub(crate) fn flush(&mut self) -> Result<(u64, u64)> {
        self.layer.sync()?;
        self.directory.sync()?;
        Ok((self.rest.start, self.sums.flush()?))
    }

    /// Writes whole chunks. The last may be cut short if it is all zeros.
    pub(crate) fn piece(&mut self, offset: u64, data: &[u8]) -> Result<()> {
        for (chunk, data) in (offset / CHUNK..).zip(data.chunks(CHUNK_LEN)) {
            let sum = checksum(data);
            if !offset.is_multiple_of(CHUNK)
                || !self.rest.contains(&(chunk * CHUNK))
                || (data.len() < CHUNK_LEN && sum != OF_ZEROS)
            {
                return Err(BackupError::Refused(format!(
                    "the data at offset {offset} is not the disk's next chunk"
                )));
            }
            self.layer.put(chunk, (sum != OF_ZEROS).then_some(data))?;
            self.sums.put((chunk, sum))?;
            self.rest.start = (chunk + 1) * CHUNK;
        }
        self.received += bytes_u64(data.len());
        Ok(())
    }

    /// Makes the files durable, and returns the number of bytes that were received.
    pub(crate) fn finish(self) -> Result<u64> {
        self.layer.finish()?;
        self.sums.finish()?;
        self.directory.sync().map(|()| self.received)
    }
}
