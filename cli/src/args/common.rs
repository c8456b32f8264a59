//! Flags that many verbs share.

use std::path::PathBuf;

use clap::{Args, builder::NonEmptyStringValueParser};
use muster_client::Connection;
use muster_core::engine::{Dependency, Priority};

use super::values;

/// Connection flags; the default is the master's local socket.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectionFlags {
    /// Address of a remote master, or a comma-separated list of master candidates [env: MUSTER_MASTER]
    #[arg(long, global = true, value_name = "HOST:PORT", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) master: Option<String>,
    /// Client certificate for that master [env: MUSTER_CERT]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// Key of the client certificate [env: MUSTER_KEY]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// Certificate of the cluster's CA; with it, an API token in MUSTER_TOKEN_FILE or MUSTER_TOKEN replaces --cert and --key [env: MUSTER_CA]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
}

impl From<&ConnectionFlags> for Connection {
    fn from(flags: &ConnectionFlags) -> Self {
        let ConnectionFlags { master, cert, key, ca } = flags.clone();
        Connection { master, cert, key, ca }
    }
}

impl ConnectionFlags {
    /// What was given here, and the rest of another command line.
    pub(crate) fn or(self, other: &ConnectionFlags) -> ConnectionFlags {
        ConnectionFlags {
            master: self.master.or_else(|| other.master.clone()),
            cert: self.cert.or_else(|| other.cert.clone()),
            key: self.key.or_else(|| other.key.clone()),
            ca: self.ca.or_else(|| other.ca.clone()),
        }
    }
}

/// The flag of a request that is no job, but that guards see.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ReasonFlag {
    /// Reason for the request; passed to hook scripts and recorded in the audit trail
    #[arg(long, value_name = "TEXT", value_parser = values::reason, allow_hyphen_values = true)]
    reason: Option<String>,
}

impl ReasonFlag {
    /// Returns the reason. An empty one is not sent, so a cluster that is being upgraded takes the request.
    pub(crate) fn text(&self) -> String {
        self.reason.clone().unwrap_or_default()
    }
}

/// Flags of every operation.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Operation")]
pub(crate) struct OperationFlags {
    /// Print the job ID and do not wait for the job to finish
    #[arg(long)]
    pub(crate) submit: bool,
    /// Print the bare job ID as soon as the job is submitted
    #[arg(long, conflicts_with = "json")]
    pub(crate) print_jobid: bool,
    /// Reason for the operation; stored with the job and passed to hook scripts
    #[arg(long, value_name = "TEXT", value_parser = values::reason, allow_hyphen_values = true)]
    pub(crate) reason: Option<String>,
    /// Run the checks and the pre hooks, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Start only after this job has finished in one of STATES: success (the default), error or canceled, separated by
    /// commas; may be repeated
    #[arg(long, value_name = "JOB[:STATES]", value_parser = values::dependency, allow_hyphen_values = true)]
    pub(crate) depend: Vec<Dependency>,
    /// Priority among waiting jobs: low, normal, high, or a number from -20 (first) to 19 (last)
    #[arg(long, value_name = "PRIORITY", value_parser = values::priority, allow_hyphen_values = true)]
    pub(crate) priority: Option<Priority>,
    /// Limit the job's disk copies to RATE, in MiB/s; the cluster's --copy-bandwidth applies if it is lower
    #[arg(long, value_name = "RATE", value_parser = super::amounts::bandwidth, allow_hyphen_values = true)]
    pub(crate) bwlimit: Option<u32>,
    /// Report every step and script
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// Print the job as JSON when it has finished
    #[arg(long)]
    pub(crate) json: bool,
    /// See [`DeletionFlags`].
    #[arg(skip)]
    pub(crate) purge: bool,
}

/// Flags of the operations that put data in the trash.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct DeletionFlags {
    /// Delete the old data at once, instead of keeping it in the trash; needs an admin of the cluster or the project
    #[arg(long = "purge", id = "purge_now")]
    purge: bool,
    #[command(flatten)]
    operation: OperationFlags,
}

impl From<DeletionFlags> for OperationFlags {
    fn from(DeletionFlags { purge, operation }: DeletionFlags) -> Self {
        OperationFlags { purge, ..operation }
    }
}

/// The flag of commands that stop a guest on their way.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct ShutdownTimeout {
    /// Seconds to wait for a clean shutdown before forcing it [default: 120]
    #[arg(long = "shutdown-timeout", value_name = "SECONDS", value_parser = values::shutdown_timeout, allow_hyphen_values = true)]
    pub(crate) seconds: Option<u32>,
}

/// Flags of every listing.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ListFlags {
    /// Fields to print, separated by commas; +FIELDS adds them to the default ones
    #[arg(short = 'o', long, value_name = "FIELDS", value_parser = NonEmptyStringValueParser::new(), allow_hyphen_values = true)]
    pub(crate) output: Option<String>,
    /// Print only matching rows, for example 'name =~ m/^web/ and not (offline or mfree < 2G)'; operators: == != < <= > >= =~ !~ =* !* in
    #[arg(short = 'F', long, value_name = "FILTER", value_parser = NonEmptyStringValueParser::new(), allow_hyphen_values = true)]
    pub(crate) filter: Option<String>,
    /// Omit the header line
    #[arg(long, alias = "no-header")]
    pub(crate) no_headers: bool,
    /// Separate fields by SEP instead of aligning them; sizes are then in MiB, without a unit
    #[arg(long, value_name = "SEP", value_parser = NonEmptyStringValueParser::new(), allow_hyphen_values = true)]
    pub(crate) separator: Option<String>,
    /// Unit of sizes [default: h, or m with --separator]
    #[arg(long, value_name = "UNIT", value_enum, ignore_case = true)]
    pub(crate) units: Option<Units>,
    /// Print an array of JSON objects
    #[arg(long, conflicts_with_all = ["separator", "no_headers", "units"])]
    pub(crate) json: bool,
    /// Print CSV for a spreadsheet, with quoting, and with an apostrophe before a text that looks like a formula
    #[arg(long, conflicts_with_all = ["separator", "json"])]
    pub(crate) csv: bool,
}

/// The unit of the sizes in a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Units {
    /// A suitable unit for each size, with its letter
    #[value(name = "h")]
    Human,
    /// MiB
    #[value(name = "m")]
    Mib,
    /// GiB, with one decimal
    #[value(name = "g")]
    Gib,
    /// TiB, with one decimal
    #[value(name = "t")]
    Tib,
}

/// The `--json` flag of commands that display information.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct AsJson {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}
