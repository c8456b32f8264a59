//! A sample of the recovery simulator's seeds. `deploy/test.sh --long` runs 10,000.

use muster_sim::recovery::{SCHEDULES, WEAKENINGS, run};

fn check(schedule: usize, seeds: u64) -> Option<String> {
    let mut seeds = crate::seeds::halves(1, seeds).into_iter().flatten();
    seeds
        .find_map(|seed| run(schedule, seed, None).err())
        .map(|failure| format!("schedule {schedule}: {}", failure.text))
}

#[test]
fn random_faults_lose_no_write_and_leave_one_writer() {
    if let Some(failure) = check(0, 50) {
        panic!("{failure}");
    }
}

#[test]
fn every_weakened_protocol_is_caught() {
    let missed = WEAKENINGS.into_iter().filter(|(weakening, schedule, promise)| {
        let breaks =
            |seed: &u64| run(*schedule, *seed, Some(*weakening)).is_err_and(|it| it.promise == *promise);
        // The weakening must be the cause.
        (1..=300).find(breaks).is_none_or(|seed| run(*schedule, seed, None).is_err())
    });
    assert_eq!(missed.collect::<Vec<_>>(), []);
}

mod long {
    use super::*;

    #[test]
    fn every_schedule_loses_no_write_and_ends_as_documented() {
        let failures: Vec<String> = (1..SCHEDULES).filter_map(|schedule| check(schedule, 8)).collect();
        assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    }
}
