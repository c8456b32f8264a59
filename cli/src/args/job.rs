//! Arguments of `gnt-job`.

use clap::{Args, Subcommand};

use super::{
    common::{AsJson, ListFlags, OperationFlags},
    values::{self, Age},
};

/// Verbs of `gnt-job`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobVerb {
    /// List jobs
    List {
        /// Only these jobs
        #[arg(value_name = "ID", value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        states: JobStateFlags,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show details of jobs: hooks by node and script, timings, log
    #[command(alias = "show")]
    Info {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        /// Also show the hook environment and the output of every script
        #[arg(short, long)]
        verbose: bool,
        #[command(flatten)]
        json: AsJson,
    },
    /// Cancel jobs: immediately if queued or waiting, otherwise at the next safe point
    Cancel {
        /// The jobs
        #[arg(value_name = "ID", required = true, value_parser = values::job, allow_negative_numbers = true)]
        ids: Vec<u64>,
        /// Kill their scripts and other work on the nodes immediately
        #[arg(long)]
        kill: bool,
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

/// Status filters of `gnt-job list`; without any, all jobs are listed.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct JobStateFlags {
    /// Only queued and waiting jobs
    #[arg(long)]
    pub(crate) pending: bool,
    /// Only running jobs
    #[arg(long)]
    pub(crate) running: bool,
    /// Only failed jobs
    #[arg(long)]
    pub(crate) error: bool,
    /// Only finished jobs
    #[arg(long)]
    pub(crate) finished: bool,
}
