//! A writer of block-style YAML for the `info` commands. YAML libraries cannot write the comments that name a value's origin.

use muster_core::text::is_layout_control;

/// Words that YAML 1.1 reads as booleans or null.
const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "true", "false", "on", "off", "null"];

/// A node of a YAML document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Yaml {
    /// Text in YAML's syntax, on one line; empty for null.
    Scalar(String),
    List(Vec<Yaml>),
    /// Entries in the order in which they are written.
    Map(Vec<(String, Yaml)>),
}

impl Yaml {
    /// Makes a string, quoted if a parser would read it as anything else.
    pub(crate) fn text(text: &str) -> Yaml {
        Yaml::Scalar(string(text))
    }

    /// Makes a string, or null if it is empty.
    pub(crate) fn text_or_null(text: &str) -> Yaml {
        if text.is_empty() { Yaml::Scalar(String::new()) } else { Yaml::text(text) }
    }

    /// Makes a string, or the word `None`, as Ganeti prints a missing value.
    pub(crate) fn text_or_none(text: Option<&str>) -> Yaml {
        Yaml::text(text.unwrap_or("None"))
    }

    pub(crate) fn number(number: impl Into<i128>) -> Yaml {
        Yaml::Scalar(number.into().to_string())
    }

    pub(crate) fn bool(truth: bool) -> Yaml {
        Yaml::Scalar(if truth { "True" } else { "False" }.to_owned())
    }

    pub(crate) fn list(items: impl IntoIterator<Item = Yaml>) -> Yaml {
        Yaml::List(items.into_iter().collect())
    }

    pub(crate) fn texts(items: &[String]) -> Yaml {
        Yaml::list(items.iter().map(|item| Yaml::text(item)))
    }

    pub(crate) fn map<K: Into<String>>(entries: impl IntoIterator<Item = (K, Yaml)>) -> Yaml {
        Yaml::Map(entries.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    /// Appends a comment to a scalar.
    pub(crate) fn comment(self, comment: &str) -> Yaml {
        match self {
            Yaml::Scalar(text) => Yaml::Scalar(format!("{text}  # {}", super::text::visible_line(comment))),
            Yaml::List(_) | Yaml::Map(_) => self,
        }
    }

    pub(crate) fn render(&self) -> String {
        self.lines().iter().map(|line| format!("{line}\n")).collect()
    }

    /// Returns the text of a node that stands on its parent's line.
    pub(crate) fn inline(&self) -> Option<&str> {
        match self {
            Yaml::Scalar(text) => Some(text),
            Yaml::List(items) => items.is_empty().then_some("[]"),
            // As Ganeti prints it.
            Yaml::Map(entries) => entries.is_empty().then_some(""),
        }
    }

    fn lines(&self) -> Vec<String> {
        let indented = |line: &String| format!("  {line}");
        let mut lines = Vec::new();
        match self {
            Yaml::List(items) if !items.is_empty() => {
                for item in items.iter().map(Yaml::lines) {
                    lines.extend(item.first().map(|line| format!("- {line}")));
                    lines.extend(item.iter().skip(1).map(indented));
                }
            }
            Yaml::Map(entries) if !entries.is_empty() => {
                for (key, value) in entries {
                    let inline = value.inline();
                    lines.push(format!("{}: {}", string(key), inline.unwrap_or("")).trim_end().to_owned());
                    if inline.is_none() {
                        lines.extend(value.lines().iter().map(indented));
                    }
                }
            }
            Yaml::Scalar(_) | Yaml::List(_) | Yaml::Map(_) => lines.extend(self.inline().map(str::to_owned)),
        }
        lines
    }
}

/// Whether a parser could read a text that starts with a digit as a number or a date. YAML 1.1 has base 60, so a MAC
/// address without letters is a number.
fn may_be_number(text: &str) -> bool {
    let only = |others: &str| text.chars().all(|c| c.is_ascii_digit() || others.contains(c));
    let is_dotted = text.matches('.').count() > 1 && !text.contains(':');
    let has_base = ["0x", "0o", "0b"].iter().any(|base| text.starts_with(base)) && !text.contains([':', '-']);
    let is_uuid = text.len() == 36 && uuid::Uuid::try_parse(text).is_ok();
    !is_dotted && !is_uuid && (has_base || only("_.:+-tTZ ") || only("_.+-eE"))
}

fn is_plain(text: &str) -> bool {
    let starts_well = match text.chars().next() {
        Some('0'..='9') => !may_be_number(text),
        Some(first) => first.is_ascii_alphabetic() || first == '/',
        None => false,
    };
    starts_well
        && text.chars().all(|c| c == ' ' || c.is_ascii_graphic())
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" #")
        && !KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(text))
}

fn string(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }
    let is_unprintable = |c: char| {
        c.is_control()
            || is_layout_control(c)
            || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    let escaped = |c: char| match u32::from(c) {
        _ if c == '"' || c == '\\' => format!("\\{c}"),
        _ if !is_unprintable(c) => c.to_string(),
        code @ ..=0xffff => format!("\\u{code:04x}"),
        code => format!("\\U{code:08x}"),
    };
    format!("\"{}\"", text.chars().map(escaped).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_quoted_only_if_necessary() {
        for plain in
            ["web1", "192.0.2.1", "aa:00:00:00:00:01", "52:54:00:1e:00:01", "default (ro)", "/a/b", "90 s"]
        {
            assert_eq!(string(plain), plain);
        }
        for other in [
            "",
            "12",
            "1.5",
            "1e3",
            "0x1f",
            "52:54:00:12:34:56",
            "2026-01-02",
            "No",
            "a: b",
            "a #b",
            "-",
            "*a",
        ] {
            assert_eq!(string(other), format!("\"{other}\""));
        }
        assert_eq!(string("ä\"\\\n\u{202e}"), r#""ä\"\\\u000a\u202e""#);
    }

    #[test]
    fn collections_nest() {
        let item = Yaml::map([
            ("a", Yaml::number(1).comment("cluster")),
            ("b", Yaml::list([Yaml::map([("c", Yaml::text_or_null("")), ("d", Yaml::bool(true))])])),
            ("e", Yaml::texts(&[])),
        ]);
        assert_eq!(
            Yaml::list([item]).render(),
            "- a: 1  # cluster\n  b:\n    - c:\n      d: True\n  e: []\n"
        );
    }
}
