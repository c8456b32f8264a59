//! Supervisors whose program is the unit tests' own, and what can be shown without one.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use muster_core::hooks::{HookPhase, HookPolicy, ScriptOutcome};
use muster_host::{Process, prepare_process};
use muster_node::{BeginOutcome, Call, CallId, CallItem, FileStore, Journal, OnLost, RequestDigest};
use tokio_util::sync::CancellationToken;

use super::program::{Reporter, run_supervisor};
use super::report::{Record, ReportReader, ReportWriter};
use super::request::{SupervisorRequest, VERSION};
use super::run_dir::{RunDir, RunOwner};
use super::{HookCalls, HookSupervisors, SupervisorError, SupervisorProgram};
use crate::directory_name::DirectoryName;
use crate::run::{HookRequest, HookRunner, RunPart, RunnerConfig};

/// Starts the supervisors of tests that have no daemon's program at hand: this program again, with one test to be run.
pub(crate) fn own_test_supervisor() -> SupervisorProgram {
    let arguments =
        ["--exact", "supervisor::tests::this_program_is_a_supervisor_where_it_is_asked_to_be", "--nocapture"];
    SupervisorProgram {
        path: std::env::current_exe().unwrap(),
        arguments: arguments.into_iter().map(Into::into).collect(),
    }
}

#[test]
fn this_program_is_a_supervisor_where_it_is_asked_to_be() {
    // A directory as the last argument is what makes it one; the test runner takes it for the name of another test.
    let last = std::env::args_os().next_back().unwrap();
    let run_dir = RunDir::new(last.into());
    if matches!(run_dir.look(), Ok(RunOwner::Nothing) | Err(_)) {
        assert!(!run_dir.report_path().exists());
        return;
    }
    let _ = run_supervisor(prepare_process(), run_dir.dir());
}

struct Run {
    root: tempfile::TempDir,
}

impl Run {
    fn new() -> Self {
        Run { root: tempfile::tempdir().unwrap() }
    }

    fn run_dir(&self) -> RunDir {
        RunDir::new(self.root.path().join("runs/17.pre.1"))
    }

    /// Makes the run's directory as a daemon does before it starts the supervisor.
    fn make(&self) -> RunDir {
        let run_dir = self.run_dir();
        fs::create_dir_all(run_dir.dir()).unwrap();
        run_dir.make_report().unwrap();
        run_dir
    }

    fn runner(&self) -> HookRunner {
        let config = RunnerConfig::new(self.root.path().join("hooks"), self.root.path().join("runs"));
        HookRunner::new(prepare_process(), config).unwrap()
    }

    /// A script that notes that it ran.
    fn script(&self) {
        self.script_with("");
    }

    fn script_with(&self, more: &str) {
        let dir = self.root.path().join("hooks/node-add-pre.d");
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join("10-x");
        let ran = self.root.path().join("ran");
        fs::write(&path, format!("#!/bin/sh\necho x >>{}\n{more}\n", ran.display())).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn ran(&self) -> usize {
        fs::read_to_string(self.root.path().join("ran")).unwrap_or_default().lines().count()
    }

    /// Starts a supervisor as a daemon does.
    async fn supervisor(&self) -> Process {
        let wake = fs::File::options().write(true).open("/dev/null").unwrap();
        self.request().await.start(&self.run_dir(), &wake).unwrap()
    }

    /// The registry of the daemon that starts now.
    async fn open(&self) -> HookCalls {
        let supervisors = HookSupervisors::new(Arc::new(self.runner()), own_test_supervisor());
        supervisors.open_calls(&self.root.path().join("calls")).await.unwrap()
    }

    /// Journals the call as a daemon does before it starts the supervisor.
    fn journal(&self) {
        let store = FileStore::open(&self.root.path().join("calls")).unwrap();
        let id = CallId::parse("17/pre/1").unwrap();
        let output_dir = Some(self.runner().output_dir(&id));
        let call = Call { id, digest: RequestDigest::of(b"x"), job: 17, output_dir, on_lost: OnLost::Tell };
        assert_eq!(Journal::open(store).unwrap().begin(&call, 1).unwrap(), BeginOutcome::New);
    }

    async fn request(&self) -> SupervisorRequest {
        let runner = self.runner();
        let directory = DirectoryName::new("node-add", HookPhase::Pre).unwrap();
        let env = muster_core::hooks::Env::new().set("SECRET", "s");
        let request = HookRequest::new(directory, env, HookPolicy::default());
        SupervisorRequest {
            version: VERSION,
            call: CallId::parse("17/pre/1").unwrap(),
            plan: runner.plan(&request).await,
            request,
            config: runner.config_for_supervisor(),
            program: own_test_supervisor(),
            is_rest: false,
        }
    }
}

fn writer(run_dir: &RunDir) -> ReportWriter {
    let open = |path: &Path| fs::File::options().append(true).open(path).unwrap();
    ReportWriter::new(run_dir, open(&run_dir.report_path()), open(Path::new("/dev/null"))).unwrap()
}

#[test]
fn a_run_is_taken_once_and_not_after_it_was_given_up() {
    let run = Run::new();
    assert!(matches!(run.run_dir().look(), Ok(RunOwner::Nothing)));
    let run_dir = run.make();
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&run_dir.report_path()), 0o600);
    let taken = run_dir.take().unwrap().unwrap();
    let mut report = writer(&run_dir);
    report.write(&Record::Begun { version: VERSION }).unwrap();
    drop((taken, report));
    assert!(run_dir.take().unwrap().is_none(), "somebody had it");

    run_dir.remove_report().unwrap();
    assert!(run_dir.take().unwrap().is_none());
    let run_dir = run.make();
    let Ok(RunOwner::Free(report)) = run_dir.look() else { panic!("nobody has it") };
    run_dir.remove_report().unwrap();
    drop(report);
    assert!(run_dir.take().unwrap().is_none());
}

#[test]
fn a_record_without_its_end_does_not_count_until_it_has_one() {
    let run = Run::new();
    let run_dir = run.make();
    let mut writer = writer(&run_dir);
    let mut reader = ReportReader::open(&run_dir).unwrap();
    assert_eq!(reader.read().unwrap(), []);
    writer.write(&Record::Begun { version: VERSION }).unwrap();
    let mut file = fs::OpenOptions::new().append(true).open(run_dir.report_path()).unwrap();
    file.write_all(b"{\"done\":{\"skipped\":[],").unwrap();
    assert_eq!(reader.read().unwrap(), [Record::Begun { version: VERSION }]);
    assert_eq!(reader.read().unwrap(), []);
    file.write_all(b"\"failure\":null,\"global_post_absent\":false}}\n").unwrap();
    assert_eq!(
        reader.read().unwrap(),
        [Record::Done { skipped: Vec::new(), failure: None, global_post_absent: false }]
    );
}

#[test]
fn a_report_of_another_version_is_not_guessed_at() {
    let run = Run::new();
    let run_dir = run.make();
    fs::write(run_dir.report_path(), "{\"begun\":{\"version\":99}}\n").unwrap();
    let error = ReportReader::open(&run_dir).unwrap().read().unwrap_err();
    assert!(
        matches!(error, SupervisorError::Newer(muster_host::NewerFormat { found: 99, known: VERSION, .. })),
        "{error:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supervisor_that_comes_after_its_call_was_given_up_runs_nothing() {
    let run = Run::new();
    run.script();
    run.journal();
    // The earlier daemon died when it had started the supervisor, which has not come to the lock yet.
    run.make();
    let calls = run.open().await;
    run.supervisor().await.exited().await.unwrap();
    assert_eq!(calls.ask(&CallId::parse("17/pre/1").unwrap()).await.unwrap().end().await, CallItem::Lost);
    assert_eq!(run.ran(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_was_journaled_and_never_started_is_lost() {
    let run = Run::new();
    run.journal();
    let end = run.open().await.ask(&CallId::parse("17/pre/1").unwrap()).await.unwrap().end().await;
    assert_eq!(end, CallItem::Lost);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supervisor_whose_start_no_daemon_saw_is_found_by_its_lock() {
    let run = Run::new();
    run.script();
    run.journal();
    run.make();
    for supervisor in [run.supervisor().await, run.supervisor().await] {
        supervisor.exited().await.unwrap();
    }
    assert_eq!(run.ran(), 1, "the second one finds that another has the run or had it");
    let end = run.open().await.ask(&CallId::parse("17/pre/1").unwrap()).await.unwrap().end().await;
    let CallItem::Answer(answer) = end else { panic!("{end:?}") };
    assert_eq!(answer.scripts.len(), 1);
}

/// Puts a report there that nobody can write to, as on a disk that is full.
fn fill_disk(run_dir: &RunDir) {
    run_dir.remove_report().unwrap();
    std::os::unix::fs::symlink("/dev/full", run_dir.report_path()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supervisor_that_can_not_report_runs_nothing() {
    let run = Run::new();
    run.script();
    fill_disk(&run.make());
    run.supervisor().await.exited().await.unwrap();
    assert_eq!(run.ran(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_whose_results_can_not_be_kept_is_ended() {
    let run = Run::new();
    run.script_with("sleep 1000");
    let run_dir = run.make();
    let request = run.request().await;
    fill_disk(&run_dir);
    let cancel = CancellationToken::new();
    let watch = Reporter::new(writer(&run_dir), cancel.clone());
    let runner = HookRunner::new(prepare_process(), request.config).unwrap();
    let part = runner.run(request.plan, &request.call, &request.request, &watch, &cancel).await;
    let RunPart::Whole(result) = part else { panic!("it ends with its script") };
    assert_eq!(result.scripts[0].outcome, ScriptOutcome::Ended);
    let (_, failure) = watch.into_parts();
    assert!(failure.unwrap().contains("could not be stored"));
}
