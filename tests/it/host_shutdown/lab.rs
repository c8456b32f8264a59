//! Runs a test script on the lab host of `tests/guest/lab.sh`, which has its own kernel and systemd.

use std::{env, path::Path, process::Command, time::Duration};

use crate::harness::cluster::{devcluster_program, start};

/// Longer than the limit of the lab itself.
const LIMIT: Duration = Duration::from_secs(1000);

/// Runs a script below `tests/it`, with this build's programs in its `PATH`. Returns the directory in which it ran.
#[track_caller]
pub(crate) fn run(script: &str) -> tempfile::TempDir {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dir = tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap();
    let programs = devcluster_program().parent().unwrap().display().to_string();
    let mut command = Command::new(tests.join("guest/lab.sh"));
    command.arg(dir.path()).arg(tests.join("it").join(script));
    command.env("PATH", format!("{programs}:{}", env::var("PATH").unwrap()));
    start(command, "").finish_within(LIMIT).exits(0);
    dir
}
