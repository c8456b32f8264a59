//! Arguments of `gnt-job`.

use clap::Subcommand;

use super::{
    common::{AsJson, OperationFlags},
    ganeti::NoPrompt,
    list::JobQuery,
    values::{self, Age},
};

/// Verbs of `gnt-job`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobVerb {
    #[command(flatten)]
    Query(JobQuery),
    /// Cancel jobs: immediately if queued or waiting, otherwise at the next safe point
    Cancel {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        /// Kill their scripts and other work on the nodes immediately
        #[arg(long)]
        kill: bool,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        json: AsJson,
    },
    /// Run the pre hooks of deferred jobs again now, without waiting for their next attempt
    Retry {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        json: AsJson,
    },
    /// Approve a job that a guard holds back; you must be in the group that it asks, and not its submitter
    Approve {
        #[command(flatten)]
        decision: DecisionFlags,
        /// Approve only if the job's effects have this digest, which `gnt-job info` shows
        #[arg(long, value_name = "DIGEST")]
        effects: Option<String>,
    },
    /// Reject a job that waits for an approval; it ends as denied
    Reject(DecisionFlags),
    /// Retry the failed undo steps of a job, and release the locks of a blocked job
    Repair {
        /// The job
        #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
        id: u64,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Archive finished jobs: they are no longer listed, but `gnt-job info` still shows them
    Archive {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        json: AsJson,
    },
    /// Archive all jobs that finished at least this long ago
    Autoarchive {
        /// Seconds, or a number with s, m, h, d or w, for example 7d; or all
        #[arg(value_name = "AGE", value_parser = values::age, allow_hyphen_values = true)]
        age: Age,
        #[command(flatten)]
        json: AsJson,
    },
    /// Follow a job's log until the job finishes, and exit with its exit code
    Watch {
        /// The job
        #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
        id: u64,
        #[command(flatten)]
        json: AsJson,
    },
    /// Wait silently until a job finishes, and exit with its exit code
    Wait {
        /// The job
        #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
        id: u64,
        #[command(flatten)]
        json: AsJson,
    },
}

/// Flags of `gnt-job approve` and `gnt-job reject`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DecisionFlags {
    /// The job, or the running workflow of which it is a part
    #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
    pub(crate) id: u64,
    /// Reason for the decision; stored with the job and in the audit trail
    #[arg(long, value_name = "TEXT", value_parser = values::reason, allow_hyphen_values = true)]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) json: AsJson,
}
