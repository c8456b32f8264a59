//! Finds a provider, and runs its scripts with the variables of ganeti-extstorage-interface(7).

use std::path::{Path, PathBuf};

use muster_core::storage::VolumeRef;
use muster_host::read_text;
use rustix::fs::{Access, access};

use crate::storage::{StorageError, driver::Context, tool::Tool};

/// Ganeti also requires `verify`, but never calls it.
const REQUIRED: [&str; 6] = ["create", "attach", "detach", "remove", "grow", "setinfo"];
/// Runs `$0` unless the file `$1` says that it has succeeded before. This works without the daemon.
const ONCE: &str = r#"[ -e "$1" ] || { "$0" && : >"$1"; }"#;
/// Extends the time limit of the scripts that may wipe a whole volume.
const WIPE_MIB_PER_S: u64 = 100;

pub(super) struct Provider<'a> {
    context: &'a Context,
    directory: PathBuf,
}

impl<'a> Provider<'a> {
    /// Returns a pool's provider, if it is complete.
    pub(super) fn find(context: &'a Context) -> Result<Self, StorageError> {
        let name = context.param("provider");
        let directory =
            context.provider_dirs.iter().map(|dir| dir.join(name)).find(|dir| dir.is_dir()).ok_or_else(
                || {
                    let searched =
                        Vec::from_iter(context.provider_dirs.iter().map(|dir| dir.to_string_lossy()))
                            .join(", ");
                    StorageError::Refused(format!(
                        "ExtStorage provider {name} is not installed (searched {searched})"
                    ))
                },
            )?;
        match REQUIRED
            .map(|script| directory.join(script))
            .iter()
            .find(|path| access(*path, Access::EXEC_OK).is_err())
        {
            Some(path) => {
                Err(StorageError::Refused(format!("{} is missing or not executable", path.display())))
            }
            None => Ok(Provider { context, directory }),
        }
    }

    pub(super) fn has(&self, script: &str) -> bool {
        self.directory.join(script).exists()
    }

    /// Warns of the parameters that `parameters.list` lacks. Ganeti passes those on too.
    pub(super) fn unlisted<'b>(&self, params: impl Iterator<Item = (&'b str, &'b str)>) -> Vec<String> {
        let list = read_text(&self.directory.join("parameters.list")).unwrap_or_default();
        let is_listed = |name: &str| {
            list.lines()
                .filter_map(|line| line.split_whitespace().next())
                .any(|it| it.eq_ignore_ascii_case(name))
        };
        let provider = self.context.param("provider");
        params
            .filter(|(name, _)| !is_listed(name))
            .map(|(name, _)| format!("provider {provider} does not list the parameter {name}"))
            .collect()
    }

    pub(super) fn label(&self, script: &str) -> String {
        format!("the {script} script of provider {}", self.context.param("provider"))
    }

    /// Prepares a script. With `once`, its success is recorded in that file, and it does not run again.
    pub(super) fn script(
        &self,
        script: &str,
        volume: &VolumeRef,
        more: &[(&str, &str)],
        once: Option<&Path>,
    ) -> Tool {
        let (path, tool) =
            (self.directory.join(script), Tool::new(self.context, Some(volume), &self.label(script), &[]));
        let mut tool = match once {
            Some(marker) => {
                tool.args(&["sh", "-c", ONCE, &path.to_string_lossy(), &marker.to_string_lossy()])
            }
            None => tool.args(&[&path.to_string_lossy()]),
        };
        if ["create", "grow", "remove"].contains(&script) {
            let given = more
                .iter()
                .filter(|(name, _)| name.ends_with("_SIZE"))
                .filter_map(|(_, mib)| mib.parse().ok());
            let size_mib = given.chain(volume.info.as_ref().map(|info| info.size_mib)).max();
            tool = tool.for_size(size_mib.unwrap_or(0), WIPE_MIB_PER_S);
        }
        tool.directory.clone_from(&self.directory);
        let mut set = |name: &str, value: &str| tool.env.push((name.to_ascii_uppercase(), value.to_owned()));
        set("VOL_NAME", volume.id().as_str());
        if let Some(info) = &volume.info {
            set("VOL_UUID", &info.serial.to_string());
            info.label.iter().for_each(|label| set("VOL_CNAME", label));
            let of_pool =
                self.context.pool.passed_params().filter(|(name, _)| info.params.get(name).is_none());
            of_pool.chain(info.params.iter()).for_each(|(name, value)| set(&format!("EXTP_{name}"), value));
        }
        more.iter().for_each(|(name, value)| set(name, value));
        tool
    }
}
