//! Text for display: durations, sizes, counts, and escapes for untrusted text.

use crate::names::NodeName;

/// A duration: `41 ms`, `2.5 s`, `5 min`, `3 min 20 s`, `2 h 5 min`, `6 days 2 h`.
pub fn duration(ms: u64) -> String {
    let two_units =
        |value: u64, per_unit: u64, unit: &str, smaller: &str| match (value / per_unit, value % per_unit) {
            (whole, 0) => format!("{whole} {unit}"),
            (whole, rest) => format!("{whole} {unit} {rest} {smaller}"),
        };
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 => match (ms + 50) / 100 {
            tenths if tenths % 10 == 0 => format!("{} s", tenths / 10),
            tenths => format!("{}.{} s", tenths / 10, tenths % 10),
        },
        60_000..3_600_000 => two_units(ms / 1_000, 60, "min", "s"),
        3_600_000..172_800_000 => two_units(ms / 60_000, 60, "h", "min"),
        172_800_000.. => two_units(ms / 3_600_000, 24, "days", "h"),
    }
}

/// Cuts a text to so many characters, and marks the cut.
pub fn clipped(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// A size in MiB with the unit that suits it: `512M`, `10.0G`, `1.5T`.
pub fn size(mib: u64) -> String {
    const GIB: u64 = 1 << 10;
    const TIB: u64 = 1 << 20;
    match mib {
        0..GIB => format!("{mib}M"),
        GIB..TIB => format!("{}G", tenths(mib, GIB)),
        TIB.. => format!("{}T", tenths(mib, TIB)),
    }
}

/// `value / unit` with one decimal, rounded.
fn tenths(value: u64, unit: u64) -> String {
    let tenths = (u128::from(value) * 10 + u128::from(unit) / 2) / u128::from(unit);
    format!("{}.{}", tenths / 10, tenths % 10)
}

/// `1 node`, `2 nodes`.
pub fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    match count.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// Joins the first items with commas, and counts the others; `None` if there are none.
pub fn listed_some(items: impl IntoIterator<Item = String>, named_max: usize) -> Option<String> {
    let mut items = items.into_iter();
    let named = Vec::from_iter(items.by_ref().take(named_max)).join(", ");
    match items.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}

/// What is done, and where, unless it says so itself: `stop web1 on node2`.
pub fn on_node(what: &str, node: Option<&NodeName>) -> String {
    match node {
        Some(node) if !what.contains(node.as_str()) => format!("{what} on {node}"),
        Some(_) | None => what.to_owned(),
    }
}

/// What a phase of hooks came to: `pre hooks: 5 scripts on 3 nodes, 41 ms`.
pub fn hooks_line(phase: &str, nodes: u32, scripts: u32, duration_ms: u64) -> String {
    let (scripts, nodes) = (counted(scripts, "script"), counted(nodes, "node"));
    format!("{phase} hooks: {scripts} on {nodes}, {}", duration(duration_ms))
}

/// Converts bytes to text without changing it. Only bytes that are not UTF-8 become `\xNN`.
pub(crate) fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

/// Whether a character changes the direction of the text around it, or is a Unicode line break.
pub fn is_layout_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces the characters that `is_escaped` selects by escapes such as `\r` or `\u{202e}`.
pub fn escape(text: &str, is_escaped: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_escaped(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Escapes control characters and direction overrides for display. Tabs and line ends stay; CR LF is a line end.
pub fn visible(text: &str) -> String {
    let is_escaped = |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || is_layout_control(c);
    escape(&text.replace("\r\n", "\n"), is_escaped)
}

/// Escapes text for display on one line: tabs and line ends too.
pub fn visible_line(text: &str) -> String {
    escape(text, |c| c.is_control() || is_layout_control(c))
}

/// Separates a message from the output of a program. Nothing after it is ever rewritten.
pub(crate) const OUTPUT_MARKER: &str = "; output: ";

/// Formats a program's output as the end of an error message; empty if there was none.
pub fn output_suffix(output: &str) -> String {
    if output.is_empty() { String::new() } else { format!("{OUTPUT_MARKER}{output}") }
}

/// The mark that follows a dry run's name wherever people read it.
pub const DRY_RUN_MARK: &str = "(dry run)";

/// Appends [`DRY_RUN_MARK`] to the name of a job that is a dry run.
pub fn mark_dry_run(name: &str, dry_run: bool) -> String {
    if dry_run { format!("{name} {DRY_RUN_MARK}") } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_and_direction_overrides_are_escaped_for_display() {
        assert_eq!(visible("a\r\nb\tc\rd\x1b"), "a\nb\tc\\rd\\u{1b}");
        assert_eq!(visible("no\u{202e}sey\u{2066} \u{5d0}"), "no\\u{202e}sey\\u{2066} \u{5d0}");
        assert_eq!(visible_line("a\r\nb\u{202e}"), "a\\r\\nb\\u{202e}");
        assert_eq!(from_bytes(b"caf\xe9\r\n\x1b"), "caf\\xe9\r\n\x1b");
    }

    #[test]
    fn sizes_for_people() {
        for (mib, text) in [
            (0, "0M"),
            (1023, "1023M"),
            (1024, "1.0G"),
            (1536, "1.5G"),
            (1 << 20, "1.0T"),
            (u64::MAX, "17592186044416.0T"),
        ] {
            assert_eq!(size(mib), text);
        }
    }

    #[test]
    fn durations_for_people() {
        for (ms, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (1_000, "1 s"),
            (2_549, "2.5 s"),
            (5_000, "5 s"),
            (60_000, "1 min"),
            (200_000, "3 min 20 s"),
            (3_600_000, "1 h"),
            (7_500_000, "2 h 5 min"),
            (86_400_000, "24 h"),
            (525_600_000, "6 days 2 h"),
        ] {
            assert_eq!(duration(ms), text);
        }
        assert_eq!(
            (counted(1_u8, "node"), counted(0_usize, "node")),
            ("1 node".to_owned(), "0 nodes".to_owned())
        );
    }
}
