//! Shows the progress of an upload on stderr: a bar on a terminal, and occasional lines elsewhere.

use std::time::{Duration, Instant};

use muster_proto::{
    progress::{Estimator, percent},
    v1::{CopyKind, CopyProgress},
};

pub(super) use crate::output::progress::bar::erase;
use crate::output::{
    note,
    progress::bar::{self, Bar},
};

const REDRAW_PERIOD: Duration = Duration::from_millis(200);
const LINE_PERIOD: Duration = Duration::from_secs(5);
const MIB: u64 = 1024 * 1024;

/// The progress display of one transfer.
pub(super) struct Meter {
    total: Option<u64>,
    started: Instant,
    shown: Instant,
    /// Absent where no bar can be drawn.
    estimator: Option<Estimator>,
}

impl Meter {
    pub(super) fn start(total: Option<u64>) -> Self {
        let now = Instant::now();
        Meter { total, started: now, shown: now, estimator: bar::is_supported().then(Estimator::default) }
    }

    pub(super) fn advance(&mut self, done: u64) {
        if self.shown.elapsed() < if self.estimator.is_some() { REDRAW_PERIOD } else { LINE_PERIOD } {
            return;
        }
        self.shown = Instant::now();
        let Some(estimator) = &mut self.estimator else {
            return note(&line(done, self.total, self.started.elapsed()));
        };
        let (kind, total_bytes) = (CopyKind::Data.into(), self.total.unwrap_or(0));
        let copy = CopyProgress { kind, done_bytes: done, total_bytes, ..CopyProgress::default() };
        let copy = Some(estimator.estimate(self.started.elapsed(), copy));
        bar::draw(&[Bar {
            label: String::new(),
            percent: self.total.map(|total| percent(done, total)),
            copy,
        }]);
    }

    pub(super) fn finish(self, done: u64) {
        erase();
        note(&format!("{}; checking the image", line(done, self.total, self.started.elapsed())));
    }
}

fn line(done: u64, total: Option<u64>, elapsed: Duration) -> String {
    let rate = u128::from(done) * 1000 / elapsed.as_millis().max(1) / u128::from(MIB);
    let amount = match total.filter(|total| *total > 0) {
        Some(total) => {
            format!("of {} MiB ({}%)", total.div_ceil(MIB), u128::from(done) * 100 / u128::from(total))
        }
        None => "MiB".to_owned(),
    };
    format!("transferred {} {amount}, {rate} MiB/s", done.div_ceil(MIB))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_needs_a_known_length() {
        let after_2_s = |total| line(50 * MIB, total, Duration::from_secs(2));
        assert_eq!(after_2_s(Some(200 * MIB)), "transferred 50 of 200 MiB (25%), 25 MiB/s");
        assert_eq!(after_2_s(None), "transferred 50 MiB, 25 MiB/s");
    }
}
