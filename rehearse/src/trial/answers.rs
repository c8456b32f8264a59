//! Runs each script once on each case, and reports its answer. The master rehearses the loss of a node with these.

use muster_core::{
    hooks::{ScriptOutcome, ScriptResult},
    rehearse::{Outside, Report, State},
};

use super::{CASES_MAX, Scripts, TIME_MAX, Trial, TrialError, scripts::TriedScript};
use crate::rehearsal::{RehearsalError, ScratchMachine};

pub(super) fn run(
    trial: &Trial,
    tried: &[TriedScript],
    begin: impl Fn(Scripts) -> Result<ScratchMachine, RehearsalError>,
    tell: &mut impl FnMut(Report),
) -> Result<(), TrialError> {
    for cases in trial.cases.chunks(CASES_MAX) {
        let (mut scripts, mut wanted, mut labels) = (Scripts::new(TIME_MAX), Vec::new(), Vec::new());
        for on in cases {
            for script in tried.iter().filter(|it| it.directory == on.case.directory) {
                let Some(path) = &script.path else { continue };
                wanted.push((scripts.add(trial, path, on), State::default()));
                labels.push((on.case.job, script.name()));
            }
        }
        if wanted.is_empty() {
            continue;
        }
        begin(scripts)?.run_each(&wanted, |place, ended| {
            let (job, name) = labels[place].clone();
            let (outcome, stdout, stderr, is_blind) = match ended {
                Ok(run) => {
                    let is_blind = run.run.outside.iter().any(|what| *what != Outside::Clock);
                    (run.outcome(), run.stdout, run.stderr, is_blind)
                }
                Err(_) => (ScriptOutcome::Lost, Default::default(), Default::default(), true),
            };
            let script = ScriptResult {
                name,
                outcome,
                duration_ms: 0,
                stdout,
                stderr,
                notes: Vec::new(),
                same_as: None,
            };
            tell(Report::Answer { job, script: Box::new(script), is_blind });
        })?;
    }
    Ok(())
}
