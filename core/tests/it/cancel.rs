//! A cancel at every point: either it is refused and the job does what was asked, or nothing is changed.

use muster_core::engine::{Ending, Input, Outcome, WaitReason};

use crate::drive::{Drive, Faults, Interrupt, JOB, cases};

#[test]
fn a_cancel_at_every_point_is_refused_or_changes_nothing() {
    cancel_everywhere(Interrupt::Cancel);
}

fn cancel_everywhere(interrupt: Interrupt) {
    let (mut refused, mut followed) = (0, 0);
    for case in cases() {
        for point in 0.. {
            let faults = Faults { interrupt: Some((point, interrupt)), ..Faults::default() };
            let drive = Drive::run(&case, faults);
            if !drive.interrupted {
                break;
            }
            if drive.cancel_refused.is_some() {
                drive.assert_done();
                refused += 1;
            } else {
                assert_eq!(drive.outcome(), &Outcome::Canceled, "{} point {point}", case.name);
                drive.assert_unchanged();
                followed += 1;
            }
        }
    }
    assert!(refused > 20 && followed > 100, "{refused} refused, {followed} followed");
}

#[test]
fn a_waiting_job_is_canceled_at_once() {
    for case in cases() {
        let mut drive = Drive::new(&case, Faults::default());
        drive.engine.set_paused(true);
        drive.submit(JOB, case.op.clone(), case.context.clone());
        assert_eq!(drive.engine.wait_reason(JOB), Some(WaitReason::Paused), "{}", case.name);
        assert_eq!(drive.engine.cancel_refused(JOB), None);
        drive.handle(Input::Cancel(JOB));
        assert_eq!(drive.job().ending(), Some(Ending::Canceled), "{}", case.name);
        assert!(drive.job().is_unlocked(), "{}", case.name);
        drive.assert_unchanged();
    }
}

mod long {
    use super::*;

    #[test]
    fn a_cancel_is_remembered_by_a_restarted_master() {
        cancel_everywhere(Interrupt::CancelAndRestart);
    }
}
