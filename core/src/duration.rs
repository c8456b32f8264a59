//! Parser for the durations that users write in flags, filters and hook script headers.

/// An invalid duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("it must be a positive duration with a unit, for example 90s, 10m, 1.5h or 1h30m")]
    Invalid,
    #[error("the unit M is ambiguous: write m or min for minutes, or months")]
    Ambiguous,
    #[error("the duration is too long")]
    TooLong,
}

/// Longer than any duration that is written out in words.
const TEXT_BYTES_MAX: usize = 200;

/// Parses a duration above zero, such as `90s`, `1.5h`, `1h30m` or `20 Minutes`, and rounds it up to milliseconds.
///
/// # Errors
/// When it has no unit, an unknown one or an ambiguous one, or is zero or too long.
pub fn parse_ms(text: &str) -> Result<u64, DurationError> {
    let text = text.trim();
    if text.len() > TEXT_BYTES_MAX {
        return Err(DurationError::Invalid);
    }
    let letters: Vec<char> = text.chars().collect();
    let mut normalized = String::new();
    for run in letters.chunk_by(|a, b| a.is_alphabetic() == b.is_alphabetic()) {
        let run: String = run.iter().collect();
        if run == "M" {
            return Err(DurationError::Ambiguous);
        }
        // The library lacks these units of hook rule X8.
        normalized += match run.to_lowercase().as_str() {
            "micro" | "micros" => "us",
            "millisecond" | "milliseconds" => "ms",
            other => other,
        };
    }
    let span = humantime::parse_duration(&normalized).map_err(|_| DurationError::Invalid)?;
    if span.is_zero() {
        return Err(DurationError::Invalid);
    }
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).map_err(|_| DurationError::TooLong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_match_in_any_case_and_can_be_combined() {
        for (text, ms) in [
            ("500ms", 500),
            ("250 milliseconds", 250),
            ("1 micro", 1),
            (" 90s ", 90_000),
            ("5m", 300_000),
            ("5Min", 300_000),
            ("20 Minutes", 1_200_000),
            ("1.5h", 5_400_000),
            ("1h30m", 5_400_000),
            ("1 hour 30 min", 5_400_000),
            ("2H", 7_200_000),
            ("7 DAYS", 604_800_000),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_incomplete_durations_are_refused() {
        for text in ["5M", "5 M", "1H30M"] {
            assert_eq!(parse_ms(text), Err(DurationError::Ambiguous), "{text}");
        }
        for text in ["", "0", "0s", "5", "-1s", "1,5h", "1h30", "1:30", "soon", "5 fortnights"] {
            assert_eq!(parse_ms(text), Err(DurationError::Invalid), "{text}");
        }
        assert_eq!(parse_ms("18446744073709551615s"), Err(DurationError::TooLong));
    }
}
