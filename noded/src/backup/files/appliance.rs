//! Builds the system that libguestfs boots, from this host's packages and kernel.
//!
//! libguestfs would keep it in a cache that its user can write. One guest's backup could then change the reader of another's.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use muster_host::{MODE_PUBLIC, error_chain, failed, lock, write_whole};

use crate::{
    backup::{BackupError, Result},
    storage::{Space, Tool},
};

const LIMIT: Duration = Duration::from_secs(600);
/// Marks a directory as a complete appliance.
const MARKER: &str = "README.fixed";
/// The variables of the daemon with which libguestfs and supermin are configured.
const VARIABLES: [&str; 4] =
    ["LIBGUESTFS_PATH", "SUPERMIN_KERNEL", "SUPERMIN_KERNEL_VERSION", "SUPERMIN_MODULES"];

pub(super) struct Appliance {
    directory: PathBuf,
    building: Mutex<()>,
}

fn tool(label: &str, words: &[&str]) -> Tool {
    let set = Vec::from_iter(
        VARIABLES.iter().filter_map(|name| Some(format!("{name}={}", std::env::var(name).ok()?))),
    );
    Tool::unlocked(LIMIT, label, &["env"]).args(&Vec::from_iter(set.iter().map(String::as_str))).args(words)
}

impl Appliance {
    pub(super) fn new(directory: PathBuf) -> Self {
        Appliance { directory, building: Mutex::default() }
    }

    /// Returns its directory. It is built again once the host's packages have changed.
    pub(super) fn prepare(&self, guestfish: &Path) -> Result<PathBuf> {
        let _turn = lock(&self.building);
        let path = tool("guestfish", &[&guestfish.to_string_lossy(), "get-path"]).run()?;
        let installed = Path::new(path.trim());
        if installed.join(MARKER).exists() {
            return Ok(installed.to_owned());
        }

        let (input, output) = (installed.join("supermin.d"), &self.directory);
        Space::check_reserve(output.parent().unwrap_or(output))?;
        let words = ["supermin", "--build", "--if-newer", "--copy-kernel", "--format", "ext2"];
        let built =
            tool("supermin", &words).args(&[&input.to_string_lossy(), "-o", &output.to_string_lossy()]).run();
        built.map_err(|error| {
            BackupError::Refused(format!(
                "libguestfs needs a kernel package such as linux-image-amd64, and 1 GiB for {}: {}",
                output.display(),
                error_chain(&error)
            ))
        })?;
        write_whole(&output.join(MARKER), b"", MODE_PUBLIC)?;
        for (name, mode) in
            [("kernel", MODE_PUBLIC), ("initrd", MODE_PUBLIC), ("root", MODE_PUBLIC), ("", 0o755)]
        {
            let path = output.join(name);
            fs::set_permissions(&path, Permissions::from_mode(mode))
                .map_err(failed("set the mode of", &path))?;
        }
        Ok(output.clone())
    }
}
