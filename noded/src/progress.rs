//! Progress reports of long calls: a text, a percentage and, for a copy, its byte counts.
//!
//! The master estimates the rate and the time left from the counts.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use muster_host::Throttle;
use muster_proto::progress::percent;
use muster_proto::v1::{self, CopyKind};

use crate::{
    cancel::{Cancel, Cancelled},
    disk_data::image::bytes_u64,
};

/// The progress of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// In a few words.
    pub text: String,
    /// From 0 to 100.
    pub percent: Option<u32>,
    pub copy: Option<v1::CopyProgress>,
}

/// A callback that receives each change of a call's progress.
pub type ProgressFn<'a> = &'a (dyn Fn(Progress) + Sync);

/// The progress callback, the cancellation and the bandwidth limit of a long call.
#[derive(Clone, Copy)]
pub(crate) struct Task<'a> {
    pub(crate) tell: ProgressFn<'a>,
    pub(crate) cancel: &'a Cancel,
    /// In MiB/s; 0 for no limit.
    pub(crate) bandwidth: u32,
}

impl<'a> Task<'a> {
    /// Returns a task without a bandwidth limit.
    pub(crate) fn new(tell: ProgressFn<'a>, cancel: &'a Cancel) -> Self {
        Task { tell, cancel, bandwidth: 0 }
    }
}

/// Bytes in a MiB.
const MIB: u64 = 1024 * 1024;

impl Progress {
    /// Reports a copy, with a text such as `12 of 64 MiB`.
    pub(crate) fn of_copy(copy: v1::CopyProgress) -> Self {
        let (done, total) = (copy.done_bytes, copy.total_bytes);
        let text = format!("{} of {} MiB", done / MIB, total.div_ceil(MIB));
        // QEMU reports no total until it has set up a job or a migration.
        let percent = if total == 0 { 0 } else { percent(done, total) };
        Progress { text, percent: Some(percent), copy: Some(copy) }
    }
}

/// Reports a copy whose counts include the holes that it skips.
pub(crate) fn copied(done_bytes: u64, total_bytes: u64) -> Progress {
    let kind = CopyKind::Sparse.into();
    Progress::of_copy(v1::CopyProgress { kind, done_bytes, total_bytes, ..Default::default() })
}

/// Reports a copy whose counts are of data alone.
pub(crate) fn copied_data(done_bytes: u64, total_bytes: u64) -> Progress {
    Progress::of_copy(counts(done_bytes, Some(total_bytes), 0..0))
}

/// Describes a copy by its data, or by the `rest` of its offsets if the amount of data is unknown.
pub(crate) fn counts(done_bytes: u64, data_bytes: Option<u64>, rest: Range<u64>) -> v1::CopyProgress {
    let (kind, sent_bytes) = (CopyKind::Data.into(), Some(done_bytes));
    let copy = v1::CopyProgress { kind, done_bytes, sent_bytes, ..Default::default() };
    match data_bytes {
        Some(total_bytes) => v1::CopyProgress { total_bytes: total_bytes.max(done_bytes), ..copy },
        None => v1::CopyProgress {
            kind: CopyKind::Sparse.into(),
            done_bytes: rest.start,
            total_bytes: rest.end,
            ..copy
        },
    }
}

/// Between two reports of a copy.
pub(crate) const REPORT_PERIOD: Duration = Duration::from_millis(500);

/// Reports the progress of a copy periodically, and keeps it to its bandwidth limit.
pub(crate) struct Meter<'a> {
    tell: ProgressFn<'a>,
    cancel: &'a Cancel,
    throttle: Throttle,
    length: u64,
    data_bytes: Option<u64>,
    done: u64,
    reported: Option<Instant>,
}

impl<'a> Meter<'a> {
    /// Starts a copy of `length` bytes, of which `data_bytes` are to be read.
    pub(crate) fn new(
        Task { tell, cancel, bandwidth }: Task<'a>,
        length: u64,
        data_bytes: Option<u64>,
    ) -> Self {
        let throttle = Throttle::new(bandwidth);
        Meter { tell, cancel, throttle, length, data_bytes, done: 0, reported: None }
    }

    /// Records that `bytes` more were read at `position`, and pauses if that was too fast.
    pub(crate) fn advance(&mut self, position: u64, bytes: usize) -> Result<(), Cancelled> {
        self.done += bytes_u64(bytes);
        if self.reported.is_none_or(|reported| reported.elapsed() >= REPORT_PERIOD) {
            self.report(position);
        }
        self.cancel.wait(self.throttle.charge(bytes).unwrap_or_default())
    }

    pub(crate) fn finish(mut self) {
        self.data_bytes = Some(self.done);
        self.report(self.length);
    }

    fn report(&mut self, position: u64) {
        self.reported = Some(Instant::now());
        let copy = counts(self.done, self.data_bytes, position..self.length);
        (self.tell)(Progress::of_copy(copy));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn a_copy_has_a_text_and_a_percentage() {
        let progress = copied(12 * MIB + 5, 64 * MIB);
        assert_eq!((progress.text.as_str(), progress.percent), ("12 of 64 MiB", Some(18)));
        assert_eq!(copied(0, 0).percent, Some(0));
    }

    #[test]
    fn the_total_of_a_sparse_file_is_its_data() {
        let reports = Mutex::new(Vec::new());
        let tell = |progress: Progress| reports.lock().unwrap().push((progress.text, progress.percent));
        Meter::new(Task::new(&tell, &Cancel::default()), 1024 * MIB, Some(4 * MIB))
            .advance(501 * MIB, 1 << 20)
            .unwrap();
        let (text, percent) = reports.lock().unwrap().remove(0);
        assert!(text.starts_with("1 of 4 MiB") && percent == Some(25), "{text}");
    }
}
