//! Which recorded cases are meant: `gnt-hooks cases` and `gnt-hooks rehearse`.

use std::path::PathBuf;

use clap::Args;
use muster_core::names::NodeName;

use super::{
    common::AsJson,
    hook_runs::{ScriptPath, script_path},
    since::{Since, since},
    values,
};

/// What `--last` is where neither it nor `--job` is given.
const LAST_DEFAULT: &str = "30d";

#[derive(Debug, Clone, Args)]
pub(crate) struct CaseFlags {
    /// Only jobs that were submitted since then: an age such as 12h or 30d, or 2026-11-30 or '2026-11-30 08:00' (UTC unless an offset follows)
    #[arg(long, value_name = "TIME", value_parser = since, default_value = LAST_DEFAULT, allow_hyphen_values = true)]
    pub(crate) last: Since,
    /// Only this job, however old it is
    #[arg(long, value_name = "JOB", value_parser = values::job, allow_hyphen_values = true)]
    pub(crate) job: Option<u64>,
    /// Only what ran on this node
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub(crate) node: Option<NodeName>,
}

/// Flags of `gnt-hooks rehearse`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RehearseFlags {
    /// Only this script, for example instance-add-pre.d/20-quota
    #[arg(value_name = "DIR/SCRIPT", value_parser = script_path)]
    pub(crate) script: Option<ScriptPath>,
    /// Try the hook directories in DIR, which are not in use yet
    #[arg(long, value_name = "DIR")]
    pub(crate) set: Option<PathBuf>,
    /// Take the cases from a file that gnt-hooks cases has made, and try the scripts on this host, which need not be in a cluster
    #[arg(long, value_name = "FILE", conflicts_with = "last", requires = "set")]
    pub(crate) cases: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) which: CaseFlags,
    /// Lay DIR over the copy of the machine first: stand-ins for programs that ask a network or a daemon; may be repeated
    #[arg(long, value_name = "DIR")]
    pub(crate) over: Vec<PathBuf>,
    /// What scripts do to this path does not count, nor below it; may be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) ignore: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) json: AsJson,
}
