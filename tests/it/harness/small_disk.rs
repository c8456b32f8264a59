//! A file system of a few megabytes, which a test can fill without harm to the machine.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::cluster::run;

/// In the place of a directory; gone with its value.
#[derive(Debug)]
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Takes along what is in the directory. `None` where nobody may mount.
    pub(crate) fn mount(path: &Path, mebibytes: u32) -> Option<Self> {
        let kept = path.with_extension("kept");
        copy(path, &kept);
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m,mode=0700"), "none"]).arg(path);
        let disk = run(command).status.success().then(|| SmallDisk(path.to_owned()));
        if disk.is_some() {
            copy(&kept, path);
        }
        fs::remove_dir_all(&kept).unwrap();
        disk
    }

    /// Puts an empty directory on this file system too, until the returned value is dropped.
    pub(crate) fn share_with(&self, path: &Path) -> SmallDisk {
        let inside = self.0.join("shared");
        fs::create_dir(&inside).unwrap();
        let mut command = Command::new("mount");
        command.arg("--bind").arg(inside).arg(path);
        run(command).exits(0);
        SmallDisk(path.to_owned())
    }

    pub(crate) fn fill(&self) {
        let mut file = fs::File::create(self.0.join("filler")).unwrap();
        let mut size = 1 << 16;
        while size > 0 {
            if file.write(&vec![0; size]).is_err() {
                size /= 2;
            }
        }
    }

    /// Fills it until only so much is free.
    pub(crate) fn fill_but(&self, mebibytes: u64) {
        let file = fs::File::options().append(true).create(true).open(self.0.join("filler")).unwrap();
        let disk = rustix::fs::statvfs(&self.0).unwrap();
        let size = file.metadata().unwrap().len() + disk.f_bavail * disk.f_frsize - (mebibytes << 20);
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, size).unwrap();
    }

    pub(crate) fn make_room(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

fn copy(from: &Path, to: &Path) {
    let mut command = Command::new("cp");
    command.arg("-a").arg(from.join(".")).arg(to);
    run(command).exits(0);
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let mut command = Command::new("umount");
        let _ = command.arg("-l").arg(&self.0).status();
    }
}
