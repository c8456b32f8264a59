//! Rehearsals of single scripts, and a directory of this machine that they work on.

use std::{
    fs,
    io::Write,
    os::unix::fs::{PermissionsExt, chown, symlink},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use muster_core::{
    hooks::Env,
    rehearse::{Change, Content, Entry, ScriptId, State},
};
use muster_rehearse::{ExtraFile, RehearsalError, ScratchMachine, Script, ScriptRun, Setup, WorkerProgram};

/// Where the scripts are in the copies.
pub(crate) const SCRIPT: &str = "/etc/ganeti/hooks/node-add-pre.d/10-test";
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_muster-rehearse");
const USER: u32 = 1000;
const NOT_RUN: &str = "scripts are rehearsed with root's rights: this needs root";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privileges {
    Root,
    User,
}

/// What can be tried here: a user can't become root. That is told as the tests in `tests/it` tell it.
pub(crate) fn rights() -> Vec<Privileges> {
    if rustix::process::geteuid().is_root() {
        return vec![Privileges::Root, Privileges::User];
    }
    if let Some(place) = std::env::var_os("MUSTER_NOT_RUN") {
        assert_ne!(place, "fail", "{NOT_RUN}");
        let mut file = fs::OpenOptions::new().create(true).append(true).open(place).unwrap();
        // One write, because other tests append at the same time.
        file.write_all(format!("{NOT_RUN}\n").as_bytes()).unwrap();
    }
    vec![Privileges::User]
}

pub(crate) fn program(rights: Privileges) -> WorkerProgram {
    let mut program = WorkerProgram::new(PROGRAM.into());
    if rights == Privileges::User && rustix::process::geteuid().is_root() {
        let user = [format!("--reuid={USER}"), format!("--regid={USER}"), "--clear-groups".to_owned()];
        program.arguments.insert(0, PROGRAM.into());
        program.arguments.splice(0..0, user.map(Into::into));
        program.path = "/usr/bin/setpriv".into();
    }
    program
}

/// A shell script that is only in the copy.
pub(crate) fn script(body: &str) -> Script {
    let bytes = format!("#!/bin/sh\n{body}\n").into_bytes();
    Script {
        path: SCRIPT.into(),
        env: Env::new().set("NODE_NAME", "node9"),
        host_name: "node1.example".to_owned(),
        time_max: Duration::from_secs(60),
        files: vec![ExtraFile { at: SCRIPT.into(), mode: 0o755, bytes }],
    }
}

pub(crate) fn begin(rights: Privileges, bodies: &[&str]) -> ScratchMachine {
    let scripts = bodies.iter().map(|body| script(body)).collect();
    ScratchMachine::begin(&program(rights), Setup::default(), scripts).unwrap()
}

/// Runs one of the scripts over a state.
pub(crate) fn try_run(
    rehearsal: &mut ScratchMachine,
    script: usize,
    state: State,
) -> Result<ScriptRun, RehearsalError> {
    let mut runs = Vec::new();
    rehearsal.run_each(&[(ScriptId(script), state)], |_, run| runs.push(run))?;
    runs.pop().unwrap()
}

pub(crate) fn run(rehearsal: &mut ScratchMachine, script: usize, state: State) -> ScriptRun {
    try_run(rehearsal, script, state).unwrap()
}

/// Runs a single script from the ground.
pub(crate) fn run_once(rights: Privileges, body: &str) -> ScriptRun {
    run(&mut begin(rights, &[body]), 0, State::default())
}

/// A directory of this machine, which belongs to whoever the scripts are.
pub(crate) struct Place(tempfile::TempDir);

impl Place {
    pub(crate) fn new(rights: Privileges) -> Self {
        // Not in /tmp, where other tests mount file systems: a user's copies have the first hundred directories beside them.
        let place = Place(tempfile::tempdir_in("/var/tmp").unwrap());
        for (name, text) in [
            ("keep", "kept\n"),
            ("log", "one\n"),
            ("gone", "x"),
            ("moved", "m\n"),
            ("mode", "x"),
            ("lock", ""),
        ] {
            place.file(name, text);
        }
        fs::create_dir_all(place.path().join("dir/deep")).unwrap();
        place.file("dir/deep/file", "x");
        fs::create_dir(place.path().join("full")).unwrap();
        place.file("full/a", "x");
        symlink("keep", place.path().join("link")).unwrap();
        if rights == Privileges::User && rustix::process::geteuid().is_root() {
            let owner = format!("{USER}:{USER}");
            assert!(
                Command::new("chown").args(["-hR", &owner]).arg(place.path()).status().unwrap().success()
            );
        }
        place
    }

    fn file(&self, name: &str, text: &str) {
        let path = self.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        chown(&path, None, None).unwrap();
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// A script that works there.
    pub(crate) fn script(&self, body: &str) -> String {
        format!("cd {} || exit 99\n{body}", self.path().display())
    }

    /// Names, attributes and contents of all that is there.
    pub(crate) fn listing(&self) -> String {
        let list = "find . -printf '%p %y %m %s %l %T@\\n' | sort; find . -type f | sort | xargs cat";
        let output = Command::new("sh").args(["-c", list]).current_dir(self.path()).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// The paths that are there, without the directory's own.
    pub(crate) fn within<'a>(&self, paths: impl IntoIterator<Item = &'a PathBuf>) -> Vec<String> {
        let names = paths.into_iter().filter_map(|path| path.strip_prefix(self.path()).ok());
        names.map(|name| name.display().to_string()).filter(|name| !name.is_empty()).collect()
    }

    /// A run's changes, a line each.
    pub(crate) fn changes(&self, rehearsal: &mut ScratchMachine, run: &ScriptRun) -> Vec<String> {
        let changes = run.run.changes.iter();
        let line = |(path, change): (&PathBuf, &Change)| {
            let name = path.strip_prefix(self.path()).unwrap_or(path).display().to_string();
            format!("{name}: {}", shown(rehearsal, change))
        };
        changes.map(line).collect()
    }
}

fn shown(rehearsal: &mut ScratchMachine, change: &Change) -> String {
    let mut text = |content: &Content| String::from_utf8(rehearsal.read(*content).unwrap()).unwrap();
    match change {
        Change::Append(content) => format!("+{:?}", text(content)),
        Change::Put(Entry::Nothing) => "nothing".to_owned(),
        Change::Put(Entry::Directory { mode, .. }) => format!("directory {mode:o}"),
        Change::Put(Entry::Link { target }) => format!("link to {}", text(target)),
        Change::Put(Entry::File { mode, content, appended, .. }) => {
            assert_eq!(appended, &[], "a run knows the whole");
            format!("file {mode:o} {:?}", text(content))
        }
        Change::Put(Entry::Special { kind }) => format!("special {kind:o}"),
    }
}
