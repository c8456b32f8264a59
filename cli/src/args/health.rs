//! Arguments of `gnt-cluster status`, `silence` and `events`.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use muster_core::names::{InstanceName, NodeName};

use super::{AsJson, ListFlags, amounts, common::ReasonFlag, values};

#[derive(Debug, Subcommand)]
pub(crate) enum HealthVerb {
    /// Show health, capacity and problems without calling any node; exit code 1 if there is an error
    Status {
        /// Show every problem and consequence in full
        #[arg(short, long)]
        verbose: bool,
        #[command(flatten)]
        output: AsJson,
    },
    /// Keep problems from being announced for a time
    #[command(subcommand)]
    Silence(SilenceVerb),
    /// Show events of problems, guests, jobs and the master, oldest first
    #[command(after_help = "Example: gnt-cluster events --follow --kind problem,guest")]
    Events(EventsFlags),
}

#[derive(Debug, Subcommand)]
pub(crate) enum SilenceVerb {
    /// Silence a code, an object, or one code of one object
    #[command(after_help = "Example: gnt-cluster silence add --node node3 --for 2h --reason 'new cables'")]
    Add(SilenceFlags),
    /// List the silences that have not ended
    List(Box<ListFlags>),
    /// End a silence
    Remove {
        /// Its number
        #[arg(value_parser = amounts::silence)]
        id: u64,
        #[command(flatten)]
        reason: ReasonFlag,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").args(["code", "node", "instance", "target"]).required(true).multiple(true)))]
pub(crate) struct SilenceFlags {
    /// Only problems with this code, such as ENODEN1
    #[arg(long)]
    pub(crate) code: Option<String>,
    /// Only problems of this node, with their consequences
    #[arg(long, value_parser = values::node, group = "object")]
    pub(crate) node: Option<NodeName>,
    /// Only problems of this instance
    #[arg(long, value_parser = values::instance, group = "object")]
    pub(crate) instance: Option<InstanceName>,
    /// Only the failure of this notification target
    #[arg(long, group = "object")]
    pub(crate) target: Option<String>,
    /// How long, such as 30m or 7d
    #[arg(long = "for", value_name = "DURATION", value_parser = amounts::duration, allow_hyphen_values = true)]
    pub(crate) duration: Duration,
    /// A note for other operators; also passed to hook scripts
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) output: AsJson,
}

#[derive(Debug, Args)]
pub(crate) struct EventsFlags {
    /// Wait for new events, also across a change of master
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Start with this many past events
    #[arg(long, value_name = "N", default_value = "50", value_parser = amounts::count, allow_hyphen_values = true)]
    pub(crate) last: u32,
    /// Start after the event with this ID; 0 starts with the oldest
    #[arg(long, value_name = "ID", conflicts_with = "last", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) after: Option<String>,
    /// Only these kinds
    #[arg(long, value_delimiter = ',', value_parser = super::values::keyword(&["problem", "guest", "job", "master"]), ignore_case = true)]
    pub(crate) kind: Vec<String>,
    /// Print a JSON array, or with --follow one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
}
