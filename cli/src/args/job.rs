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
