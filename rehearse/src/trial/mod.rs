//! A trial of hook scripts on recorded cases: do their outcomes differ from those of the deployed scripts, and do they interfere
//! with each other?
//!
//! `process` runs the trial in a separate process. There `scripts` selects the scripts, `decisions` runs them on all cases,
//! `checks` runs them on a few cases, repeatedly and in other orders, `progress` counts those runs, and `messages` describes the
//! findings.

mod answers;
mod checks;
mod decisions;
mod messages;
mod process;
mod progress;
mod scripts;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_core::{
    hooks::{Env, LimitBounds},
    names::NodeName,
    rehearse::{HookCase, Report, ScriptId},
};
use muster_host::{
    error_chain,
    hook_scan::{ScanError, ScriptCopy, limits_of},
};
use serde::{Deserialize, Serialize};

use self::decisions::Decisions;
pub use self::process::RunningTrial;
pub(crate) use self::process::{ARGUMENT, serve};
use crate::{
    protocol::{ExtraFile, Overlay, Script, Setup},
    rehearsal::{RehearsalError, ScratchMachine, WorkerProgram},
    worker,
};

/// A script that takes longer than this on a copy of the machine is ended there: there may be a thousand cases.
const TIME_MAX: Duration = Duration::from_secs(60);
/// The same where scripts run again and again, in other orders.
const WORK_TIME_MAX: Duration = Duration::from_secs(20);
/// Cases that go into one rehearsal: each script there has its whole environment with it.
const CASES_MAX: usize = 200;
/// Where the copies have files that a variable names.
const FILES_DIR: &str = "/run/muster-rehearsal";
/// The same for the cluster's facts.
const DATA_DIR: &str = "/run/muster-rehearsal/data";

/// The locations of a node's hook directories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookDirs {
    pub own: PathBuf,
    /// The cluster's set, which is merged in.
    pub set: Option<PathBuf>,
    /// The copies of former masters' scripts, which are merged in too.
    pub copies: Vec<ScriptCopy>,
}

/// A case on one of its nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeCase {
    pub case: HookCase,
    pub node: NodeName,
}

/// The directory of the cluster's facts (`GANETI_DATA_DIR`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum DataDir {
    /// On this node.
    Own(PathBuf),
    /// Its files, where this machine is no node.
    Recorded(BTreeMap<String, String>),
}

/// The scripts to try, and the cases to try them on.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Trial {
    pub hooks: HookDirs,
    /// Those that are in use, where others are tried and this machine has them.
    pub in_use: Option<HookDirs>,
    /// Only this script, as `DIRECTORY/NAME`, or as `NAME` for every directory.
    pub only: Option<String>,
    /// The newest first.
    pub cases: Vec<NodeCase>,
    pub data_dir: DataDir,
    /// What is laid over the machine before.
    pub overlays: Vec<Overlay>,
    /// Paths that may differ, with all below them.
    pub ignored: Vec<PathBuf>,
    /// Reports what each script answers, and compares nothing.
    pub answers_only: bool,
    /// With `answers_only`, the scripts that have timed out too often in earlier trials, as `DIRECTORY/NAME`.
    pub given_up: Vec<String>,
}

/// The reason why scripts could not be tried, in a form that can cross processes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum TrialError {
    #[error("no script {0} runs in these cases")]
    NoScript(String),
    /// The machine does not do what is needed.
    #[error("{0}")]
    Impossible(String),
    #[error("the rehearsal's process was killed or ran out of memory")]
    Killed,
}

impl From<ScanError> for TrialError {
    fn from(error: ScanError) -> Self {
        TrialError::Impossible(error_chain(&error))
    }
}

impl From<RehearsalError> for TrialError {
    fn from(error: RehearsalError) -> Self {
        TrialError::Impossible(error_chain(&error))
    }
}

/// The scripts of a trial, each with the case that it runs on.
#[derive(Debug)]
struct Scripts {
    all: Vec<Script>,
    time_max: Duration,
}

impl Scripts {
    fn new(time_max: Duration) -> Self {
        Scripts { all: Vec::new(), time_max }
    }

    fn add(&mut self, trial: &Trial, path: &Path, on: &NodeCase) -> ScriptId {
        self.all.push(trial.script(path, on, self.time_max));
        ScriptId(self.all.len() - 1)
    }
}

impl Trial {
    /// Tries the scripts; `tell` hears of everything as it is found.
    fn run(&self, mut tell: impl FnMut(Report)) -> Result<(), TrialError> {
        let tried = scripts::tried(self)?;
        let begin = |scripts: Scripts| {
            let setup = Setup { overlays: self.overlays.clone(), files: self.data_files() };
            ScratchMachine::begin(&WorkerProgram::own(worker::ARGUMENT), setup, scripts.all)
        };
        if self.answers_only {
            return answers::run(self, &tried, begin, &mut tell);
        }
        let mut scripts = Scripts::new(WORK_TIME_MAX);
        let work = checks::plan(self, &tried, &mut scripts)?;
        let for_work = begin(scripts)?;
        tell(Report::Begun {
            scripts: tried.iter().map(|script| script.name()).collect(),
            missing: for_work.missing().to_vec(),
        });
        let mut decisions = Decisions::new(&tried, self.cases.len());
        for cases in self.cases.chunks(CASES_MAX) {
            let mut scripts = Scripts::new(TIME_MAX);
            let items = decisions::plan(self, &tried, cases, &mut scripts);
            if !items.is_empty() {
                decisions.run(&items, &mut begin(scripts)?, &mut tell)?;
            }
            decisions.passed(cases.len(), &mut tell);
        }
        decisions.end(&mut tell);
        checks::run(self, &work, for_work, &mut tell)
    }

    /// The cluster's facts, where the copies have to have them from the recording.
    fn data_files(&self) -> Vec<ExtraFile> {
        let DataDir::Recorded(files) = &self.data_dir else { return Vec::new() };
        let file = |(name, text): (&String, &String)| ExtraFile {
            at: Path::new(DATA_DIR).join(name),
            mode: 0o644,
            bytes: text.clone().into_bytes(),
        };
        files.iter().map(file).collect()
    }

    /// A script as it runs on a case, but for what only earnest has.
    fn script(&self, path: &Path, on: &NodeCase, time_max: Duration) -> Script {
        let policy = &on.case.policy;
        let bounds =
            LimitBounds { warn_ms: policy.warn_ms, kill_ms: policy.kill_ms, max_ms: policy.timeout_max_ms };
        let kill_ms = limits_of(path, bounds).kill_ms;
        let files: BTreeMap<&String, PathBuf> = on
            .case
            .files
            .keys()
            .map(|variable| (variable, Path::new(FILES_DIR).join(variable.to_ascii_lowercase())))
            .collect();
        let named = files.iter().fold(Env::new(), |env, (name, at)| env.set(name, at.display().to_string()));
        let data_dir = match &self.data_dir {
            DataDir::Own(dir) => dir.display().to_string(),
            DataDir::Recorded(_) => DATA_DIR.to_owned(),
        };
        let env = on.case.env.clone().with(named).on_node(on.node.as_str(), Some(&data_dir));
        let file = |(variable, at): (&String, PathBuf)| ExtraFile {
            at,
            mode: 0o600,
            bytes: on.case.files[variable].clone().into_bytes(),
        };
        Script {
            path: path.to_owned(),
            env: env.for_script(kill_ms),
            host_name: on.node.to_string(),
            time_max: Duration::from_millis(kill_ms).min(time_max),
            files: files.into_iter().map(file).collect(),
        }
    }
}
