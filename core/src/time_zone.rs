//! Time zones, with the rules of the zone database that is built in. All master candidates therefore agree on them.

use jiff::{
    Timestamp,
    tz::{self, Offset, TimeZoneDatabase},
};
use serde::{Deserialize, Serialize};

pub const DAY_MS: u64 = 24 * 3_600_000;

/// A zone of the IANA database. It converts between Unix time and local time, both in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimeZone(tz::TimeZone);

fn timestamp(ms: u64) -> Timestamp {
    i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

impl TimeZone {
    pub const EXPECTED: &'static str = "expected a time zone such as Europe/Berlin or UTC";

    pub fn parse(name: &str) -> Option<Self> {
        let zone =
            TimeZone(TimeZoneDatabase::bundled().get(name).ok().filter(|it| it.iana_name().is_some())?);
        Some(if zone.is_utc() { TimeZone::default() } else { zone })
    }

    pub fn is_utc(&self) -> bool {
        self.0.iana_name() == Some("UTC")
    }

    pub(crate) fn local_ms(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_add_signed(i64::from(self.0.to_offset(timestamp(unix_ms)).seconds()) * 1000)
    }

    /// Converts a local time. One that the clocks skip comes that much later, and of a repeated one the first counts.
    pub(crate) fn unix_ms(&self, local_ms: u64) -> Option<u64> {
        let at = self.0.to_timestamp(Offset::UTC.to_datetime(timestamp(local_ms))).ok()?;
        at.as_millisecond().try_into().ok()
    }

    /// Returns a number that identifies the local month.
    pub(crate) fn month(&self, unix_ms: u64) -> u64 {
        let local = self.0.to_datetime(timestamp(unix_ms));
        u64::from(local.year().unsigned_abs()) * 12 + u64::from(local.month().unsigned_abs())
    }
}

impl Default for TimeZone {
    fn default() -> Self {
        TimeZone(tz::TimeZone::UTC)
    }
}

impl From<TimeZone> for String {
    fn from(zone: TimeZone) -> String {
        zone.0.iana_name().expect("it was found by its name").to_owned()
    }
}

impl TryFrom<String> for TimeZone {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, &'static str> {
        TimeZone::parse(&name).ok_or(TimeZone::EXPECTED)
    }
}
