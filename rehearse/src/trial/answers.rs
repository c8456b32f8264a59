//! Runs each script once on each case, and reports its answer. The master audits instances and rehearses the loss of a node
//! with these.

use std::path::Path;

use muster_core::{
    hooks::{ScriptOutcome, ScriptResult},
    names::NodeName,
    rehearse::{Outside, Report},
    text::listed_some,
};

use super::{NodeCase, Scripts, TIME_MAX, Trial, TrialError, messages::outside_words, scripts::TriedScript};
use crate::{
    failure::Failure,
    protocol::ScriptRun,
    rehearsal::{RehearsalError, ScratchMachine},
};

/// The runs of one request to the worker. Each carries its whole environment and its files.
const RUNS_MAX: usize = 400;
/// The most missing resources that are named for one run.
const OUTSIDE_NAMED_MAX: usize = 3;

/// A script on a case.
struct WantedAnswer<'a> {
    on: &'a NodeCase,
    /// As `DIRECTORY/NAME`.
    name: String,
    path: &'a Path,
    origin: Option<NodeName>,
}

pub(super) fn run(
    trial: &Trial,
    tried: &[TriedScript],
    begin: impl Fn(Scripts) -> Result<ScratchMachine, RehearsalError>,
    tell: &mut impl FnMut(Report),
) -> Result<(), TrialError> {
    let mut all = Vec::new();
    for on in &trial.cases {
        for script in tried.iter().filter(|script| script.directory == on.case.directory) {
            let Some(path) = &script.path else { continue };
            let origin =
                trial.hooks.copies.iter().find(|copy| copy.path() == *path).map(|copy| copy.origin.clone());
            let wanted = WantedAnswer { on, name: script.name(), path, origin };
            if trial.given_up.contains(&wanted.name) {
                tell(wanted.report(Err(Failure::GivenUp)));
            } else {
                all.push(wanted);
            }
        }
    }
    if all.is_empty() {
        return Ok(());
    }
    let mut machine = begin(Scripts::new(TIME_MAX))?;
    let scripts = tried.iter().map(TriedScript::name).collect();
    tell(Report::Begun { scripts, missing: machine.missing().to_vec() });
    for batch in all.chunks(RUNS_MAX) {
        let scripts = batch.iter().map(|wanted| trial.script(wanted.path, wanted.on, TIME_MAX)).collect();
        machine.run_in_series(scripts, |index, ended| tell(batch[index].report(ended)))?;
    }
    Ok(())
}

impl WantedAnswer<'_> {
    fn report(&self, ended: Result<ScriptRun, Failure>) -> Report {
        let mut script = ScriptResult {
            name: self.name.clone(),
            outcome: ScriptOutcome::Lost,
            duration_ms: 0,
            stdout: Default::default(),
            stderr: Default::default(),
            notes: Vec::new(),
            same_as: None,
            origin: self.origin.clone(),
        };
        let obstacle = match ended {
            Ok(ended) => {
                script.outcome = ended.outcome();
                script.stdout = ended.stdout;
                script.stderr = ended.stderr;
                // The sandbox has the time of day.
                let lacking = ended.run.outside.iter().filter(|outside| **outside != Outside::Clock);
                listed_some(lacking.map(outside_words), OUTSIDE_NAMED_MAX)
                    .map(|list| format!("it needs {list}"))
            }
            Err(failure) => Some(failure.to_string()),
        };
        Report::Answer {
            job: self.on.case.job,
            script: Box::new(script),
            is_blind: obstacle.is_some(),
            obstacle: obstacle.unwrap_or_default(),
        }
    }
}
