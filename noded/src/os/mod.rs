//! OS definitions: directories that define how an operating system is installed on an instance's disks and how it boots.
//!
//! A definition has scripts that follow Ganeti's OS interface, an `os.toml` that names a disk image and a kernel, or
//! scripts and an `os.toml` with a kernel.

mod boot_check;
mod definition;
mod environment;
mod install;
mod interface;
mod os_toml;
mod problem;
mod script;
mod secrets;
pub(crate) mod sources;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Mutex, atomic::AtomicU64},
};

use muster_core::{
    names::{OsName, nearest},
    params::ParamError,
};
use muster_host::{Config, FileError, SurvivedKill, end_writing_scripts, error_chain, failed, lock};
use tokio::runtime::Handle;

use self::{definition::Definition, interface::Declared, problem::Problem};
use crate::{
    cancel::ENDED,
    guest_users::{GuestUserError, GuestUsers},
    hypervisor::Boot,
    images::{ImageFileError, Sandbox},
    storage::{StorageError, names},
};

/// How many known names an error tells.
const KNOWN_MAX: usize = 20;

/// The OS definitions of this node.
pub(crate) struct Oses {
    /// The directories that hold definitions. The first with a name has the definition of that name.
    folders: Mutex<Vec<PathBuf>>,
    /// Holds the output of scripts, in a directory for each run.
    work: PathBuf,
    /// Takes the place of `work` for scripts whose output may contain secrets.
    secret_work: PathBuf,
    /// The permission bits without which guests cannot read a kernel.
    kernel_mode: u32,
    /// Numbers the runs of `verify`, which belong to no instance.
    verify_count: AtomicU64,
    /// Held while the output of a failed script is stored.
    failed_log: Mutex<()>,
    sandbox: Sandbox,
    runtime: Handle,
}

/// An OS definition as reported to the master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OsReport {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// `scripts` or `image`.
    pub(crate) kind: &'static str,
    /// Why it can't be used.
    pub(crate) problem: Option<String>,
    /// Empty for an image, and for a broken definition.
    pub(crate) declared: Declared,
}

/// An error using an OS definition.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum OsError {
    /// There is no such definition.
    #[error("this node has no OS definition {name}: {hint}")]
    Unknown { name: OsName, hint: String },
    /// The definition is not valid.
    #[error("cannot use OS definition {name}")]
    Broken {
        name: OsName,
        #[source]
        source: Problem,
    },
    /// A file could not be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The definition cannot restore a dump.
    #[error(
        "OS definition {0} has no import script: specify another with -o, or --raw if the dumps are disk images"
    )]
    NoImport(OsName),
    /// The guest is up.
    #[error("instance {0} is running: its disks are in use")]
    Runs(String),
    /// The values of secret parameters were lost.
    #[error(transparent)]
    LostSecret(#[from] ParamError),
    /// No script would read a secret parameter.
    #[error("unknown secret parameter {parameter} of OS {name}: gnt-os info {name} lists its parameters")]
    UnlistedSecret { name: OsName, parameter: String },
    /// The users of guests are not available.
    #[error(transparent)]
    Users(#[from] GuestUserError),
    /// A disk can't be used.
    #[error("could not use a disk of the instance")]
    Disk(#[from] StorageError),
    /// The image could not be installed.
    #[error("could not install the image of OS definition {name}")]
    Image {
        name: OsName,
        #[source]
        source: Box<ImageFileError>,
    },
    /// A script did not succeed.
    #[error("{script} of OS definition {name} {ended}{said}")]
    Script {
        /// `verify`, `create`, `import` or `rename`.
        script: &'static str,
        name: OsName,
        ended: String,
        /// What it said last, after a colon; empty where it said nothing.
        said: String,
    },
    /// A script's processes can't be ended.
    #[error("could not kill {script} of OS definition {name}")]
    SurvivedKill {
        script: &'static str,
        name: OsName,
        #[source]
        source: SurvivedKill,
    },
    /// The call was told to end.
    #[error("{ENDED}")]
    Cancelled,
}

impl OsError {
    fn broken(os: &OsName) -> impl FnOnce(Problem) -> Self {
        move |source| OsError::Broken { name: os.base(), source }
    }
}

impl Oses {
    /// Opens the definitions in the configured directories. Scripts that an earlier daemon started are ended, because their
    /// calls are repeated or undone; that blocks for some seconds. Must be called within a runtime.
    pub(crate) fn open(config: &Config, work: PathBuf, sandbox: Sandbox) -> Result<Self, OsError> {
        fs::create_dir_all(&work).map_err(failed("create", &work))?;
        let secret_work = config.run_dir.join("os");
        for folder in [&work, &secret_work].into_iter().filter(|folder| folder.exists()) {
            if let Err(error) = end_writing_scripts(folder) {
                tracing::error!(%error, "cannot kill an OS script that a previous daemon left running");
            }
        }
        Ok(Oses {
            folders: Mutex::new(config.os_dirs().map(Path::to_owned).collect()),
            work,
            secret_work,
            kernel_mode: if GuestUsers::open(config)?.are_others() { 0o004 } else { 0 },
            verify_count: AtomicU64::default(),
            failed_log: Mutex::default(),
            sandbox,
            runtime: Handle::current(),
        })
    }

    /// Reports all definitions by name, including the invalid ones.
    pub(crate) fn list(&self) -> Result<Vec<OsReport>, OsError> {
        let report = |(name, path): (String, PathBuf)| {
            let (problem, declared) = match self.declared(&name, &path) {
                Ok(declared) => (None, declared),
                Err(problem) => (Some(problem), Declared::default()),
            };
            OsReport { name, kind: definition::kind(&path), path, problem, declared }
        };
        Ok(self.paths()?.into_iter().map(report).collect())
    }

    /// Validates a definition, and returns its lists.
    fn declared(&self, name: &str, path: &Path) -> Result<Declared, String> {
        let os = OsName::parse(name).map_err(|error| error.to_string())?;
        if os.variant().is_some() {
            return Err("its name contains a +, which introduces a variant".to_owned());
        }
        if os.is_none() {
            return Err("its name is reserved: -o none creates empty disks".to_owned());
        }
        let definition = Definition::read(path).map_err(|problem| error_chain(&problem))?;
        definition.check(self.kernel_mode).map_err(|problem| error_chain(&problem))?;
        Ok(definition.scripts().map(|scripts| scripts.declared.clone()).unwrap_or_default())
    }

    /// Returns the kernel of a definition, if it names one. Its image and scripts are not needed, and with `force` neither
    /// is the definition.
    pub(crate) fn boot(&self, name: &OsName, force: bool) -> Result<Option<Boot>, OsError> {
        if name.is_none() {
            return Ok(None);
        }
        let read = |path: &Path| {
            let boot = os_toml::read(path)?.and_then(|toml| toml.boot);
            // The hypervisor checks the permissions, if it uses this kernel.
            boot.iter().try_for_each(|boot| os_toml::check_boot(boot, 0)).map(|()| boot.clone())
        };
        match self.path(name).and_then(|path| read(&path).map_err(OsError::broken(name))) {
            Err(error) if force => {
                tracing::warn!(error = error_chain(&error), "booting the guest from its first disk instead");
                Ok(None)
            }
            boot => boot,
        }
    }

    /// Reads the definition of an OS, whatever its variant.
    fn definition(&self, os: &OsName) -> Result<Definition, OsError> {
        Definition::read(&self.path(os)?).map_err(OsError::broken(os))
    }

    /// Takes over the directories of a reloaded configuration.
    pub(crate) fn set_folders(&self, config: &Config) {
        *lock(&self.folders) = config.os_dirs().map(Path::to_owned).collect();
    }

    fn folders(&self) -> Vec<PathBuf> {
        lock(&self.folders).clone()
    }

    /// Finds the directory of a definition.
    fn path(&self, os: &OsName) -> Result<PathBuf, OsError> {
        let name = os.base();
        match self.folders().iter().map(|folder| folder.join(name.as_str())).find(|path| path.is_dir()) {
            Some(path) => Ok(path),
            None => Err(OsError::Unknown { hint: self.hint(&name)?, name }),
        }
    }

    /// Suggests what was meant by an unknown name.
    fn hint(&self, name: &OsName) -> Result<String, OsError> {
        let known: Vec<String> = self.paths()?.into_keys().collect();
        if let Some(near) = nearest(name.as_str(), known.iter().map(String::as_str)) {
            return Ok(format!("did you mean {near}?"));
        }
        let shown = known.iter().take(KNOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
        Ok(match known.len() {
            0 => {
                let folders: Vec<_> =
                    self.folders().iter().map(|folder| folder.display().to_string()).collect();
                format!("there are none in {}", folders.join(", "))
            }
            count if count > KNOWN_MAX => format!("available: {shown} and {} more", count - KNOWN_MAX),
            _ => format!("available: {shown}"),
        })
    }

    /// Finds the directories of all definitions by name; hidden ones are left out.
    fn paths(&self) -> Result<BTreeMap<String, PathBuf>, OsError> {
        let mut paths = BTreeMap::new();
        for (index, folder) in self.folders().iter().enumerate() {
            let names = match names(folder) {
                Ok(names) => names,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                // The directories after `os_dir` belong to other software.
                Err(error) if index > 0 => {
                    tracing::warn!(%error, directory = %folder.display(), "cannot list OS definitions");
                    continue;
                }
                Err(error) => return Err(failed("list", folder)(error).into()),
            };
            for name in names.into_iter().filter(|name| !name.starts_with('.')) {
                let path = folder.join(&name);
                if path.is_dir() {
                    paths.entry(name).or_insert(path);
                }
            }
        }
        Ok(paths)
    }
}
