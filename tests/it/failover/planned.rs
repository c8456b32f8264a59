//! Somebody has another host become the master while clients submit.

use std::time::{Duration, Instant};

use super::group::{Group, NODES};
use super::load::{self, Answered, Load};

/// Planned changes; all with `MUSTER_TEST_LONG`.
const SAMPLE: u32 = 5;
const LONG: u32 = 100;

/// The longest time since a moment in which no job was accepted.
fn without_jobs(answered: &[Answered], since: Instant) -> Duration {
    let mut accepted: Vec<Instant> = answered.iter().map(|answered| answered.at).collect();
    accepted.sort();
    let before = accepted.partition_point(|at| *at < since).saturating_sub(1);
    accepted[before..].windows(2).map(|pair| pair[1] - pair[0]).max().expect("jobs were accepted")
}

mod long {
    use super::*;

    #[test]
    fn jobs_go_on_through_planned_changes() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        let count = if std::env::var_os("MUSTER_TEST_LONG").is_some() { LONG } else { SAMPLE };
        let (times, answered) = Load::run(&group, |load| {
            let change = |_| {
                let next = group.others(&[group.master(&all)])[0];
                load.wait_for_each_client();
                let begun = Instant::now();
                group.begin_at(next, "cluster master-failover -f").finish().exits(0);
                assert_eq!(group.master(&all), next);
                load.wait_for_each_client();
                without_jobs(&load.answered(), begun)
            };
            (0..count).map(change).collect()
        });
        load::check_end(&group, group.master(&all), &answered);
        load::print("planned change, longest time without an accepted job", times);
    }
}
