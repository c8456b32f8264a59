//! Reads an image in the pieces that a master relays.

use std::{ops::ControlFlow, time::Instant};

use crate::{
    backup::{BackupError, streams::Reader},
    disk_data::image::{CHUNK_BYTES_MAX, bytes_u64},
    progress::REPORT_PERIOD,
};

/// Reads an image, with adjacent data joined. A reader that finds nothing to send shows that it is alive by a piece without
/// data.
pub(crate) fn read(
    reader: Reader,
    mut piece: impl FnMut(u64, Vec<u8>) -> ControlFlow<()>,
) -> Result<(), BackupError> {
    let (mut end, mut pending, mut sent) = (0, Vec::new(), Instant::now());
    let mut send = |end: u64, data: Vec<u8>| {
        piece(end - bytes_u64(data.len()), data).continue_value().ok_or(BackupError::Cancelled)
    };
    (reader.read)(0, &mut |offset, data, _| {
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
