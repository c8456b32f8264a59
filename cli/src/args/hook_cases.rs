//! Arguments of `gnt-hooks cases` and `gnt-hooks rehearse`, which select recorded cases.

use std::path::PathBuf;

use clap::Args;
use muster_core::{certificates::ClientRole, names::NodeName};

use super::{
    caller::CallerFlags,
    common::AsJson,
    hook_runs::{ScriptPath, script_path},
    since::{Since, since},
    values,
};

/// What `--last` is where neither it nor `--job` is given.
const LAST_DEFAULT: &str = "30d";

#[derive(Debug, Clone, Args)]
pub(crate) struct CaseFlags {
    /// Only jobs submitted since TIME: an age such as 12h or 30d, or 2026-11-30 or '2026-11-30 08:00' (UTC unless an offset
    /// follows)
    #[arg(long, value_name = "TIME", value_parser = since, default_value = LAST_DEFAULT, allow_hyphen_values = true)]
    pub(crate) last: Since,
    /// Only this job, regardless of its age
    #[arg(long, value_name = "JOB", value_parser = values::job, allow_hyphen_values = true)]
    pub(crate) job: Option<u64>,
    /// Only runs on this node
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub(crate) node: Option<NodeName>,
}

/// Flags of `gnt-hooks rehearse`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RehearseFlags {
    /// Only this script, for example instance-add-pre.d/20-quota
    #[arg(value_name = "DIR/SCRIPT", value_parser = script_path)]
    pub(crate) script: Option<ScriptPath>,
    /// Rehearse the automatic recovery from the loss of NODE instead, with the scripts that are deployed
    #[arg(
        long,
        value_name = "NODE",
        value_parser = values::node,
        conflicts_with_all = ["script", "set", "cases", "last", "job", "node", "as_caller", "over", "ignore"]
    )]
    pub(crate) lose: Option<NodeName>,
    /// Test the hook directories in DIR before you deploy them
    #[arg(long, value_name = "DIR")]
    pub(crate) set: Option<PathBuf>,
    /// Read the cases from a file written by gnt-hooks cases, and test on this host, which need not be in a cluster
    #[arg(long, value_name = "FILE", conflicts_with = "last", requires = "set")]
    pub(crate) cases: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) which: CaseFlags,
    #[command(flatten)]
    pub(crate) caller: CallerFlags,
    /// That caller's role; grants are not consulted [default: operator]
    #[arg(long, value_name = "ROLE", value_parser = values::client_role(), requires = "as_caller")]
    pub(crate) as_role: Option<ClientRole>,
    /// Overlay DIR on the sandbox, for example to stub programs that need a network or a daemon; may be repeated
    #[arg(long, value_name = "DIR")]
    pub(crate) over: Vec<PathBuf>,
    /// Ignore changes to this path and anything below it; may be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) ignore: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) json: AsJson,
}
