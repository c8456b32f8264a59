//! Arguments of `gnt-hooks post`.

use clap::{Args, Subcommand};

use super::{AsJson, ListFlags, values};

/// Verbs of `gnt-hooks post`.
#[derive(Debug, Subcommand)]
pub(crate) enum PostVerb {
    /// List the post runs of effects that have failed or are waiting
    List {
        #[command(flatten)]
        list: ListFlags,
    },
    /// Run failed scripts again, for real and in their order; exit code 1 if a failure remains (admin only)
    Repeat {
        #[command(flatten)]
        filter: PostFilter,
        /// Also repeat a run after which the script has succeeded for a later job on the same object
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        json: AsJson,
    },
    /// Forget failed runs without repeating them (admin only)
    Dismiss {
        #[command(flatten)]
        filter: PostFilter,
        /// Reason for the dismissal; stored in the audit trail
        #[arg(long, value_name = "TEXT", value_parser = values::reason, allow_hyphen_values = true)]
        reason: Option<String>,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Selects failed runs.
#[derive(Debug, Clone, Args)]
pub(crate) struct PostFilter {
    /// Only this script, as SCRIPT or DIR/SCRIPT [default: all]
    #[arg(value_name = "SCRIPT")]
    pub(crate) script: Option<String>,
    /// Only the runs of this job
    #[arg(long, value_name = "JOB", value_parser = values::job, allow_hyphen_values = true)]
    pub(crate) job: Option<u64>,
}
