//! Progress reports of long calls: a text, a percentage and, for a copy, its byte counts.
//!
//! The master estimates the rate and the time left from the counts. The rate in the text is for masters of release 0.1.0.

use std::{
    fs::File,
    time::{Duration, Instant},
};

use muster_proto::progress::percent;
use muster_proto::v1::{self, CopyKind};
use rustix::{fs::SeekFrom, io::Errno};

/// The progress of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// In a few words, with the rate where something is copied.
    pub text: String,
    /// From 0 to 100.
    pub percent: Option<u32>,
    pub copy: Option<v1::CopyProgress>,
}

/// A callback that receives each change of a call's progress.
pub type ProgressFn<'a> = &'a (dyn Fn(Progress) + Sync);

/// Bytes in a MiB.
const MIB: u64 = 1024 * 1024;

impl Progress {
    /// Reports a copy, with a text such as `12 of 64 MiB, 30 MiB/s`.
    pub(crate) fn of_copy(copy: v1::CopyProgress, bytes_per_second: u64) -> Self {
        let (done, total) = (copy.done_bytes, copy.total_bytes);
        let (done_mib, total_mib, rate) = (done / MIB, total.div_ceil(MIB), bytes_per_second / MIB);
        let text = format!("{done_mib} of {total_mib} MiB, {rate} MiB/s");
        // QEMU reports no total until it has set up a job or a migration.
        let percent = if total == 0 { 0 } else { percent(done, total) };
        Progress { text, percent: Some(percent), copy: Some(copy) }
    }
}

/// Reports a copy whose counts include the holes that it skips.
pub(crate) fn copied(done_bytes: u64, total_bytes: u64, bytes_per_second: u64) -> Progress {
    let kind = CopyKind::Sparse.into();
    Progress::of_copy(
        v1::CopyProgress { kind, done_bytes, total_bytes, ..Default::default() },
        bytes_per_second,
    )
}

/// The most extents that are counted for an estimate; two system calls each.
const EXTENTS_MAX: usize = 200_000;

/// Counts the bytes of data within a file's first `length` bytes. Returns `None` if that fails or would take long.
pub(crate) fn data_bytes(file: &File, length: u64) -> Option<u64> {
    let (mut position, mut sum) = (0, 0);
    for _ in 0..EXTENTS_MAX {
        let start = match rustix::fs::seek(file, SeekFrom::Data(position)) {
            Ok(start) if start < length => start,
            Ok(_) | Err(Errno::NXIO) => return Some(sum),
            Err(_) => return None,
        };
        position = rustix::fs::seek(file, SeekFrom::Hole(start)).ok()?.min(length);
        sum += position.saturating_sub(start);
    }
    None
}

/// Between two reports of a copy.
const REPORT_PERIOD: Duration = Duration::from_millis(500);

/// A periodic reporter of the progress of copying a file's data.
pub(crate) struct CopyProgress<'a> {
    tell: ProgressFn<'a>,
    length: u64,
    data_bytes: Option<u64>,
    sent: u64,
    started: Instant,
    reported: Option<Instant>,
}

impl<'a> CopyProgress<'a> {
    /// Starts to report a copy of the first `length` bytes of `source`.
    pub(crate) fn begin(tell: ProgressFn<'a>, source: &File, length: u64) -> Self {
        let data_bytes = data_bytes(source, length);
        CopyProgress { tell, length, data_bytes, sent: 0, started: Instant::now(), reported: None }
    }

    /// Records that `bytes` more were copied, and that everything before `position` is done.
    pub(crate) fn carried(&mut self, bytes: u64, position: u64) {
        self.sent += bytes;
        if self.reported.is_some_and(|reported| reported.elapsed() < REPORT_PERIOD) {
            return;
        }
        self.reported = Some(Instant::now());
        let (kind, done_bytes, total_bytes) = match self.data_bytes {
            Some(data_bytes) => (CopyKind::Data, self.sent, data_bytes),
            None => (CopyKind::Sparse, position, self.length),
        };
        let (kind, sent_bytes) = (kind.into(), Some(self.sent));
        let copy = v1::CopyProgress { kind, done_bytes, total_bytes, sent_bytes, ..Default::default() };
        (self.tell)(Progress::of_copy(copy, self.sent / self.started.elapsed().as_secs().max(1)));
    }
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::FileExt, sync::Mutex};

    use super::*;

    #[test]
    fn a_copy_has_a_text_and_a_percentage() {
        let progress = copied(12 * MIB + 5, 64 * MIB, 30 * MIB);
        assert_eq!((progress.text.as_str(), progress.percent), ("12 of 64 MiB, 30 MiB/s", Some(18)));
        assert_eq!(copied(0, 0, 0).percent, Some(0));
    }

    #[test]
    fn the_total_of_a_sparse_file_is_its_data() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(1024 * MIB).unwrap();
        for offset in [500 * MIB, 900 * MIB] {
            file.write_all_at(&vec![1; 2 << 20], offset).unwrap();
        }
        assert_eq!(data_bytes(&file, 501 * MIB), Some(MIB));
        let reports = Mutex::new(Vec::new());
        let tell = |progress: Progress| reports.lock().unwrap().push((progress.text, progress.percent));
        CopyProgress::begin(&tell, &file, 1024 * MIB).carried(MIB, 501 * MIB);
        let (text, percent) = reports.lock().unwrap().remove(0);
        assert!(text.starts_with("1 of 4 MiB") && percent == Some(25), "{text}");
    }
}
