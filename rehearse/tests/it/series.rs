//! Scripts that share a sandbox: each has its own input and output, and none sees what another has left.

use std::time::Duration;

use muster_core::rehearse::{Answer, TIMEOUTS_MAX};
use muster_rehearse::{ExtraFile, Failure, ScratchMachine, Script, ScriptRun, Setup};

use crate::support::{Place, Privileges, program, rights, script};

const INPUT: &str = "/run/muster-test/input";

/// Runs a script so many times, each time with its index in the file [`INPUT`].
fn run_series(
    rights: Privileges,
    body: &str,
    count: usize,
    time_max: Duration,
) -> Vec<Result<ScriptRun, Failure>> {
    let template = script(body);
    let setup = Setup { files: template.files.clone(), ..Setup::default() };
    let mut machine = ScratchMachine::begin(&program(rights), setup, Vec::new()).unwrap();
    let with_input = |index: usize| {
        let input = ExtraFile { at: INPUT.into(), mode: 0o600, bytes: index.to_string().into_bytes() };
        Script { files: vec![input], time_max, ..template.clone() }
    };
    let mut results = Vec::new();
    let scripts = (0..count).map(with_input).collect();
    machine.run_in_series(scripts, |index, result| results.push((index, result))).unwrap();
    results.sort_by_key(|(index, _)| *index);
    assert_eq!(Vec::from_iter(results.iter().map(|(index, _)| *index)), Vec::from_iter(0..count));
    results.into_iter().map(|(_, result)| result).collect()
}

#[test]
fn scripts_that_only_read_share_a_sandbox_and_have_their_own_input_and_output() {
    for rights in rights() {
        let body = format!("cat {INPUT} 2>/dev/null; echo $$ >&2");
        let mut process_ids = Vec::new();
        for (index, result) in run_series(rights, &body, 24, Duration::from_secs(60)).into_iter().enumerate()
        {
            let run = result.unwrap();
            assert_eq!((run.run.answer, run.stdout.text()), (Answer::Exit(0), index.to_string()));
            process_ids.push(run.stderr.text());
        }
        // The first script of each sandbox has the same process ID.
        assert!(process_ids.iter().any(|id| *id != process_ids[0]), "{rights:?}: {process_ids:?}");
    }
}

#[test]
fn no_script_sees_what_an_earlier_one_has_left() {
    for rights in rights() {
        let place = Place::new(rights);
        let before = place.listing();
        for body in [
            "[ ! -e new ] && echo x >new",
            "[ -e gone ] && rm gone",
            "[ ! -e hidden ] && echo x >/proc/self/cwd/hidden",
            "[ ! -e /dev/shm/new ] && echo x >/dev/shm/new",
            // A process that stays behind holds the lock.
            "exec 9<lock; flock -n 9 || exit 1; sleep 100 &",
        ] {
            for result in run_series(rights, &place.script(body), 12, Duration::from_secs(60)) {
                assert_eq!(result.unwrap().run.answer, Answer::Exit(0), "{rights:?}: {body}");
            }
        }
        assert_eq!(place.listing(), before);
    }
}

#[test]
fn a_script_that_keeps_timing_out_is_given_up() {
    let results = run_series(rights()[0], "exec sleep 100", 40, Duration::from_millis(100));
    let given_up = results.iter().filter(|result| **result == Err(Failure::GivenUp)).count();
    let timed_out = results.iter().flatten().filter(|run| run.run.answer == Answer::TimeLimit).count();
    assert_eq!(given_up + timed_out, 40);
    // Up to four series run at a time.
    let least = usize::try_from(TIMEOUTS_MAX).unwrap();
    assert!((least..least + 4).contains(&timed_out), "{timed_out}");
}
