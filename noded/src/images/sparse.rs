//! Splits data at its blocks of zeros, so that they become holes.

use muster_proto::file_chunks::{BLOCK_BYTES, is_zero};

use crate::image::bytes_u64;

/// Returns the parts of `data` that are not zero, each with its offset, given that `data` starts at `offset`.
pub(super) fn data_runs(offset: u64, data: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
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
