//! The value of `--since`: a date, a time or an age.

use std::time::{SystemTime, UNIX_EPOCH};

use muster_core::duration::{DurationError, parse_ms};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::values;

/// A point in time, absolute or relative to now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Since {
    /// In ms since 1970.
    At(u64),
    /// In ms.
    Ago(u64),
}

impl Since {
    /// In ms since 1970.
    pub(crate) fn ms(self) -> u64 {
        match self {
            Since::At(ms) => ms,
            Since::Ago(ms) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                u64::try_from(now.as_millis()).unwrap_or(u64::MAX).saturating_sub(ms)
            }
        }
    }
}

/// Parses RFC 3339 with optional time, seconds and offset. The default is UTC, in which all times are shown.
fn moment(text: &str) -> Option<OffsetDateTime> {
    let text = text.trim().to_ascii_uppercase().replace("UTC", "Z");
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00"));
    let (time, offset) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let (date, time) = (date.replace('/', "-"), time.trim());
    let seconds = if time.matches(':').count() == 1 { ":00" } else { "" };
    let zero = if time.find(':') == Some(1) { "0" } else { "" };
    let offset = match offset.split_at_checked(3) {
        _ if offset.is_empty() => "Z".to_owned(),
        Some((hours, minutes)) => format!("{hours}:{:0>2}", minutes.trim_start_matches(':')),
        None => offset.to_owned(),
    };
    OffsetDateTime::parse(&format!("{date}T{zero}{time}{seconds}{offset}"), &Rfc3339).ok()
}

/// Parses a moment or an age.
pub(super) fn since(text: &str) -> Result<Since, String> {
    const RIGHT: &str = "it must be a date such as 2026-11-30, a time such as 2026-11-30T08:00:00Z, or an age such as 90s, 12h or 7d";
    if let Some(moment) = moment(text) {
        let ms = moment.unix_timestamp_nanos() / 1_000_000;
        return u64::try_from(ms).map(Since::At).map_err(|_| RIGHT.to_owned());
    }
    let is_ambiguous = parse_ms(text) == Err(DurationError::Ambiguous);
    let age = values::age(text).map_err(|why| if is_ambiguous { why } else { RIGHT.to_owned() })?;
    Ok(Since::Ago(u64::try_from(age.0.as_millis()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_times_and_ages_are_accepted() {
        const HOUR: u64 = 3_600_000;
        for (text, expected) in [
            ("1970-01-01T00:00:01.5Z", Since::At(1_500)),
            ("1970-01-01T01:00:01+01:00", Since::At(1_000)),
            ("1970-01-02", Since::At(24 * HOUR)),
            ("1970/01/02", Since::At(24 * HOUR)),
            ("1970-01-01 8:00", Since::At(8 * HOUR)),
            ("1970-01-01t08:00:00", Since::At(8 * HOUR)),
            ("1970-01-01 08:00 UTC", Since::At(8 * HOUR)),
            ("1970-01-01 08:00:00 +0200", Since::At(6 * HOUR)),
            ("1970-01-01 08:00-02", Since::At(10 * HOUR)),
            ("90s", Since::Ago(90_000)),
            ("2H", Since::Ago(2 * HOUR)),
        ] {
            assert_eq!(since(text), Ok(expected), "{text}");
        }
        for wrong in ["", "yesterday", "1969-01-01T00:00:00Z", "2026-02-30", "01/02/2026", "-5"] {
            assert!(since(wrong).unwrap_err().contains("a date such as"), "{wrong}");
        }
        assert!(since("5M").unwrap_err().contains("ambiguous"));
        assert!(Since::Ago(0).ms() > 1_600_000_000_000 && Since::Ago(u64::MAX).ms() == 0);
    }
}
