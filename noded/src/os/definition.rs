//! Reads the directory of an OS definition, and decides what installs its guests and what boots them.

use std::path::{Path, PathBuf};

use super::{
    interface::{self, Scripts},
    os_toml::{self, OsToml},
    problem::Problem,
};
use crate::hypervisor::Boot;

/// An OS definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Definition {
    pub(super) installer: Installer,
    /// The kernel that `os.toml` names.
    pub(super) boot: Option<Boot>,
    /// The parts of the directory that have no effect.
    pub(super) warnings: Vec<String>,
}

/// The means by which a system gets onto the disks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Installer {
    Scripts(Scripts),
    /// A raw or qcow2 image for the first disk.
    Image(PathBuf),
    /// The kernel and its initial RAM disk are the whole system.
    Nothing,
}

/// Returns `scripts` or `image`, even for an invalid definition.
pub(super) fn kind(folder: &Path) -> &'static str {
    match os_toml::read(folder) {
        Ok(None) => "scripts",
        Ok(Some(OsToml { image: None, .. })) if has_scripts(folder) => "scripts",
        Ok(Some(_)) | Err(_) => "image",
    }
}

fn has_scripts(folder: &Path) -> bool {
    folder.join(interface::VERSIONS).exists()
}

impl Definition {
    /// Reads a definition, without the checks of [`Definition::check`].
    pub(super) fn read(folder: &Path) -> Result<Self, Problem> {
        let mut warnings = Vec::new();
        let mut skip_scripts = |why: String| {
            if ["create", "create_untrusted", "rename"].iter().any(|name| folder.join(name).exists()) {
                warnings.push(format!("its scripts are not run, because {why}"));
            }
        };
        let (installer, boot) = match os_toml::read(folder)? {
            // Releases before 0.2.0 installed the image too.
            Some(OsToml { image: Some(image), boot }) => {
                skip_scripts(format!("{} names an image", os_toml::NAME));
                (Installer::Image(image), boot)
            }
            Some(OsToml { image: None, boot }) if !has_scripts(folder) => {
                skip_scripts(format!("it has no file {}", interface::VERSIONS));
                (Installer::Nothing, boot)
            }
            toml => {
                (Installer::Scripts(interface::read(folder, &mut warnings)?), toml.unwrap_or_default().boot)
            }
        };
        Ok(Definition { installer, boot, warnings })
    }

    /// Checks that a guest can be installed and started. `readable` has the permission bits that a kernel needs.
    pub(super) fn check(&self, readable: u32) -> Result<(), Problem> {
        match &self.installer {
            Installer::Scripts(scripts) => interface::check_runnable(&scripts.folder, "create")?,
            Installer::Image(image) => os_toml::check_image(image)?,
            Installer::Nothing => {}
        }
        self.boot.iter().try_for_each(|boot| os_toml::check_boot(boot, readable))
    }

    /// Returns the scripts, if they are what installs.
    pub(super) fn scripts(&self) -> Option<&Scripts> {
        match &self.installer {
            Installer::Scripts(scripts) => Some(scripts),
            Installer::Image(_) | Installer::Nothing => None,
        }
    }
}
