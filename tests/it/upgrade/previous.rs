//! The programs of the previous release, which is the only one whose daemons work with this build's.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::V0_4_0;
use crate::harness::{cluster::start, python::tests_dir};

const BUILD_LIMIT: Duration = Duration::from_secs(1500);

/// Returns the directory of the programs, built if necessary.
pub(crate) fn programs() -> PathBuf {
    // Tests must not build them side by side.
    let mut build = Command::new("flock");
    let script = tests_dir().join("releases/build.sh");
    build.arg(&script).arg(&script).arg(V0_4_0);
    Path::new(start(build, "").finish_within(BUILD_LIMIT).exits(0).stdout.trim()).join("bin")
}
