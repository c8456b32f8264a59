//! Opens the node's files that hypervisor parameters and imports name, confined to the directories that an admin has allowed.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
    path::Path,
};

use muster_core::node_access::FilePath;

/// Opens a file or a directory whose real path is below one of `roots`.
///
/// The checks apply to the descriptor, so a link that changes meanwhile cannot evade them. It is opened with `O_PATH`,
/// which neither blocks on a FIFO nor touches a device; QEMU reopens it through `/proc/self/fd`.
pub(crate) fn resolve(path: &Path, roots: &[FilePath]) -> io::Result<File> {
    let file = File::options().read(true).custom_flags(libc::O_PATH).open(path)?;
    let real = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    if !roots
        .iter()
        .filter_map(|root| fs::canonicalize(root.as_str()).ok())
        .any(|root| real.starts_with(root))
    {
        return Err(io::Error::other(format!(
            "it resolves to {}, which is outside the allowed directories; an admin can add one with gnt-cluster modify \
             --allow-path DIRECTORY",
            real.display()
        )));
    }
    Ok(file)
}

/// Does the same for a regular file.
pub(crate) fn open(path: &Path, roots: &[FilePath]) -> io::Result<File> {
    let file = resolve(path, roots)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{CWD, Mode, mkfifoat};

    use super::*;

    #[test]
    fn only_regular_files_below_the_roots_are_opened() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        for directory in ["real", "real-other"] {
            fs::create_dir(at(directory)).unwrap();
            fs::write(at(directory).join("kernel"), "").unwrap();
        }
        symlink("real", at("boot")).unwrap();
        symlink("kernel", at("real/inside")).unwrap();
        symlink("../real-other/kernel", at("real/outside")).unwrap();
        mkfifoat(CWD, at("real/fifo"), Mode::RUSR).unwrap();
        let roots = ["missing", "boot"].map(|root| at(root).display().to_string().parse().unwrap());
        for name in ["boot/kernel", "boot/inside"] {
            open(&at(name), &roots).unwrap();
        }
        for (name, expected) in [
            ("boot/outside", "real-other/kernel, which is outside the allowed directories"),
            ("boot/fifo", "not a regular file"),
            ("boot", "not a regular file"),
            ("boot/absent", "No such file"),
        ] {
            let error = open(&at(name), &roots).unwrap_err().to_string();
            assert!(error.contains(expected), "{name}: {error}");
        }
        open(&at("boot/kernel"), &[]).unwrap_err();
    }
}
