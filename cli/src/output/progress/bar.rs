//! Draws progress bars on the terminal of stderr, one line each, below all other output.
//!
//! The cursor rests at the start of the line after the bars, so an interrupted command leaves a usable prompt.

use std::{
    env,
    io::{self, IsTerminal, Write},
    sync::Mutex,
};

use muster_host::lock;
use muster_proto::{
    progress::{amount, rate, time_left},
    v1::CopyProgress,
};
use rustix::{
    process::getpgrp,
    termios::{tcgetpgrp, tcgetwinsize},
};

use crate::output::text::visible_line;

/// The columns and rows of a terminal that does not report them, such as a serial console.
const SIZE_DEFAULT: (usize, usize) = (80, 24);
/// The columns kept for the figures. The bar's length does not depend on their text, or it would jitter.
const FIGURES_COLUMNS: usize = 58;
const CELLS_MIN: usize = 10;
const CELLS_MAX: usize = 40;

/// The number of lines that are on the screen.
static DRAWN: Mutex<usize> = Mutex::new(0);

/// The contents of one line.
#[derive(Debug, Clone)]
pub(crate) struct Bar {
    /// Tells several bars apart; may be empty.
    pub(crate) label: String,
    pub(crate) percent: Option<u32>,
    pub(crate) copy: Option<CopyProgress>,
}

impl Bar {
    /// Renders at most `columns` characters. The amount is omitted first, and then the bar.
    fn line(&self, columns: usize) -> String {
        let label: String = visible_line(&self.label).chars().take(columns / 4).collect();
        let cells =
            columns.saturating_sub(label.chars().count() + FIGURES_COLUMNS).clamp(CELLS_MIN, CELLS_MAX);
        let percent = self.percent.map(|percent| percent.min(100));
        let bar = percent.map(|percent| {
            let filled = usize::try_from(percent).unwrap_or(100) * cells / 100;
            format!("[{:<cells$}]", "#".repeat(filled))
        });
        let copy = self.copy.as_ref();
        let render = |bar: Option<String>, amount: Option<String>| {
            let figures = join([amount, copy.and_then(rate), copy.and_then(time_left)], ", ");
            join(
                [Some(label.clone()), bar, percent.map(|percent| format!("{percent:>3}%")), Some(figures)],
                " ",
            )
        };
        let fitting = [render(bar.clone(), copy.map(amount)), render(bar, None)];
        let fitting = fitting.into_iter().find(|line| line.chars().count() <= columns);
        fitting.unwrap_or_else(|| render(None, None).chars().take(columns).collect())
    }
}

fn join<const N: usize>(parts: [Option<String>; N], separator: &str) -> String {
    parts.into_iter().flatten().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(separator)
}

/// Returns whether stderr is a terminal that can move its cursor.
pub(crate) fn is_supported() -> bool {
    io::stderr().is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Replaces the bars on the screen. The caller has checked [`is_supported`], and calls [`erase`] before other output.
pub(crate) fn draw(bars: &[Bar]) {
    let mut drawn = lock(&DRAWN);
    if bars.is_empty() && *drawn == 0 {
        return;
    }
    if tcgetpgrp(io::stderr()).is_ok_and(|foreground| foreground != getpgrp()) {
        // The screen belongs to another command now.
        *drawn = 0;
        return;
    }
    let size = tcgetwinsize(io::stderr()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
    let lines = lines(bars, size.map_or(SIZE_DEFAULT, |size| (size.ws_col.into(), size.ws_row.into())));
    // A terminal that has gone is no reason to stop the command.
    io::stderr().write_all(frame(*drawn, &lines).as_bytes()).unwrap_or(());
    *drawn = lines.len();
}

/// Removes the bars from the screen, if there are any.
pub(crate) fn erase() {
    draw(&[]);
}

/// Renders the bars that fit into half of a screen. The last column stays free, because writing it can wrap the line.
fn lines(bars: &[Bar], (columns, rows): (usize, usize)) -> Vec<String> {
    let (columns, rows) = (columns.saturating_sub(1), (rows / 2).max(1));
    let shown = if bars.len() > rows { rows - 1 } else { bars.len() };
    let more = (shown < bars.len())
        .then(|| format!("and {} more", bars.len() - shown).chars().take(columns).collect());
    bars.iter().take(shown).map(|bar| bar.line(columns)).chain(more).collect()
}

/// Returns the output that overwrites `drawn` lines with new ones.
fn frame(drawn: usize, lines: &[String]) -> String {
    let up = if drawn == 0 { String::new() } else { format!("\x1b[{drawn}A") };
    let lines: String = lines.iter().flat_map(|line| [line, "\x1b[K\n"]).collect();
    format!("\r{up}{lines}\x1b[J")
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::CopyKind;

    use super::*;

    fn bar(label: &str) -> Bar {
        let copy = CopyProgress {
            kind: CopyKind::Data.into(),
            done_bytes: 512 << 20,
            total_bytes: 1024 << 20,
            bytes_per_second: Some(64 << 20),
            seconds_left: Some(8),
            ..CopyProgress::default()
        };
        Bar { label: label.to_owned(), percent: Some(50), copy: Some(copy) }
    }

    #[test]
    fn a_narrow_terminal_keeps_the_rate_and_the_time_left() {
        assert_eq!(bar("").line(78), "[##########          ]  50% 512/1024 MiB, 64 MiB/s, 8 s left");
        assert_eq!(bar("web1").line(45), "web1 [#####     ]  50% 64 MiB/s, 8 s left");
        assert_eq!(bar("").line(25), " 50% 64 MiB/s, 8 s left");
    }

    #[test]
    fn unknown_figures_are_omitted() {
        assert_eq!(Bar { copy: None, percent: Some(700), ..bar("") }.line(60), "[##########] 100%");
        let copy = Some(CopyProgress { done_bytes: 3 << 20, ..CopyProgress::default() });
        assert_eq!(Bar { copy, percent: None, ..bar("") }.line(60), "3 MiB");
    }

    #[test]
    fn bars_fit_any_screen() {
        let bars = vec![bar("a label\nwith \x1b[31m controls, and much longer than any terminal allows"); 5];
        for (columns, rows) in (1..200).zip((1..30).cycle()) {
            let lines = lines(&bars, (columns, rows));
            assert!(lines.len() <= (rows / 2).max(1), "{lines:?}");
            assert!(
                lines.iter().all(|line| line.len() < columns && !line.contains(char::is_control)),
                "{lines:?}"
            );
        }
        assert_eq!(lines(&bars, (80, 6))[2], "and 3 more");
    }

    #[test]
    fn a_frame_overwrites_the_previous_one() {
        assert_eq!(frame(0, &["a".to_owned(), "b".to_owned()]), "\ra\x1b[K\nb\x1b[K\n\x1b[J");
        assert_eq!(frame(2, &[]), "\r\x1b[2A\x1b[J");
    }
}
