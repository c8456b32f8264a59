//! Image files for the tests, and access to the files that the nodes store.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use crate::harness::cluster::{Cluster, run};

pub(super) const MIB: usize = 1024 * 1024;

/// Returns 4 MiB with data at the start and in the middle, and zeros elsewhere.
pub(super) fn content() -> Vec<u8> {
    let mut content = vec![0; 4 * MIB];
    for index in (0..70_000).chain(2 * MIB..2 * MIB + 70_000) {
        content[index] = u8::try_from(index * index / 1000 % 251).unwrap();
    }
    content
}

/// A directory with [`content`] as `disk.raw`.
pub(super) struct Files(tempfile::TempDir);

impl Files {
    pub(super) fn new() -> Self {
        let files = Files(tempfile::tempdir().unwrap());
        files.write("disk.raw", &content());
        files
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(super) fn write(&self, name: &str, bytes: &[u8]) -> String {
        fs::write(self.path(name), bytes).unwrap();
        self.path(name)
    }

    /// Runs a shell command in the directory, and returns its output.
    pub(super) fn shell(&self, line: &str) -> String {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(self.0.path());
        run(command).exits(0).stdout
    }

    /// Writes the output of a shell command to a file.
    pub(super) fn make(&self, name: &str, line: &str) -> String {
        self.shell(&format!("({line}) >{name}"));
        self.path(name)
    }

    /// Converts `disk.raw` with the options of `qemu-img convert`.
    pub(super) fn convert(&self, name: &str, options: &str) -> String {
        self.shell(&format!("qemu-img convert -f raw {options} disk.raw {name}"));
        self.path(name)
    }

    pub(super) fn sha256(&self, name: &str) -> String {
        self.shell(&format!("sha256sum {name}"))[..64].to_owned()
    }

    pub(super) fn sha512(&self, name: &str) -> String {
        self.shell(&format!("sha512sum {name}"))[..128].to_owned()
    }
}

/// Lists a node's directory of images, with uploads and partial files.
pub(super) fn stored(cluster: &Cluster, node: u32) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.node_dir(node).join("storage/images"));
    entries.into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

pub(super) fn volume(cluster: &Cluster, node: u32, uuid: &str) -> PathBuf {
    cluster.node_dir(node).join(format!("storage/{uuid}.raw"))
}

pub(super) fn first_disk(cluster: &Cluster, node: u32, instance: &str) -> PathBuf {
    volume(cluster, node, &cluster.instance(instance).disks[0].uuid)
}

/// Asserts that a file holds [`content`] and then zeros, and that the zeros take no space.
#[track_caller]
pub(super) fn assert_holds_content(path: &Path, mib: usize) {
    let mut expected = content();
    expected.resize(mib * MIB, 0);
    assert!(fs::read(path).unwrap() == expected, "{} has other content", path.display());
    let used = fs::metadata(path).unwrap().blocks() * 512;
    assert!(used < 512 * 1024, "{} takes {used} bytes", path.display());
}
