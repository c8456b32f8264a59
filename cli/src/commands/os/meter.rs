//! Shows the progress of an upload on stderr: one line that is redrawn on a terminal, and occasional lines elsewhere.

use std::{
    io::{self, IsTerminal, Write},
    time::{Duration, Instant},
};

use crate::output::note;

const REDRAW_PERIOD: Duration = Duration::from_millis(200);
const LINE_PERIOD: Duration = Duration::from_secs(5);
const MIB: u64 = 1024 * 1024;

/// The progress display of one transfer.
pub(super) struct Meter {
    total: Option<u64>,
    started: Instant,
    shown: Instant,
    is_terminal: bool,
}

impl Meter {
    pub(super) fn start(total: Option<u64>) -> Self {
        let now = Instant::now();
        Meter { total, started: now, shown: now, is_terminal: io::stderr().is_terminal() }
    }

    pub(super) fn advance(&mut self, done: u64) {
        if self.shown.elapsed() < if self.is_terminal { REDRAW_PERIOD } else { LINE_PERIOD } {
            return;
        }
        self.shown = Instant::now();
        let line = line(done, self.total, self.started.elapsed());
        if self.is_terminal { redraw(&line) } else { note(&line) }
    }

    pub(super) fn finish(self, done: u64) {
        erase();
        note(&format!("{}; checking the image", line(done, self.total, self.started.elapsed())));
    }
}

/// Erases the progress line on a terminal, so that a message can follow.
pub(super) fn erase() {
    if io::stderr().is_terminal() {
        redraw("");
    }
}

fn redraw(line: &str) {
    // A terminal that has gone is no reason to stop the upload.
    io::stderr().write_all(format!("\r{line}\x1b[K").as_bytes()).unwrap_or(());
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
