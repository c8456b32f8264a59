//! Changes to the modes of guards.

use serde::{Deserialize, Serialize};

use crate::{
    hooks::{
        DRILL_DIRECTORY, HookPhase, HookPolicy, PLACE_DIRECTORY, ROLL_DIRECTORY, ScriptMode, skipped_by_name,
    },
    model::Cluster,
    ops::{Refusal, SYNC_PREFIX},
};

/// Every job stores the policy.
const MODES_MAX: usize = 200;
const NAME_BYTES_MAX: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModeChange {
    /// `SCRIPT` for all directories, or `DIRECTORY/SCRIPT`.
    pub script: String,
    pub mode: ScriptMode,
}

impl ModeChange {
    pub(super) fn apply(&self, policy: &mut HookPolicy) -> Result<(), Refusal> {
        let (directory, name) = self
            .script
            .split_once('/')
            .map_or((None, &*self.script), |(directory, name)| (Some(directory), name));
        if name.len() > NAME_BYTES_MAX || skipped_by_name(name.as_bytes()).is_some() {
            return Err(Refusal::invalid(format!(
                "{:?} is not the name of a script: expected SCRIPT or DIRECTORY/SCRIPT, where SCRIPT has letters, digits, _ and -",
                self.script
            )));
        }
        let inherited = if let Some(directory) = directory {
            self.check_directory(directory)?;
            policy.modes.get(name).cloned().unwrap_or_default()
        } else {
            policy.modes.retain(|key, _| key.rsplit('/').next() != Some(name));
            ScriptMode::default()
        };
        policy.modes.remove(&self.script);
        if self.mode != inherited {
            policy.modes.insert(self.script.clone(), self.mode.clone());
        }
        if policy.modes.len() > MODES_MAX {
            return Err(Refusal::invalid(format!(
                "at most {MODES_MAX} scripts can have a mode: set another one to enforce"
            )));
        }
        Ok(())
    }

    fn check_directory(&self, directory: &str) -> Result<(), Refusal> {
        let is_pre = matches!(HookPhase::of_directory(directory), Some((prefix, HookPhase::Pre)) if prefix != SYNC_PREFIX);
        if !is_pre || [ROLL_DIRECTORY, DRILL_DIRECTORY].contains(&directory) {
            return Err(Refusal::invalid(format!(
                "a mode has no effect in {directory}: its scripts are not the guards of a job"
            )));
        }
        if directory == PLACE_DIRECTORY && matches!(self.mode, ScriptMode::Approve(_)) {
            return Err(Refusal::invalid(format!(
                "{directory} cannot make a job wait, so its scripts cannot ask for an approval"
            )));
        }
        Ok(())
    }

    /// Warns of a group that may be misspelt.
    pub(super) fn warning(&self, cluster: &Cluster) -> Option<String> {
        let ScriptMode::Approve(group) = &self.mode else { return None };
        let has_member =
            cluster.access.users.values().any(|user| user.groups.iter().any(|it| it.as_str() == group));
        (!has_member).then(|| format!("no stored user is in the group {group}: only members of a Unix group or a single sign-on group of that name can approve"))
    }
}
