//! Formatting of values for display: escaped bytes, times, sizes and durations.

use muster_core::hooks::Captured;
pub use muster_core::text::{counted, duration, size, visible, visible_line};
use muster_proto::v1;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// A line of at most about `chars_max` characters: its middle is left out, so that what follows a long value is told too.
pub fn shortened(line: &str, chars_max: usize) -> String {
    const WORD_BYTES_MAX: usize = 32;
    let count = line.chars().count();
    if count <= chars_max {
        return line.to_owned();
    }
    let half = chars_max / 2;
    let (begin, end): (String, String) =
        (line.chars().take(half).collect(), line.chars().skip(count - half).collect());
    // A cut word would read like another one. A long value without spaces is cut all the same.
    let is_word = |part: &str| part.len() <= WORD_BYTES_MAX;
    let begin = begin.rsplit_once(' ').filter(|(_, cut)| is_word(cut)).map_or(&*begin, |(whole, _)| whole);
    let end = end.split_once(' ').filter(|(cut, _)| is_word(cut)).map_or(&*end, |(_, whole)| whole);
    format!("{begin} ... {end}")
}

/// Escapes direction overrides and Unicode line breaks, for text whose other characters are safe already.
pub fn without_layout_controls(text: &str) -> String {
    muster_core::text::escape(text, muster_core::text::is_layout_control)
}

/// Returns a script's output as it was written, a cut noted. Not for display.
pub fn captured_raw(output: &v1::Captured) -> String {
    Captured::from(output.clone()).text()
}

/// Returns a script's output escaped for display, a cut noted.
pub fn captured(output: &v1::Captured) -> String {
    Captured::from(output.clone()).visible()
}

/// Whether bytes are missing from a script's output here.
pub fn is_cut(output: &v1::Captured) -> bool {
    Captured::from(output.clone()).cut()
}

/// Milliseconds since 1970 as RFC 3339 in UTC; `?` for what no calendar holds.
pub fn rfc3339(ms: u64) -> String {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
        .ok()
        .and_then(|time| time.format(&Rfc3339).ok())
        .unwrap_or_else(|| "?".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_loses_its_middle() {
        assert_eq!(shortened("short", 10), "short");
        assert_eq!(
            shortened("wrong value aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa: too long", 20),
            "wrong ... too long"
        );
        assert_eq!(shortened(&"ä".repeat(30), 4), "ää ... ää");
    }

    #[test]
    fn times_are_utc() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(1_764_453_600_123), "2025-11-29T22:00:00.123Z");
        assert_eq!(rfc3339(u64::MAX), "?");
    }

    #[test]
    fn x4_output_is_shown_with_control_bytes_made_visible_and_a_cut_noted() {
        let output = v1::Captured {
            head: b"caf\xe9 \x1b[31m\n".to_vec(),
            tail: b"end".to_vec(),
            total_bytes: 1000,
            path: "/out/1".to_owned(),
        };
        assert_eq!(captured(&output), "caf\\xe9 \\u{1b}[31m\n\n[cut: 986 bytes]\nend");
        assert!(is_cut(&output));
        assert_eq!(visible_line("a\nb\tc\r"), "a\\nb\\tc\\r");
    }

    #[test]
    fn a_line_is_shortened_between_words() {
        assert_eq!(shortened("accel, firmware, kernel_path, vga, keymap", 22), "accel, ... keymap");
    }
}
