//! Finds the data of sparse disk images: in a file by its holes, and in memory by its zeros.

use std::{fs::File, io, ops::ControlFlow, os::unix::fs::FileExt};

use muster_proto::file_chunks::BLOCK_BYTES;
use rustix::{fs::SeekFrom, io::Errno};

/// The bytes for one bit of a dirty bitmap.
pub const CAPTURE_GRANULARITY: u64 = 64 * 1024;

/// The longest piece of an image in one message, in bytes: a quarter of a message's bound.
pub(crate) const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// Hands all data of a file from `from` to `length` to `piece`, in order and in pieces of at most [`CHUNK_BYTES_MAX`]; stops
/// when it asks for that. What is left out reads as zeros.
///
/// # Errors
/// When the file can't be read, or is shorter than `length`.
pub(crate) fn read_data_from(
    file: &File,
    from: u64,
    length: u64,
    mut piece: impl FnMut(u64, Vec<u8>) -> ControlFlow<()>,
) -> io::Result<()> {
    let mut position = from;
    while position < length {
        let Some(data) = seek(file, SeekFrom::Data(position))?.filter(|data| *data < length) else { break };
        let hole = seek(file, SeekFrom::Hole(data))?.unwrap_or(length).min(length);
        position = data;
        while position < hole {
            let size = usize::try_from(hole - position).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX);
            let mut bytes = vec![0; size];
            file.read_exact_at(&mut bytes, position)?;
            let at = position;
            position += bytes_u64(size);
            if piece(at, bytes).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Seeks to data or a hole; `None` where there is no more.
pub(crate) fn seek(file: &File, to: SeekFrom) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, to) {
        Ok(position) => Ok(Some(position)),
        Err(Errno::NXIO) => Ok(None),
        // A block device has no holes.
        Err(Errno::INVAL) => Ok(if let SeekFrom::Data(position) = to { Some(position) } else { None }),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn is_zero(data: &[u8]) -> bool {
    const ZEROS: &[u8] = &[0; 4096];
    data.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

/// Returns the parts of `data` that are not zero, each with its offset, given that `data` starts at `offset`.
pub(crate) fn data_runs(offset: u64, data: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let span = |from: usize, zero: bool| -> usize {
            data[from..].chunks(BLOCK_BYTES).take_while(|block| is_zero(block) == zero).map(<[u8]>::len).sum()
        };
        let start = position + span(position, true);
        position = start + span(start, false);
        (start < position).then(|| (offset + bytes_u64(start), &data[start..position]))
    })
}

pub(crate) fn bytes_u64(size: usize) -> u64 {
    u64::try_from(size).expect("usize fits into u64 on all our platforms")
}
