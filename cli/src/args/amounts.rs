//! Parsers of sizes, durations and numbers. Each error states the expected form; clap adds the flag and the value.

use std::time::Duration;

pub(crate) use muster_core::amounts::size;
use muster_core::{
    amounts::{AmountError, VCPUS_MAX, amount, whole},
    duration::{DurationError, parse_ms},
    names::is_none,
    ops::SHUTDOWN_TIMEOUT_S_MAX,
};

/// Minimum age of the jobs to archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Age(pub(crate) Duration);

/// Parses a duration that may be zero, into milliseconds. A plain number counts seconds, as in Ganeti.
fn seconds_or_duration(text: &str) -> Result<u64, DurationError> {
    let text = text.trim();
    match amount(text, |unit| unit.is_empty().then_some(1_000)) {
        Ok(ms) => Ok(ms),
        Err(AmountError::TooLarge) => Err(DurationError::TooLong),
        // Zero is the same in every unit.
        Err(_) if amount(text, |unit| parse_ms(&format!("1{unit}")).ok()) == Ok(0) => Ok(0),
        Err(AmountError::Form | AmountError::Fraction) => parse_ms(text),
    }
}

/// Parses `3600`, `30m`, `1.5h` or `2w`; `all` is any age.
pub(super) fn age(text: &str) -> Result<Age, String> {
    if text.eq_ignore_ascii_case("all") {
        return Ok(Age(Duration::ZERO));
    }
    seconds_or_duration(text).map(Duration::from_millis).map(Age).map_err(|error| match error {
        DurationError::Ambiguous => error.to_string(),
        DurationError::TooLong => "the age is too large".to_owned(),
        DurationError::Invalid => {
            "it must be an age, for example 30m, 12h or 7d (without a unit: seconds), or all".to_owned()
        }
    })
}

/// Parses MiB per second, such as `50`, `50M`, `50MiB/s` or `1G`. `none` is zero.
pub(super) fn bandwidth(text: &str) -> Result<u32, String> {
    if is_none(text) || text == "0" {
        return Ok(0);
    }
    let mib =
        super::values::size(text.strip_suffix("/s").unwrap_or(text)).ok().and_then(|it| it.try_into().ok());
    mib.ok_or_else(|| "it must be a whole number of MiB per second, for example 50 or 1G, or none".to_owned())
}

/// Parses a duration above zero: `90s`, `10m`, `1h 30m`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    parse_ms(text).map(Duration::from_millis).map_err(|error| error.to_string())
}

/// Parses the same, or `none` as zero.
pub(super) fn duration_or_none(text: &str) -> Result<Duration, String> {
    if is_none(text) { Ok(Duration::ZERO) } else { duration(text).map_err(|why| format!("{why} (or none)")) }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn in_range(text: &str, least: u32, most: u32) -> Result<u32, String> {
    whole(text)
        .filter(|number| (least..=most).contains(number))
        .ok_or_else(|| format!("it must be a whole number from {least} to {most}"))
}

/// A number of virtual processors.
pub(super) fn vcpus(text: &str) -> Result<u32, String> {
    in_range(text, 1, VCPUS_MAX)
}

/// A number whose range the master checks.
pub(super) fn count(text: &str) -> Result<u32, String> {
    whole(text).ok_or_else(|| "it must be a whole number, such as 7".to_owned())
}

/// Parses the number of an entry in the audit trail.
pub(super) fn entry_number(text: &str) -> Result<u64, String> {
    whole(text).ok_or_else(|| "it must be the number of an entry, as shown by -o +number".to_owned())
}

pub(super) fn silence(text: &str) -> Result<u64, String> {
    whole(text)
        .ok_or_else(|| "it must be the number of a silence, as shown by gnt-cluster silence list".to_owned())
}

/// A number of rows.
pub(super) fn rows(text: &str) -> Result<u32, String> {
    in_range(text, 1, 10_000)
}

/// How many seconds an instance has to shut down.
pub(super) fn shutdown_timeout(text: &str) -> Result<u32, String> {
    let ms = match seconds_or_duration(text) {
        Err(error @ DurationError::Ambiguous) => return Err(error.to_string()),
        ms => ms.ok().filter(|ms| ms.is_multiple_of(1_000)),
    };
    let seconds = ms.and_then(|ms| u32::try_from(ms / 1_000).ok());
    seconds.filter(|seconds| *seconds <= SHUTDOWN_TIMEOUT_S_MAX).ok_or_else(|| {
        format!(
            "it must be a whole number of seconds, at most {SHUTDOWN_TIMEOUT_S_MAX}, or a duration such as 2m"
        )
    })
}

/// The number of a disk's copy.
pub(super) fn disk_id(text: &str) -> Result<u32, String> {
    whole(text).ok_or_else(|| "it must be a DISK_ID, as shown by `gnt-instance info`".to_owned())
}

/// The number of a user of this host.
pub(super) fn user_id(text: &str) -> Result<u32, String> {
    whole(text).ok_or_else(|| "it must be a numeric user ID, for example 0 for root".to_owned())
}

/// A job's number; they begin with 1.
pub(crate) fn job(text: &str) -> Result<u64, String> {
    whole(text).filter(|number| *number > 0).ok_or_else(|| "it must be a job ID, 1 or higher".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_units_decimals_and_plain_mib() {
        for (text, mib) in [
            ("1", 1),
            ("64M", 64),
            ("64m", 64),
            ("64MiB", 64),
            ("10G", 10_240),
            ("10GB", 10_240),
            ("10 GiB", 10_240),
            ("1T", 1_048_576),
            ("1.5G", 1_536),
            ("1.50G", 1_536),
            ("0.5G", 512),
            ("2.0", 2),
            ("0.00048828125T", 512),
            ("1024T", 1_024 << 20),
        ] {
            assert_eq!(size(text), Ok(mib), "{text}");
        }
    }

    #[test]
    fn wrong_sizes_are_refused_and_say_what_is_right() {
        for text in [
            "", "G", "0", "0G", "0.0", "-5G", "-", "+5", ".5G", "1.G", "1.5.2G", "1,5G", "5K", "5X", "1G1M",
            "٣",
        ] {
            assert!(size(text).unwrap_err().contains("for example 512M, 1.5G or 2T"), "{text:?}");
        }
        for text in ["1.5", "0.1G", "0.0000000000000000000000000000000000000000000000000001T"] {
            assert!(size(text).unwrap_err().contains("whole number of MiB"), "{text:?}");
        }
        for text in ["1025T", "18446744073709551615T", "99999999999999999999999", &"9".repeat(60)] {
            assert!(size(text).unwrap_err().contains("largest size is 1024T"), "{text:?}");
        }
    }

    #[test]
    fn ages_are_seconds_or_have_a_unit() {
        for (text, seconds) in [
            ("3600", 3_600),
            ("0", 0),
            ("all", 0),
            ("90s", 90),
            ("30m", 1_800),
            ("1.5h", 5_400),
            ("7d", 604_800),
            ("2w", 1_209_600),
            ("0d", 0),
            ("2H", 7_200),
            ("1h30m", 5_400),
            ("7 days", 604_800),
        ] {
            assert_eq!(age(text), Ok(Age(Duration::from_secs(seconds))), "{text}");
        }
        for text in ["", "-5", "d", "7x", "0x", "alle"] {
            assert!(age(text).unwrap_err().contains("for example 30m, 12h or 7d"), "{text:?}");
        }
        for text in ["99999999999999999999", "18446744073709551615", "99999999999w"] {
            assert!(age(text).unwrap_err().contains("the age is too large"), "{text:?}");
        }
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("1h 30m"), Ok(Duration::from_secs(5_400)));
        for wrong in ["0s", "5", "", "-1s", "soon", "1h30", "99999999999999999999h"] {
            assert!(duration(wrong).unwrap_err().contains("for example 90s, 10m"), "{wrong}");
        }
        for error in
            [duration("5M").unwrap_err(), age("5M").unwrap_err(), shutdown_timeout("5M").unwrap_err()]
        {
            assert!(error.contains("M is ambiguous"), "{error}");
        }
        assert_eq!((shutdown_timeout("2m"), shutdown_timeout("90")), (Ok(120), Ok(90)));
        assert_eq!(duration_or_none("None"), Ok(Duration::ZERO));
        assert!(duration_or_none("x").unwrap_err().ends_with("(or none)"));
    }

    #[test]
    fn numbers_have_bounds() {
        assert_eq!((vcpus("3"), vcpus("1024"), shutdown_timeout("0")), (Ok(3), Ok(1024), Ok(0)));
        assert_eq!((job("17"), disk_id("0"), user_id("0")), (Ok(17), Ok(0), Ok(0)));
        for wrong in ["0", "-1", "+1", "1.5", "1025", "4294967296", "x", ""] {
            assert_eq!(vcpus(wrong), Err("it must be a whole number from 1 to 1024".to_owned()), "{wrong}");
        }
        for wrong in ["0", "-1", "+1", "1.5", "99999999999999999999", "x", ""] {
            assert!(job(wrong).is_err(), "{wrong}");
        }
    }
}
