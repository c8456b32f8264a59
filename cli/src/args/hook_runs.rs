//! Arguments of `gnt-hooks run` and `gnt-hooks history`.

use clap::Args;
use muster_core::names::{InstanceName, NodeName};
use muster_core::{history::ScriptPattern, hooks::HookPhase};

use super::{
    common::{AsJson, ListFlags},
    since::{Since, since},
    values,
};

/// Flags of `gnt-hooks run`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RunFlags {
    /// The node to run it on
    #[arg(value_name = "NODE", value_parser = values::node)]
    pub(crate) node: NodeName,
    /// The script, for example instance-start-pre.d/10-quota; the directory must belong to the job's operation
    #[arg(value_name = "DIR/SCRIPT", value_parser = script_path)]
    pub(crate) script: ScriptPath,
    /// With --present, only these instances
    #[arg(value_name = "INSTANCE", value_parser = values::instance, conflicts_with = "from_job")]
    pub(crate) instances: Vec<InstanceName>,
    /// The job whose recorded environment is used; it may be archived
    #[arg(long, value_name = "JOB", value_parser = values::job, allow_hyphen_values = true)]
    #[arg(required_unless_present = "present")]
    pub(crate) from_job: Option<u64>,
    /// Run a post script of an effect once for each existing instance instead, as if it had just been created
    #[arg(long, conflicts_with = "from_job")]
    pub(crate) present: bool,
    #[command(flatten)]
    pub(crate) json: AsJson,
}

/// A script by its directory and name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScriptPath {
    /// For example `node-add-pre.d`.
    pub(crate) directory: String,
    /// The file's name.
    pub(crate) script: String,
}

impl std::fmt::Display for ScriptPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.directory, self.script)
    }
}

/// Flags of `gnt-hooks history`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HistoryFlags {
    /// Only runs on this node
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub(crate) node: Option<NodeName>,
    /// Only these scripts: SCRIPT or DIR/SCRIPT, with * for any characters and ? for one
    #[arg(long, value_name = "PATTERN", value_parser = pattern, allow_hyphen_values = true)]
    pub(crate) script: Option<String>,
    /// Only failures: error exit codes, timeouts, signals, scripts that could not run, unreachable nodes
    #[arg(long)]
    pub(crate) failed: bool,
    /// Only runs that started at or after TIME: 2026-11-30 or '2026-11-30 08:00' (UTC unless an offset follows), or an age
    /// such as 90s, 12h, 7d
    #[arg(long, value_name = "TIME", value_parser = since, allow_hyphen_values = true)]
    pub(crate) since: Option<Since>,
    /// Print at most N rows, newest first
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = values::rows, allow_hyphen_values = true)]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) list: ListFlags,
}

pub(super) fn script_path(text: &str) -> Result<ScriptPath, String> {
    let wrong = || "it must be DIR/SCRIPT, for example instance-start-pre.d/10-quota".to_owned();
    let (directory, script) = text.split_once('/').ok_or_else(wrong)?;
    if script.is_empty() || script.contains('/') {
        return Err(wrong());
    }
    if HookPhase::of_directory(directory).is_none() {
        return Err(format!(
            "{directory:?} is not a hook directory: the name must end in -pre.d, -post.d or -failed.d"
        ));
    }
    Ok(ScriptPath { directory: directory.to_owned(), script: script.to_owned() })
}

fn pattern(text: &str) -> Result<String, String> {
    ScriptPattern::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_a_hook_directory_and_a_name() {
        let path = script_path("node-add-pre.d/10-a").unwrap();
        assert_eq!((path.directory.as_str(), path.script.as_str()), ("node-add-pre.d", "10-a"));
        for (wrong, part) in [
            ("", "DIR/SCRIPT"),
            ("10-a", "DIR/SCRIPT"),
            ("node-add-pre.d/", "DIR/SCRIPT"),
            ("/etc/ganeti/hooks/node-add-pre.d/10-a", "DIR/SCRIPT"),
            ("node-add/10-a", "-pre.d, -post.d or -failed.d"),
            ("../10-a", "-pre.d, -post.d or -failed.d"),
        ] {
            assert!(script_path(wrong).unwrap_err().contains(part), "{wrong}");
        }
    }

    #[test]
    fn a_pattern_is_checked_here() {
        assert_eq!(pattern("10-*"), Ok("10-*".to_owned()));
        assert!(pattern("a/b/c").unwrap_err().contains("DIRECTORY/SCRIPT"));
    }
}
