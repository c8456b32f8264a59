//! Keeps bulk data out of the page cache, where it would displace what guests and the host use.

use std::{fs::File, io, num::NonZeroU64, ops::Range};

use rustix::fs::{Advice, fadvise};

/// The most that one copy has in the cache, or waiting for its disk. Guests' writes queue behind that.
pub(crate) const CACHED_BYTES_MAX: u64 = 32 << 20;
/// A writer starts the writeback after so much, and so does not wait for all of it at once.
const WRITEBACK_BYTES: u64 = 8 << 20;
/// The kernel keeps a large folio that is only partly in a range.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// Drops the clean pages of a range, and starts to write its dirty ones.
pub(crate) fn evict(file: &File, range: Range<u64>) {
    let start = range.start - range.start % FOLIO_BYTES_MAX;
    let _only_advice =
        fadvise(file, start, NonZeroU64::new(range.end.saturating_sub(start)), Advice::DontNeed);
}

pub(crate) fn evict_all(file: &File) {
    evict(file, 0..0);
}

/// A count of the bytes that were written to a file.
#[derive(Debug, Default)]
pub(crate) struct WriteBehind(u64);

impl WriteBehind {
    /// Counts a write, and keeps the file's pages within [`CACHED_BYTES_MAX`].
    pub(crate) fn wrote(&mut self, file: &File, bytes: u64) -> io::Result<()> {
        let before = self.0;
        self.0 += bytes;
        if before / CACHED_BYTES_MAX != self.0 / CACHED_BYTES_MAX {
            file.sync_data()?;
        }
        if before / WRITEBACK_BYTES != self.0 / WRITEBACK_BYTES {
            evict_all(file);
        }
        Ok(())
    }
}
