//! Splits a file into the chunks in which images travel. Zeros are counted instead of sent.

use std::io::{self, Read};

use crate::v1::FileChunk;

/// The length of a chunk: a quarter of the limit of a message.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The unit in which zeros are detected, and the block size of most file systems.
pub const BLOCK_BYTES: usize = 4096;

/// Returns whether all bytes are zero.
pub fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK_BYTES).all(|block| *block == [0; BLOCK_BYTES][..block.len()])
}

impl FileChunk {
    /// Returns the number of bytes of the file that it stands for.
    pub fn file_bytes(&self) -> u64 {
        self.zeros.saturating_add(u64::try_from(self.data.len()).unwrap_or(u64::MAX))
    }

    /// Reads the next chunk, or `None` at the end. A short read makes a short chunk, so a slow source is never silent.
    ///
    /// # Errors
    /// When the source cannot be read.
    pub fn read(source: &mut impl Read) -> io::Result<Option<Self>> {
        let mut data = vec![0; CHUNK_BYTES];
        let length = loop {
            match source.read(&mut data) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        data.truncate(length);
        let chunk = FileChunk { zeros: 0, data };
        Ok(match (length, is_zero(&chunk.data)) {
            (0, _) => None,
            (_, true) => Some(FileChunk { zeros: chunk.file_bytes(), data: Vec::new() }),
            (_, false) => Some(chunk),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_counted_instead_of_sent() {
        let file = [vec![0; CHUNK_BYTES], b"\0data".to_vec()].concat();
        let mut source = &file[..];
        let chunks = Vec::from_iter(std::iter::from_fn(|| FileChunk::read(&mut source).unwrap()));
        let zeros = FileChunk { zeros: 1 << 20, data: Vec::new() };
        assert_eq!(chunks, [zeros, FileChunk { zeros: 0, data: b"\0data".to_vec() }]);
    }
}
