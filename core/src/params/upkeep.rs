//! Upkeep parameters (`--upkeep`): how long history is kept, and how often the master checks the cluster and its backups.
//!
//! All deletions and checks are off by default, so that an upgrade deletes nothing. `gnt-cluster init` sets [`UpkeepParams::ADVISED`].

use super::{ParamValue, ValueKind, table::params};
use crate::{amounts, duration, time_zone::DAY_MS};

const HOUR_MS: u64 = 3_600_000;
/// A century. Sums of times and periods cannot overflow.
const PERIOD_MS_MAX: u64 = 36_500 * DAY_MS;
const NEVER: &str = "never";
const NONE: &str = "none";

params! {
    /// The resolved upkeep parameters of the cluster.
    UpkeepParams, kind: "upkeep", others: &[], aliases: &[], complete: |_| ();

    /// Time after its end at which a job leaves the list, and its request ID is forgotten.
    archive_jobs_after: Period<1> = "never", Immediately;
    /// Age at which archived jobs, events and the audit entries of the master's own jobs are deleted.
    delete_jobs_after: Period<48> = "never", Immediately;
    /// Size of the store above which the oldest archived jobs are deleted.
    delete_jobs_above: SizeLimit = "never", Immediately;
    /// Time for which the generations of a removed instance are kept, on nodes and on remotes.
    delete_removed_backups_after: Period<48> = "never", Immediately;
    /// Time for which the trash keeps what jobs remove or overwrite. A change applies to later entries.
    trash_period: TrashPeriod = "7d", Immediately;
    /// Interval of the full verification of the cluster.
    verify_every: Period<1> = "never", Immediately;
    /// Interval at which each instance's backups on nodes are read and compared with their checksums.
    verify_backups_every: Period<1> = "never", Immediately;
    /// Interval of the check of each remote's structure.
    check_remotes_every: Period<1> = "never", Immediately;
    /// Interval of the check that reads all data of each remote.
    read_remotes_every: Period<1> = "never", Immediately;
    /// Interval at which the guards are shown all instances, as by `gnt-hooks audit`.
    audit_guards_every: Period<1> = "never", Immediately;
}

impl UpkeepParams {
    /// The settings of a new cluster.
    pub const ADVISED: [(&str, &str); 7] = [
        ("archive_jobs_after", "7d"),
        ("delete_jobs_after", "365d"),
        ("delete_jobs_above", "1G"),
        ("verify_every", "1d"),
        ("verify_backups_every", "30d"),
        ("check_remotes_every", "7d"),
        ("read_remotes_every", "90d"),
    ];
}

/// A time in milliseconds, of whole hours; `None` for `never`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period<const HOURS_MIN: u64>(pub Option<u64>);

impl<const HOURS_MIN: u64> ParamValue for Period<HOURS_MIN> {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        let shortest = Self(Some(HOURS_MIN * HOUR_MS)).show();
        format!("whole hours or days from {shortest} to 36500d, such as 30d, or {NEVER}")
    }

    fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case(NEVER) {
            return Some(Period(None));
        }
        let ms = duration::parse_ms(text).ok()?;
        let is_valid = ms.is_multiple_of(HOUR_MS) && (HOURS_MIN * HOUR_MS..=PERIOD_MS_MAX).contains(&ms);
        is_valid.then_some(Period(Some(ms)))
    }

    fn show(&self) -> String {
        match self.0 {
            None => NEVER.to_owned(),
            Some(ms) if ms.is_multiple_of(DAY_MS) => format!("{}d", ms / DAY_MS),
            Some(ms) => format!("{}h", ms / HOUR_MS),
        }
    }
}

/// A time in milliseconds; `None` for `none`. It has no `never`, which could mean either extreme.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrashPeriod(pub Option<u64>);

impl ParamValue for TrashPeriod {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!("whole hours or days from 1h to 36500d, such as 7d, or {NONE}")
    }

    fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case(NONE) {
            return Some(TrashPeriod(None));
        }
        Period::<1>::parse(text)?.0.map(|ms| TrashPeriod(Some(ms)))
    }

    fn show(&self) -> String {
        self.0.map_or_else(|| NONE.to_owned(), |ms| Period::<1>(Some(ms)).show())
    }
}

/// A size in MiB; `None` for `never`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeLimit(pub Option<u64>);

impl ParamValue for SizeLimit {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!("a size of at least 1M with its unit, such as 500M or 2G, or {NEVER}")
    }

    fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case(NEVER) {
            return Some(SizeLimit(None));
        }
        // A bare number could be meant as GiB or as a count of jobs, and would then delete far too much.
        if !text.ends_with(|last: char| last.is_ascii_alphabetic()) {
            return None;
        }
        amounts::size(text).ok().filter(|mib| *mib > 0).map(|mib| SizeLimit(Some(mib)))
    }

    fn show(&self) -> String {
        match self.0 {
            None => NEVER.to_owned(),
            Some(mib) if mib.is_multiple_of(1024) => format!("{}G", mib / 1024),
            Some(mib) => format!("{mib}M"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::ParamChange;

    #[test]
    fn values_that_could_delete_by_mistake_are_refused() {
        let parse = |list: &str| ParamChange::<UpkeepParams>::parse(list).map(|it| it.to_string());
        assert_eq!(parse("delete_jobs_after=2weeks").unwrap(), "delete_jobs_after=14d");
        assert_eq!(parse("verify_every=36h").unwrap(), "verify_every=36h");
        assert_eq!(parse("delete_jobs_above=1.5G").unwrap(), "delete_jobs_above=1536M");
        assert_eq!(parse("delete_jobs_above=Never").unwrap(), "delete_jobs_above=never");
        for value in
            ["after=0", "after=30", "after=6m", "after=6M", "after=1d", "after=", "above=2", "above=0M"]
        {
            let error = parse(&format!("delete_jobs_{value}")).unwrap_err().0;
            assert!(error.contains("or never"), "{error}");
        }
    }
}
