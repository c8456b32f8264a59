//! Runs a test with real Ceph, real LVM or loop devices. Both test programs that need those include this file.

use std::{
    env, fs,
    io::Write,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

/// The directory of the lab scripts and of the ExtStorage provider.
pub(crate) const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/storage");

/// Whether this is root, which loop devices and FUSE mounts need. Otherwise the test is reported as not run.
pub(crate) fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if let Some(place) = env::var_os("MUSTER_NOT_RUN").filter(|_| !is_root) {
        assert_ne!(place, "fail", "the test needs root");
        let noted = fs::File::options()
            .append(true)
            .open(place)
            .and_then(|mut it| it.write_all(b"Ceph and ExtStorage pools: they need root\n"));
        noted.expect("deploy/test.sh has created it");
    }
    is_root
}

/// Returns the lab's directory if the test runs inside one. Otherwise it runs the test again in a new lab, and returns `None`.
pub(crate) fn enter(lab: &str) -> Option<PathBuf> {
    if let Some(dir) = env::var_os("MUSTER_LAB") {
        return Some(dir.into());
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(Path::new(DIR).join(format!("{lab}_lab.sh")));
    command.arg(dir.path()).arg(env::current_exe().expect("it is running"));
    let output = command
        .args(["--exact", std::thread::current().name().expect("a test"), "--nocapture"])
        .output()
        .expect("it is a script");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains(" 1 passed"), "{said}");
    println!("{said}");
    None
}

/// Enters a Ceph lab, and returns the parameters of a pool in it.
pub(crate) fn ceph() -> Option<String> {
    let dir = is_root().then(|| enter("ceph"))??;
    Some(
        "conf=DIR/ceph.conf,pool=muster,user=node,guest_user=guest,guest_keyring=DIR/guest.key"
            .replace("DIR", dir.to_str()?),
    )
}

/// Runs a shell command that must succeed, and returns its output.
#[track_caller]
pub(crate) fn sh(line: &str) -> String {
    let output = Command::new("timeout").args(["300", "sh", "-ec", line]).output().expect("there is a shell");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// A directory for volumes. The loop devices that a failed test has left on its files are detached with it.
pub(crate) struct VolumeDir(tempfile::TempDir);

impl VolumeDir {
    pub(crate) fn new() -> Self {
        let dir = VolumeDir(
            tempfile::Builder::new()
                .permissions(fs::Permissions::from_mode(0o755))
                .tempdir()
                .expect("a temporary directory"),
        );
        fs::create_dir(dir.to_string()).expect("its parent is new");
        dir
    }
}

impl std::fmt::Display for VolumeDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/volumes", self.0.path().display())
    }
}

impl Drop for VolumeDir {
    fn drop(&mut self) {
        sh(&format!(
            "losetup -nO NAME,BACK-FILE | grep -F ' {self}/' | cut -d' ' -f1 | xargs -r losetup -d || true"
        ));
    }
}
