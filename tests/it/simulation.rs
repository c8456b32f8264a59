//! The simulator's seeds keep every promise, and each checker sees what it is there to see.
//!
//! This is the sample of every day. `deploy/test.sh --long` runs a hundred thousand, optimised; `sim --seeds N --from S` as many
//! as wanted.

use muster_core::calls::{BackupCall, MigrationCall, VolumeCall};
use muster_tests::sim::{
    Checker, MUTATIONS, Mutation, Options, Summary, first_caught, replay, run_each, run_seed, run_seeds,
};

/// Within a quarter of a minute of two processors.
const SEEDS: u64 = 500;
/// A mutation is seen within these.
const SEEDS_MUTATED: u64 = 5_000;

/// Runs so many seeds, and fails with the trace of the first that breaks a promise.
///
/// Returns the summary of the fixed half. How often something occurs in the commit's half is chance, so no test may assert it.
fn keeps_every_promise(count: u64, options: &Options) -> Summary {
    let [fixed, _] = crate::seeds::halves(1, count).map(|seeds| {
        let summary = run_each(seeds, options, 1);
        if let Some(failure) = summary.failures.first() {
            let replayed = replay(failure.seed, options);
            panic!("seed {}: {:?}\n{}", failure.seed, failure.violation, replayed.trace.join("\n"));
        }
        summary
    });
    fixed
}

#[test]
fn seeds_keep_every_promise() {
    let options = Options::default();
    let summary = keeps_every_promise(SEEDS / 2, &options);
    println!(
        "{} fixed seeds, {} events, {} jobs, {} deaths, {} commits",
        summary.seeds, summary.events, summary.jobs, summary.deaths, summary.commits
    );
    assert!(summary.events >= 200 * summary.seeds, "{} events", summary.events);
    assert!(summary.jobs >= 8 * summary.seeds, "{} jobs", summary.jobs);
    assert!(summary.masters >= 3 * summary.seeds / 2, "{} runs of the master", summary.masters);
}

/// Lists the names of a kind of call, which Serde's refusal of an unknown one contains.
fn call_names(kind: &str, refusal: &serde_json::Error) -> Vec<String> {
    refusal.to_string().split('`').skip(3).step_by(2).map(|name| format!("call {kind} {name}")).collect()
}

#[test]
fn a_lost_write_is_seen() {
    seen_from(104, Checker::NoWriteIsLost);
}

#[test]
fn a_snapshot_without_its_data_is_seen() {
    seen(Checker::SnapshotHasItsData);
}

#[test]
fn a_broken_chain_of_generations_is_seen() {
    seen_from(34, Checker::BackupHasItsData);
}

#[test]
fn an_upload_or_a_download_without_its_data_is_seen() {
    for (mutation, checker, from) in [
        (Mutation::UploadsNothing, Checker::BackupHasItsData, 3),
        (Mutation::DownloadsNothing, Checker::NoWriteIsLost, 54),
    ] {
        let report = first_caught(mutation, checker, from, SEEDS_MUTATED);
        println!("{mutation:?} is seen with seed {}", report.expect("some seed shows it").seed);
    }
}

#[test]
fn a_capture_that_is_never_released_is_seen() {
    seen(Checker::NothingStaysHeld);
}

#[test]
fn a_roll_under_a_guest_is_seen() {
    seen_from(53, Checker::RolledNodeIsEmpty);
}

/// In this seed, a migration to the node is still running when its roll finds it empty.
#[test]
fn a_roll_does_not_overlook_an_arriving_guest() {
    check_storage_seed(891);
}

/// In this seed, the new master's node is drained while the handover to it runs its pre hooks.
#[test]
fn a_handover_may_undrain_the_new_master() {
    check_storage_seed(927);
}

fn with_storage() -> Options {
    Options { storage: true, events: 600, faults_permille: 80, deaths_permille: 10, ..Options::default() }
}

fn check_storage_seed(seed: u64) {
    let summary = run_seeds(seed, 1, &with_storage(), 1);
    assert!(summary.failures.is_empty(), "{:?}", summary.failures[0].violation);
}

#[test]
fn a_denied_upload_may_change_the_record_of_its_generation() {
    // Any change of an operation changes which seed has such an upload.
    let denies_an_upload = |seed| {
        let report = run_seed(seed, &Options { offsite: true, ..with_storage() });
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        report.outcomes.contains_key("OP_BACKUP_UPLOAD denied")
    };
    assert!((3..30).any(denies_an_upload));
}

#[test]
fn an_overfull_node_is_seen() {
    seen(Checker::NoNodeIsOverfull);
}

#[test]
fn a_commit_despite_a_deferral_is_seen() {
    first_caught(Mutation::IgnoresDeferrals, Checker::CommitFollowsVerdict, 1, SEEDS_MUTATED).unwrap();
}

/// A step may still run on its node when the master undoes it. Unless the node runs a job's calls in order, the
/// undo ends first, and what the step creates stays.
#[test]
fn a_jobs_calls_out_of_order_leave_something_behind() {
    let options = Options { ordered_calls: false, ..Options::default() };
    // Rare since a step is ended before its job is given up: the search begins where it was found.
    let summary = run_seeds(10_794, SEEDS_MUTATED, &options, 1);
    println!("seen with seed {:?}", summary.failures.first().map(|report| report.seed));
    let violation = summary.failures.first().and_then(|report| report.violation.clone());
    let seen = violation.map(|violation| violation.checker);
    assert!(
        matches!(seen, Some(Checker::NodesHoldWhatIsConfigured | Checker::GuestRunsOnce)),
        "{seen:?} in {} seeds",
        summary.seeds
    );
}

/// The mutation that the checker is proved with is seen, and by this checker.
fn seen(checker: Checker) {
    seen_from(1, checker);
}

/// The same for what few seeds show: the search begins where it was found when this was written, only to save time.
fn seen_from(seed: u64, checker: Checker) {
    let mut mutations = MUTATIONS.iter().filter(|(_, by)| *by == checker).map(|(mutation, _)| *mutation);
    let mutation: Mutation = mutations.next().expect("every checker has a mutation");
    let report = first_caught(mutation, checker, seed, SEEDS_MUTATED);
    let report =
        report.unwrap_or_else(|| panic!("{checker:?} does not see {mutation:?} in {SEEDS_MUTATED} seeds"));
    println!("{checker:?} sees {mutation:?} with seed {}", report.seed);
}

#[test]
fn two_holders_of_a_lock_are_seen() {
    seen(Checker::ExclusiveLockHasOneHolder);
}

#[test]
fn a_commit_without_verdict_is_seen() {
    seen(Checker::CommitFollowsVerdict);
}

#[test]
fn m9_a_commit_without_the_new_masters_guard_is_seen() {
    seen_from(689, Checker::MasterWasAsked);
}

#[test]
fn a_commit_without_steps_is_seen() {
    seen(Checker::CommitFollowsSteps);
}

#[test]
fn a_post_script_before_the_durable_commit_is_seen() {
    seen(Checker::PostFollowsDurableCommit);
}

#[test]
fn a_lost_result_is_seen() {
    seen(Checker::ResultSurvives);
}

#[test]
fn a_lost_submission_is_seen() {
    seen(Checker::SubmissionSurvives);
}

#[test]
fn a_request_with_two_jobs_is_seen() {
    seen_from(38, Checker::RequestMakesOneJob);
}

#[test]
fn a_call_carried_out_twice_is_seen() {
    seen(Checker::CallTakesEffectOnce);
}

#[test]
fn a_node_that_does_not_wait_for_its_disk_is_seen() {
    // Rare: the search begins where it was found.
    let report = first_caught(Mutation::SyncsNothing, Checker::CallTakesEffectOnce, 2_717, SEEDS_MUTATED);
    println!("seen with seed {}", report.expect("some seed shows it").seed);
}

#[test]
fn r8_a_repeat_in_another_environment_is_seen() {
    seen_from(144, Checker::RepeatHasSameEnvironment);
}

#[test]
fn a_change_by_a_failed_job_is_seen() {
    seen(Checker::FailureChangesNothing);
}

#[test]
fn a_broken_configuration_is_seen() {
    seen_from(58, Checker::ConfigurationHolds);
}

#[test]
fn a_store_that_differs_from_what_is_published_is_seen() {
    seen(Checker::StoreHoldsWhatIsPublished);
}

#[test]
fn two_masters_in_an_epoch_are_seen() {
    seen_from(11, Checker::EpochHasOneMaster);
}

#[test]
fn a_script_under_a_finished_job_is_seen() {
    seen(Checker::NoScriptUnderFinishedJob);
}

#[test]
fn a_lock_of_a_finished_job_is_seen() {
    seen(Checker::FinishedJobHoldsNoLock);
}

#[test]
fn a_guest_on_two_nodes_is_seen() {
    seen_from(9, Checker::GuestRunsOnce);
}

#[test]
fn a_job_without_end_is_seen() {
    seen(Checker::EveryJobEnds);
}

#[test]
fn a_master_that_ends_at_a_nodes_word_is_seen() {
    seen(Checker::MasterGoesOn);
}

#[test]
fn leftovers_on_nodes_are_seen() {
    seen(Checker::NodesHoldWhatIsConfigured);
}

#[test]
fn a_guest_without_its_new_disk_is_seen() {
    seen_from(9, Checker::GuestsHaveTheirDisksOpen);
}

#[test]
fn a_killed_job_that_does_not_stop_is_seen() {
    seen_from(1_134, Checker::KilledJobStops);
}

#[test]
fn a_blocked_job_without_its_locks_is_seen() {
    // It takes a job that was killed and is blocked, and then a dead master: rare, where masters die as often as else.
    let options =
        Options { deaths_permille: 100, mutation: Some(Mutation::ForgetsBlocked), ..Options::default() };
    let summary = run_seeds(2_130, SEEDS_MUTATED, &options, 1);
    let violation = summary.failures.first().and_then(|report| report.violation.clone());
    let seen = violation.map(|violation| violation.checker);
    assert_eq!(seen, Some(Checker::BlockedJobHoldsItsLocks), "in {} seeds", summary.seeds);
    println!("seen with seed {}", summary.failures[0].seed);
}

#[test]
fn a_blocked_job_without_end_is_seen() {
    seen_from(4_749, Checker::BlockedJobEnds);
}

#[test]
fn a_script_that_begins_after_the_end_is_seen() {
    seen_from(37, Checker::NoScriptBeginsAfterEnd);
}

#[test]
fn a_job_that_begins_before_what_it_depends_on_is_seen() {
    seen(Checker::DependenciesWereOver);
}

#[test]
fn a_lower_priority_that_goes_first_is_seen() {
    seen_from(19, Checker::PriorityGoesFirst);
}

#[test]
fn a_job_in_a_drained_queue_is_seen() {
    seen_from(216, Checker::DrainedQueueTakesNothing);
}

#[test]
fn a_job_that_begins_in_a_paused_queue_is_seen() {
    seen_from(146, Checker::PausedQueueStartsNothing);
}

#[test]
fn an_archived_job_that_is_lost_is_seen() {
    seen(Checker::ArchiveKeepsResult);
}

#[test]
fn a_repair_that_leaves_something_is_seen() {
    seen_from(2_648, Checker::RepairLeavesNothing);
}

mod labs {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn post_runs_out_of_order_are_seen() {
        seen_from(2_665, Checker::PostRunsKeepTheirOrder);
    }

    #[test]
    fn a_seed_gives_the_same_run_every_time() {
        for seed in 1..20 {
            let options = Options::default();
            let (one, other) = (run_seed(seed, &options), replay(seed, &options));
            assert_eq!(
                (one.digest, one.events, one.jobs),
                (other.digest, other.events, other.jobs),
                "seed {seed}"
            );
            assert_eq!(other.trace, replay(seed, &options).trace, "seed {seed}");
        }
    }

    #[test]
    fn a_second_run_beside_the_first_is_seen() {
        seen_from(136, Checker::SecondRunWaitsForFirst);
    }

    #[test]
    fn storage_backups_and_rolls_occur_and_keep_every_promise() {
        let mut outcomes = BTreeSet::new();
        for (offsite, seeds) in [(false, SEEDS / 8), (true, SEEDS / 25)] {
            let options = Options { offsite, ..with_storage() };
            let summary = keeps_every_promise(seeds, &options);
            outcomes.extend(summary.outcomes.into_keys());
        }
        let unknown = r#"{"action": "?", "migration": "?"}"#;
        let mut wanted = [
            call_names("volume", &serde_json::from_str::<VolumeCall>(unknown).unwrap_err()),
            call_names("backup", &serde_json::from_str::<BackupCall>(unknown).unwrap_err()),
            call_names("migration", &serde_json::from_str::<MigrationCall>(unknown).unwrap_err()),
        ]
        .concat();
        // The simulator submits no trim and no burn-in. The laws of `core` and the soak test interrupt those.
        let not_simulated =
            ["trim", "write_pattern", "verify_pattern"].map(|call| format!("call volume {call}"));
        // It has no second cluster either. `backup_model` has one, with standby instances.
        let of_standbys =
            ["stage_update", "settle_standby", "forget_standby"].map(|call| format!("call backup {call}"));
        wanted.retain(|name| !not_simulated.contains(name) && !of_standbys.contains(name));
        assert!(wanted.len() >= 26, "{wanted:?}");
        wanted.extend(["mirror start", "host run_scripts", "hand_over"].map(|call| format!("call {call}")));
        let operations = "INSTANCE_SNAPSHOT INSTANCE_ROLLBACK INSTANCE_SNAPSHOT_REMOVE INSTANCE_MIGRATE BACKUP_EXPORT \
                      BACKUP_VERIFY BACKUP_REMOVE NODE_MAINTENANCE CLUSTER_ROLL NODE_ROLL MASTER_FAILOVER \
                      BACKUP_UPLOAD BACKUP_DRILL INSTANCE_RESTORE";
        wanted.extend(operations.split(' ').map(|operation| format!("OP_{operation} success")));
        wanted.retain(|name| !outcomes.contains(name));
        assert!(wanted.is_empty(), "{wanted:?} are missing from {outcomes:#?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn a_missed_post_run_that_is_never_delivered_is_seen() {
        seen_from(173, Checker::MissedPostRunIsDelivered);
    }

    /// Hook rules P1 to P3, and the claims on capacity, while masters and nodes are killed.
    #[test]
    fn p1_placement_keeps_every_promise() {
        let options = Options { placement: true, waits: true, events: 400, ..Options::default() };
        let summary = keeps_every_promise(SEEDS / 4, &options);
        assert!(summary.outcomes["placed after a denial"] >= 5, "{:?}", summary.outcomes);
    }

    /// Hook rules W1 to W6 and B1 to B4, while masters and nodes are killed.
    #[test]
    fn w5_b2_b4_deferral_and_redelivery_keep_every_promise() {
        let options = Options { waits: true, events: 400, ..Options::default() };
        let summary = keeps_every_promise(SEEDS / 4, &options);
        let counts =
            [summary.outcomes["deferred"], summary.outcomes["redelivered"], summary.masters, summary.deaths];
        println!("deferrals, redeliveries, masters and deaths in {} seeds: {counts:?}", summary.seeds);
        assert!(counts.iter().all(|count| *count >= 10), "{counts:?}");
    }

    /// Whatever one node answers, at any time: the master goes on, and jobs on other nodes end.
    #[test]
    fn one_node_that_lies_ends_no_master_and_holds_up_no_other_node() {
        let options = Options { one_lies: true, ..Options::default() };
        let summary = keeps_every_promise(SEEDS / 2, &options);
        let succeeded = summary.outcomes.iter().filter(|(outcome, _)| outcome.ends_with(" success"));
        let succeeded: u64 = succeeded.map(|(_, count)| count).sum();
        assert!(succeeded >= 2 * summary.seeds, "{succeeded} jobs succeeded in {} seeds", summary.seeds);
    }
}
