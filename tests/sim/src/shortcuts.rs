//! Instant admission and placement, for the runs that prove a checker with a planted fault.
//!
//! Those faults are in a job's later phases, and few seeds reach them. The shortcuts draw no random numbers,
//! so a change to these early phases leaves the recorded seeds valid. All other runs simulate both in full.

use muster_core::{
    engine::{Admitted, CallId, CallStep, Effect, Input, Job, JobPhase, PlacingStep, Stage},
    hooks::{HookResult, NodeAnswer, NodeReport},
};
use muster_master::driver::Command;

use crate::{Options, process::SimDriver};

pub(crate) fn apply_to(options: &Options) -> bool {
    (options.mutation.is_some() || !options.ordered_calls) && !options.placement
}

/// Whether [`take`] has answered an effect before its release.
pub(crate) fn is_answered(effect: &Effect) -> bool {
    matches!(effect, Effect::Admit { .. })
        || matches!(effect, Effect::RunHooks(call) if call.id.step == CallStep::Place)
}

/// Answers for all jobs that wait for admission or for the placement scripts.
pub(crate) fn take(driver: &mut SimDriver) {
    loop {
        let answers = Vec::from_iter(driver.engine().jobs().filter_map(answer));
        // The engine drops the admission of a job that still waits for another job.
        let if_all_stale = driver.engine().stale_answers() + answers.iter().map(|_| 1).sum::<u64>();
        answers.into_iter().for_each(|input| driver.handle(Command::Input(input)));
        if driver.engine().stale_answers() == if_all_stale {
            return;
        }
    }
}

fn answer(job: &Job) -> Option<Input> {
    if matches!(job.phase, JobPhase::Waiting) && job.submission.context.awaits_admission {
        return Some(Input::Admitted(job.id(), Ok(Admitted::as_is(job.submission.op.clone()))));
    }
    let Stage::Placing(PlacingStep::Scripts { .. }) = job.stage()? else { return None };
    let id = CallId { job: job.id(), step: CallStep::Place, attempt: job.placement.as_ref()?.calls };
    let (node, answer) = (job.masters.last()?.clone(), NodeAnswer::Answered(HookResult::default()));
    Some(Input::HooksAnswered(id, NodeReport { node, answer, duration_ms: 0 }))
}
