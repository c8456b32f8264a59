//! Runs the scripts of a hook directory in order and reports each result as it becomes available (hook rules D1, D5,
//! R2, R3).

mod copies;
mod only;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use muster_core::hooks::{
    Class, Env, HookPhase, HookPolicy, HookResult, LimitBounds, OnError, ScriptMode, ScriptOutcome,
    ScriptResult, Skipped,
};
use muster_core::ops::is_master_only;
use muster_host::hook_scan::ScriptCopy;
use muster_host::{FileError, HookStoreError, PreparedProcess, error_chain};
use muster_node::CallId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::copies::{HeldCopies, HookCopies};
use crate::directory_name::DirectoryName;
use crate::extras::{Budget, Extras, GlobalRequest};
use crate::hookset::{HookSets, SetInUse};
use crate::output::{CallOutput, OutputStore, Retention};
use crate::run_files::RunFiles;
use crate::scan::{self, Decision, ListedDirectory, ScanError};
use crate::script::{self, FinishedScript, RunWatch, ScriptError, ScriptRun};

pub(crate) use only::ScriptUnavailable;

/// A script whose output passes this is ended and failed (X4).
pub const OUTPUT_BYTES_MAX_DEFAULT: u64 = 256 << 20;

/// The locations of a node's hooks and their output, and the output's retention.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunnerConfig {
    /// The directory of hook directories.
    pub hooks_dir: PathBuf,
    /// Where the cluster's own hook set is; none for a runner of hooks_dir alone.
    pub sets_dir: Option<PathBuf>,
    /// Where output is kept; created when first needed.
    pub output_dir: PathBuf,
    pub retention: Retention,
    /// Bound of one script's output, both streams together.
    pub output_bytes_max: u64,
}

impl RunnerConfig {
    /// The defaults for these directories.
    pub fn new(hooks_dir: PathBuf, output_dir: PathBuf) -> Self {
        RunnerConfig {
            hooks_dir,
            sets_dir: None,
            output_dir,
            retention: Retention::default(),
            output_bytes_max: OUTPUT_BYTES_MAX_DEFAULT,
        }
    }
}

/// The caller's request for a hook run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HookRequest {
    pub directory: DirectoryName,
    /// Every variable but `HOOK_KILL_TIMEOUT_S`, which is each script's own.
    pub env: Env,
    /// What holds in the directory.
    pub policy: HookPolicy,
    /// What runs or is there beside it.
    pub extras: Extras,
}

impl HookRequest {
    /// One directory, and nothing beside it.
    pub fn new(directory: DirectoryName, env: Env, policy: HookPolicy) -> Self {
        HookRequest { directory, env, policy, extras: Extras::default() }
    }
}

/// A directory as it was read.
#[derive(Debug, Serialize, Deserialize)]
struct PlannedDirectory {
    name: DirectoryName,
    decision: Decision,
    /// Set for a global one.
    global: Option<GlobalRequest>,
}

impl PlannedDirectory {
    /// A script's or entry's name in the run: one of a global directory is named with it.
    fn name_of(&self, entry: &str) -> String {
        match self.global {
            Some(_) => format!("{}/{entry}", self.name.as_str()),
            None => entry.to_owned(),
        }
    }
}

/// A snapshot of a hook directory, read once for one run (D6).
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    /// In the order in which they run.
    directories: Vec<PlannedDirectory>,
    /// The set whose directory of the same name is merged in.
    set: Option<PathBuf>,
    /// The working trees of the copies, if any of the scripts is one.
    #[serde(default)]
    trees: Vec<PathBuf>,
    /// How many of the run's scripts were begun already, and how long it has taken.
    begun: usize,
    spent: Duration,
    /// Keeps that set and those trees for as long as the run goes on.
    #[serde(skip)]
    in_use: Vec<Arc<SetInUse>>,
    failure: Option<String>,
    global_post_absent: bool,
}

impl Plan {
    /// The locks that keep the plan's set and trees from being removed.
    pub(crate) fn in_use(&self) -> Vec<Arc<SetInUse>> {
        self.in_use.clone()
    }

    /// Takes hold of the plan's set and trees, in a process that got the plan from another.
    ///
    /// # Errors
    /// When one is not there any more.
    pub(crate) fn hold_set(&mut self) -> io::Result<()> {
        for path in self.set.iter().chain(&self.trees) {
            let Some(held) = SetInUse::hold(path)? else {
                let text = format!("the hook set {} no longer exists", path.display());
                return Err(io::Error::new(io::ErrorKind::NotFound, text));
            };
            self.in_use.push(Arc::new(held));
        }
        Ok(())
    }

    /// The result, where no script would run: nothing is to be journaled then. The plan itself otherwise.
    pub fn result_or_scripts(self) -> Result<HookResult, Box<Plan>> {
        if self.has_scripts() { Err(Box::new(self)) } else { Ok(self.without_scripts()) }
    }

    /// The scripts' names in the run, in order.
    pub(crate) fn scripts(&self) -> Vec<String> {
        let names = |directory: &PlannedDirectory| -> Vec<String> {
            directory.decision.scripts.iter().map(|script| directory.name_of(&script.name)).collect()
        };
        self.directories.iter().flat_map(names).collect()
    }

    fn has_scripts(&self) -> bool {
        self.directories.iter().any(|directory| !directory.decision.scripts.is_empty())
    }

    fn has_copies(&self) -> bool {
        let mut scripts = self.directories.iter().flat_map(|directory| &directory.decision.scripts);
        scripts.any(|script| script.copy.is_some())
    }

    /// What is known before the first script runs.
    fn without_scripts(&self) -> HookResult {
        let skipped = self.directories.iter().flat_map(|directory| {
            let named =
                |entry: &Skipped| Skipped { name: directory.name_of(&entry.name), reason: entry.reason };
            directory.decision.skipped.iter().map(named)
        });
        HookResult {
            scripts: Vec::new(),
            skipped: skipped.collect(),
            failure: self.failure.clone(),
            global_post_absent: self.global_post_absent,
        }
    }
}

/// The outcome of running a plan.
pub enum RunPart {
    Whole(HookResult),
    /// A script left processes behind, which this process has adopted. Another one is to run the rest, so that whoever is to
    /// be ended with a later script can be told from them (X7, X8).
    LeftBehind(Plan),
}

fn read_plan(hooks_dir: &Path, set: Option<&Path>, copies: &[ScriptCopy], request: &HookRequest) -> Plan {
    let mut plan = Plan { set: set.map(Path::to_owned), ..Plan::default() };
    let scan = |name: &DirectoryName| {
        let (own, cluster) = (hooks_dir.join(name.as_str()), set.map(|set| set.join(name.as_str())));
        if request.extras.with_copies || is_master_only(name.as_str()) {
            scan::scan_with_copies(&own, cluster.as_deref(), copies)
        } else {
            scan::scan_both(&own, cluster.as_deref())
        }
    };
    plan_directories(&mut plan, request, scan);
    plan
}

/// Reads what a request wants run; a directory that can't be read is a failure, and the others run.
fn plan_directories(
    plan: &mut Plan,
    request: &HookRequest,
    scan: impl Fn(&DirectoryName) -> Result<Decision, ScanError>,
) {
    let mut add = |name: &DirectoryName, global: Option<&GlobalRequest>| match scan(name) {
        Ok(decision) => {
            plan.directories.push(PlannedDirectory { name: name.clone(), decision, global: global.cloned() });
        }
        Err(error) => drop(plan.failure.get_or_insert(error_chain(&error))),
    };
    let Extras { global, effects, only_global, .. } = &request.extras;
    let is_before = global.as_ref().is_some_and(|global| global.phase == HookPhase::Pre);
    if is_before {
        global.iter().chain(effects).for_each(|it| add(&it.directory, Some(it)));
    }
    if !only_global {
        add(&request.directory, None);
    }
    if !is_before {
        effects.iter().chain(global).for_each(|it| add(&it.directory, Some(it)));
    }
    if global.is_some() {
        let is_absent = |it: &GlobalRequest| {
            it.directory
                .in_phase(HookPhase::Post)
                .is_some_and(|post| scan(&post).is_ok_and(|found| found == Decision::default()))
        };
        plan.global_post_absent = global.iter().chain(effects).all(is_absent);
    }
}

/// An error creating a [`HookRunner`].
#[derive(Debug, thiserror::Error)]
#[error("{what} is not usable as a path")]
pub struct RunnerError {
    what: &'static str,
    #[source]
    source: io::Error,
}

impl RunnerError {
    pub(crate) fn new(what: &'static str, source: io::Error) -> Self {
        RunnerError { what, source }
    }
}

/// An error reading a directory for a run or a listing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error("cannot use the cluster's hook set")]
    Set(#[from] HookStoreError),
}

fn held(sets: Option<&HookSets>) -> Result<Option<SetInUse>, HookStoreError> {
    sets.map_or(Ok(None), HookSets::hold_current)
}

/// The runner that runs and lists the hooks of one node.
#[derive(Debug)]
pub struct HookRunner {
    hooks_dir: PathBuf,
    sets: Option<Arc<HookSets>>,
    copies: Option<Arc<HookCopies>>,
    output: Arc<OutputStore>,
    output_bytes_max: u64,
}

impl HookRunner {
    /// A runner; `_process` shows that scripts will get the right umask.
    ///
    /// # Errors
    /// When a path is empty.
    pub fn new(_process: PreparedProcess, config: RunnerConfig) -> Result<Self, RunnerError> {
        let absolute = |what, path| script::absolute(path).map_err(|source| RunnerError::new(what, source));
        Ok(HookRunner {
            hooks_dir: absolute("hooks_dir", config.hooks_dir)?,
            sets: match config.sets_dir {
                Some(dir) => Some(Arc::new(HookSets::new(absolute("sets_dir", dir)?))),
                None => None,
            },
            copies: None,
            output: OutputStore::new(absolute("output_dir", config.output_dir)?, config.retention),
            output_bytes_max: config.output_bytes_max,
        })
    }

    /// Makes it run and list these copies too.
    pub(crate) fn with_copies(self, copies: Arc<HookCopies>) -> Self {
        HookRunner { copies: Some(copies), ..self }
    }

    fn listed_copies(&self) -> Arc<Vec<ScriptCopy>> {
        self.copies.as_ref().map(|copies| copies.listed()).unwrap_or_default()
    }

    /// The directory of hook directories.
    pub fn hooks_dir(&self) -> &std::path::Path {
        &self.hooks_dir
    }

    /// Changes how much output is kept, from the end of the next run on.
    pub(crate) fn set_retention(&self, retention: Retention) {
        self.output.set_retention(retention);
    }

    /// What a runner of another process needs to run a plan of this one; it deletes no output, which is this one's part.
    pub(crate) fn config_for_supervisor(&self) -> RunnerConfig {
        RunnerConfig {
            hooks_dir: self.hooks_dir.clone(),
            sets_dir: None,
            output_dir: self.output.root().to_owned(),
            retention: Retention::ALL,
            output_bytes_max: self.output_bytes_max,
        }
    }

    /// Makes the directory of a new run. Blocks.
    pub(crate) fn create_output(&self, call: &CallId) -> Result<CallOutput, FileError> {
        self.output.create(call)
    }

    /// Spares the output of a call that another process runs, until the value is closed or dropped.
    pub(crate) fn spare_output(&self, call: &CallId) -> CallOutput {
        self.output.spare(call)
    }

    /// Where a call's output goes.
    pub fn output_dir(&self, call: &CallId) -> PathBuf {
        self.output.directory_of(call)
    }

    /// Every hook directory with what would run, and what would not and why. Blocks.
    ///
    /// # Errors
    /// When `hooks_dir` or the cluster's set exists and can't be read.
    pub fn list(&self) -> Result<Vec<ListedDirectory>, PlanError> {
        let set = held(self.sets.as_deref())?;
        Ok(scan::list(&self.hooks_dir, set.as_ref().map(SetInUse::path), &self.listed_copies())?)
    }

    /// Deletes output that is too old or too much. Blocks; also done by itself as runs end.
    ///
    /// # Errors
    /// When the files can't be read or deleted.
    pub fn prune(&self) -> Result<(), FileError> {
        self.output.prune(std::time::SystemTime::now())
    }

    /// Reads the directories of a run: the node's own, those of the set which is in use at this moment, and the copies.
    pub async fn plan(&self, request: &HookRequest) -> Plan {
        let (hooks_dir, sets, request) = (self.hooks_dir.clone(), self.sets.clone(), request.clone());
        let (copies, listed) = (self.copies.clone(), self.listed_copies());
        let read = tokio::task::spawn_blocking(move || {
            let set = held(sets.as_deref())?;
            let set_dir = set.as_ref().map(SetInUse::path);
            let mut plan = read_plan(&hooks_dir, set_dir, &listed, &request);
            if let Some(copies) = copies
                && plan.has_copies()
            {
                // Only a run that uses copies pays for updating their trees. The list may have changed by then.
                let HeldCopies { scripts, trees } = copies.hold();
                plan = read_plan(&hooks_dir, set_dir, &scripts, &request);
                plan.trees = trees.iter().map(|tree| tree.path().to_owned()).collect();
                plan.in_use = trees;
            }
            plan.in_use.extend(set.map(Arc::new));
            Ok::<_, PlanError>(plan)
        });
        let failure = match read.await {
            Ok(Ok(plan)) => return plan,
            Ok(Err(error)) => error_chain(&error),
            Err(error) => error_chain(&error),
        };
        Plan { failure: Some(failure), ..Plan::default() }
    }

    /// Runs a plan's scripts in order, for as long as this process can tell whose processes are whose. To be awaited by a task
    /// that no connection owns, in a process that may block: if this future is dropped, the running script goes on unwatched.
    pub async fn run<W: RunWatch>(
        &self,
        mut plan: Plan,
        call: &CallId,
        request: &HookRequest,
        watch: &W,
        cancel: &CancellationToken,
    ) -> RunPart {
        let mut result = plan.without_scripts();
        if !plan.has_scripts() {
            return RunPart::Whole(result);
        }
        let begin = Instant::now().checked_sub(plan.spent).unwrap_or_else(Instant::now);
        let failure = |failure: String| HookResult { failure: Some(failure), ..result.clone() };
        let output = match self.output.open(call) {
            Ok(output) => output,
            Err(error) => return RunPart::Whole(failure(error_chain(&error))),
        };
        let (_files, files_env) = match RunFiles::make(output.path(), call, &request.extras.files) {
            Ok(made) => made,
            Err(error) => {
                return RunPart::Whole(failure(format!("cannot create a file for the scripts: {error}")));
            }
        };
        let set = plan.set.clone();
        let mut run = RunInProgress {
            begin,
            request,
            set: set.as_deref(),
            files_env,
            output: &output,
            watch,
            cancel,
            number: plan.begun,
        };
        for index in 0..plan.directories.len() {
            match self.run_directory(&mut plan.directories[index], &mut run, &mut result).await {
                Next::Directory => {}
                Next::End => break,
                Next::Supervisor => {
                    let begun = run.number;
                    // What ran is not in the plan any more.
                    if plan.has_scripts() {
                        return RunPart::LeftBehind(Plan { begun, spent: begin.elapsed(), ..plan });
                    }
                }
            }
        }
        output.close();
        RunPart::Whole(result)
    }

    /// Runs one directory, and takes out of it what ran; what comes next.
    async fn run_directory<W: RunWatch>(
        &self,
        directory: &mut PlannedDirectory,
        run: &mut RunInProgress<'_, W>,
        result: &mut HookResult,
    ) -> Next {
        let scripts = std::mem::take(&mut directory.decision.scripts);
        let global = directory.global.as_ref();
        let policy = global.map_or(&run.request.policy, |global| &global.policy);
        let changes = global.map(|global| global.env.clone()).unwrap_or_default();
        let env = run.request.env.clone().with(changes).with(run.files_env.clone());
        let budget = Budget::of(policy, run.begin);
        let mut scripts = scripts.into_iter();
        while let Some(script) = scripts.next() {
            let name = directory.name_of(&script.name);
            if run.cancel.is_cancelled() {
                // Else a run that was ended between two scripts would look like one that passed.
                result.failure = Some(format!("the run was canceled before {name}"));
                return Next::End;
            }
            if let Some(budget) = budget.filter(Budget::is_used_up) {
                let script = budget.not_begun(&name);
                run.watch.ended(&script);
                result.scripts.push(script);
                continue;
            }
            run.number += 1;
            let root = run.set.filter(|_| script.from_cluster).unwrap_or(&self.hooks_dir);
            let copy = script.copy.as_ref();
            let path =
                copy.map_or_else(|| root.join(directory.name.as_str()).join(&script.name), ScriptCopy::path);
            let place = ScriptPlace { name: &name, path, copy, env: &env, policy, budget };
            match self.run_one(place, run).await {
                Ok(FinishedScript { result: script, has_left_orphans }) => {
                    run.watch.ended(&script);
                    let is_ended = script.outcome == ScriptOutcome::Ended;
                    let is_last = ends_directory(&script, policy);
                    result.scripts.push(script);
                    if is_ended {
                        return Next::End;
                    }
                    directory.decision.scripts =
                        if is_last { Vec::new() } else { scripts.as_slice().to_vec() };
                    if has_left_orphans {
                        return Next::Supervisor;
                    }
                    if is_last {
                        return Next::Directory;
                    }
                }
                Err(error) => {
                    result.failure = Some(error_chain(&error));
                    return Next::End;
                }
            }
        }
        Next::Directory
    }

    async fn run_one<W: RunWatch>(
        &self,
        place: ScriptPlace<'_>,
        run: &RunInProgress<'_, W>,
    ) -> Result<FinishedScript, ScriptError> {
        let Some(copy) = place.copy else { return self.start_script(place, run).await };
        let mut finished = match copies::unusable(copy, place.name) {
            Some(result) => FinishedScript { result, has_left_orphans: false },
            None => self.start_script(place, run).await?,
        };
        copies::mark(copy, &mut finished.result);
        Ok(finished)
    }

    async fn start_script<W: RunWatch>(
        &self,
        place: ScriptPlace<'_>,
        run: &RunInProgress<'_, W>,
    ) -> Result<FinishedScript, ScriptError> {
        let HookPolicy { warn_ms, kill_ms, timeout_max_ms: max_ms, .. } = *place.policy;
        let bounds = LimitBounds { warn_ms, kill_ms, max_ms };
        let files = run.output.files(run.number)?;
        let limits = scan::limits_of(&place.path, bounds);
        let script = ScriptRun {
            name: place.name,
            path: place.path,
            env: place.env,
            limits,
            budget: place.budget,
            output_bytes_max: self.output_bytes_max,
            cancel: run.cancel,
            watch: run.watch,
        };
        script::run_script(script, files).await
    }
}

/// A run that goes on: what its scripts share.
struct RunInProgress<'a, W> {
    begin: Instant,
    request: &'a HookRequest,
    set: Option<&'a Path>,
    /// The variables that name the run's files.
    files_env: Env,
    output: &'a CallOutput,
    watch: &'a W,
    cancel: &'a CancellationToken,
    /// Of scripts that were begun.
    number: usize,
}

/// A script's place in its run.
struct ScriptPlace<'a> {
    name: &'a str,
    path: PathBuf,
    copy: Option<&'a ScriptCopy>,
    env: &'a Env,
    policy: &'a HookPolicy,
    budget: Option<Budget>,
}

/// What comes after a directory, or a part of it.
enum Next {
    Directory,
    /// Another process for all that is left.
    Supervisor,
    /// Nothing.
    End,
}

/// Whether nothing of the directory runs after this (R2, R9). A denial that may be overruled must not hide later guards.
fn ends_directory(script: &ScriptResult, policy: &HookPolicy) -> bool {
    let stops = match policy.on_error() {
        OnError::Stop => {
            policy.class(&script.outcome) == Class::Error && policy.mode(&script.name) == ScriptMode::Enforce
        }
        OnError::Continue => false,
    };
    stops || script.outcome == ScriptOutcome::Ended
}
