//! The entries of the Raft log.

use std::io;

use muster_host::NewerFormat;

use super::{
    batch::Batch,
    upgrade::{FORMAT_FIRST_PURGES, FORMAT_FIRST_RAFT},
};

/// Precedes an entry's format. An entry of release 8560023 begins with its size instead, which is never this large.
const ENTRY_MAGIC: [u8; 4] = [0xff; 4];

/// Encodes a batch for the log: the cluster's level as its format, then the batch, compressed. Each entry is written twice on each
/// member, and sent to the others.
pub fn entry_of(format: u32, batch: &Batch) -> Vec<u8> {
    let batch = match &batch.purges[..] {
        [] => postcard::to_vec(batch),
        purges => postcard::to_vec(&(batch, purges)),
    };
    let batch = batch.expect("plain data can be encoded");
    [&ENTRY_MAGIC[..], &format.to_le_bytes(), &lz4_flex::block::compress_prepend_size(&batch)].concat()
}

/// Decodes an entry into its format and its batch, and refuses a format above `known`.
pub(super) fn batch_of(entry: &[u8], known: u32) -> io::Result<(u32, Batch)> {
    let (found, entry) = match entry.strip_prefix(&ENTRY_MAGIC).and_then(<[u8]>::split_first_chunk) {
        Some((found, rest)) => (u32::from_le_bytes(*found), rest),
        None => (FORMAT_FIRST_RAFT, entry),
    };
    NewerFormat::check("an entry of the Raft log", found, known).map_err(io::Error::other)?;
    let damaged = |error: &dyn std::fmt::Debug| {
        io::Error::other(format!("an entry of the Raft log is damaged: {error:?}"))
    };
    let bytes = lz4_flex::block::decompress_size_prepended(entry).map_err(|error| damaged(&error))?;
    let (mut batch, rest): (Batch, _) = postcard::take_from_bytes(&bytes).map_err(|error| damaged(&error))?;
    if !rest.is_empty() {
        batch.purges = match postcard::take_from_bytes::<Vec<String>>(rest) {
            Ok((purges, [])) if found >= FORMAT_FIRST_PURGES && !purges.is_empty() => purges,
            Ok(_) | Err(_) => {
                let count = rest.len();
                return Err(io::Error::other(format!(
                    "{count} unknown bytes follow an entry of the Raft log"
                )));
            }
        };
    }
    Ok((found, batch))
}
