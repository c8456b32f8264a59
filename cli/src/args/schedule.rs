//! The verbs of `gnt-backup schedule`.

use std::time::Duration;

use clap::{Args, Subcommand};
use muster_core::{
    model::backup::TimeOfDay,
    names::{InstanceName, NodeName, ScheduleName},
    ops::ScheduleSettings,
    tags::Tag,
};

use super::{
    amounts,
    common::{ListFlags, OperationFlags},
    values,
};

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleVerb {
    /// Define a daily incremental backup
    #[command(after_help = "Example: gnt-backup schedule add -n node3 --tags prod --at 02:30 nightly")]
    #[command(mut_arg("node", |node| node.required(true)))]
    Add(ScheduleFlags),
    /// Change a schedule; a list replaces the old one, and '' empties it
    Modify(ScheduleFlags),
    /// Remove a schedule, and keep its generations
    Remove {
        /// The schedule
        #[arg(value_name = "SCHEDULE", value_parser = name)]
        name: ScheduleName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// List schedules
    List(ListFlags),
    /// List the scheduled instances, each with the state of its backup
    Status(ListFlags),
}

#[derive(Debug, Args)]
pub(crate) struct ScheduleFlags {
    /// The schedule
    #[arg(value_name = "SCHEDULE", value_parser = name)]
    pub(crate) name: ScheduleName,
    /// The node that stores the backups
    #[arg(short, long, value_name = "NODE", value_parser = values::node)]
    node: Option<NodeName>,
    /// The instances to back up, separated by commas
    #[arg(long, value_delimiter = ',', value_parser = unless_empty(values::instance))]
    instances: Vec<Option<InstanceName>>,
    /// Also back up the instances that have any of these tags
    #[arg(long, value_delimiter = ',', value_parser = unless_empty(values::tag))]
    tags: Vec<Option<Tag>>,
    /// The time of day, in UTC [default: 02:00]
    #[arg(long, value_name = "HH:MM", value_parser = |text: &str| TimeOfDay::parse(text).ok_or(TimeOfDay::EXPECTED))]
    at: Option<TimeOfDay>,
    /// Keep the last generation of so many days [default: 7]
    #[arg(long, value_name = "N", value_parser = amounts::count)]
    keep_daily: Option<u32>,
    /// Keep the last generation of so many weeks [default: 4]
    #[arg(long, value_name = "N", value_parser = amounts::count)]
    keep_weekly: Option<u32>,
    /// Run at most so many backups at a time [default: 2]
    #[arg(long, value_name = "N", value_parser = amounts::count)]
    parallel: Option<u32>,
    /// Report a backup as missed if it is not complete after this time [default: 6h]
    #[arg(long, value_name = "DURATION", value_parser = amounts::duration)]
    window: Option<Duration>,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
}

impl ScheduleFlags {
    pub(crate) fn settings(&self) -> ScheduleSettings {
        fn given<T: Clone>(items: &[Option<T>]) -> Option<Vec<T>> {
            (!items.is_empty()).then(|| items.iter().flatten().cloned().collect())
        }
        ScheduleSettings {
            node: self.node.clone(),
            at: self.at,
            instances: given(&self.instances),
            tags: given(&self.tags),
            keep_daily: self.keep_daily,
            keep_weekly: self.keep_weekly,
            parallel: self.parallel,
            window_ms: self.window.map(|window| u64::try_from(window.as_millis()).unwrap_or(u64::MAX)),
        }
    }
}

fn unless_empty<T>(
    parse: fn(&str) -> Result<T, String>,
) -> impl Fn(&str) -> Result<Option<T>, String> + Clone {
    move |text| Some(text.trim()).filter(|text| !text.is_empty()).map(parse).transpose()
}

pub(super) fn name(text: &str) -> Result<ScheduleName, String> {
    ScheduleName::parse(text).map_err(|error| error.why().to_owned())
}
