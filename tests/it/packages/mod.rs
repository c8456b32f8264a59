//! The Debian packages, on hosts that have systemd as PID 1, and the installation with Cargo.

mod manual;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use tempfile::TempDir;

use crate::harness::{
    cluster::{Output, devcluster_program, start},
    tools::not_run,
};

/// Longer than the limit of the lab itself, and than a build from scratch.
const LIMIT: Duration = Duration::from_secs(1700);

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

#[track_caller]
fn finish(command: Command) -> Output {
    start(command, "").finish_within(LIMIT).exits(0)
}

fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        not_run("installations on disposable hosts: this needs root");
    }
    is_root
}

/// Packages this build's programs into the directory `shared` of a new one. Returns that and the packages.
fn packages() -> (TempDir, Vec<String>) {
    let dir = tempfile::Builder::new().prefix("muster-").tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let earlier = dir.path().join("shared/muster_0.1_all.deb");
    fs::create_dir(dir.path().join("shared")).unwrap();
    fs::write(&earlier, "").unwrap();
    let mut command = Command::new(source("deploy/package.sh"));
    command.arg("--programs").arg(devcluster_program().parent().unwrap());
    command.arg("--out").arg(dir.path().join("shared"));
    let packages: Vec<String> = finish(command).stdout.lines().map(str::to_owned).collect();
    assert_eq!(packages.len(), 2, "{packages:?}");
    fs::remove_file(earlier).expect("an earlier package is kept");
    (dir, packages)
}

#[track_caller]
fn on_hosts(script: &str) {
    if !is_root() {
        return;
    }
    finish(Command::new(source("tests/guest/build.sh")));
    let (dir, _) = packages();
    let mut command = Command::new(source("tests/guest/hosts.sh"));
    command.arg(dir.path()).arg(source("tests/it/packages").join(script));
    finish(command);
}

mod labs {
    use super::*;

    #[test]
    fn three_hosts_follow_the_install_page_and_keep_their_guests() {
        on_hosts("site.sh");
    }
}

mod long {
    use super::*;

    #[test]
    fn the_package_leaves_ganeti_and_a_manual_installation_alone() {
        on_hosts("ganeti.sh");
    }

    #[test]
    fn cargo_install_gives_programs_that_work_without_the_checkout() {
        if !is_root() {
            return;
        }
        let dir = tempfile::Builder::new().prefix("muster-").tempdir_in("/tmp").unwrap();
        let mut command = Command::new(source("tests/it/packages/cargo_install.sh"));
        command.arg(dir.path());
        start(command, "").finish_within(2 * LIMIT).exits(0).says(&["db1 is not allowed"]);
    }

    #[test]
    fn lintian_reports_no_errors() {
        let (_dir, packages) = packages();
        let mut command = Command::new("lintian");
        command.args(["--allow-root", "--fail-on", "error"]).args(packages);
        finish(command);
    }
}
