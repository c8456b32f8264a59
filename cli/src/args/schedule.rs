//! The verbs of `gnt-backup schedule`.

use std::time::Duration;

use clap::{Args, Subcommand};
use muster_core::{
    model::backup::{TimeOfDay, TimeZone},
    names::{InstanceName, NodeName, ProjectName, RemoteName, ScheduleName},
    ops::{Change, ScheduleSettings},
    storage::PoolName,
    tags::Tag,
};

use super::{
    amounts,
    common::{ListFlags, OperationFlags},
    project, remote, values,
};

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleVerb {
    /// Define a regular incremental backup
    #[command(after_help = "Example: gnt-backup schedule add -n node3 --tags prod --at 02:30 nightly")]
    #[command(mut_arg("node", |node| node.required(true)))]
    Add(Box<ScheduleFlags>),
    /// Change a schedule; a list replaces the old one, and '' empties it
    Modify(Box<ScheduleFlags>),
    /// Remove a schedule, and keep its generations
    Remove {
        /// The schedule
        #[arg(value_name = "SCHEDULE", value_parser = name)]
        name: ScheduleName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Put an instance into a schedule that is offered to its project
    Join(Choice),
    /// Take an instance out of a schedule that it has joined
    Leave(Choice),
    /// List schedules
    List(ListFlags),
    /// List the scheduled instances, each with the state of its backup
    Status(ListFlags),
}

#[derive(Debug, Args)]
pub(crate) struct Choice {
    /// The schedule
    #[arg(value_name = "SCHEDULE", value_parser = name)]
    pub(crate) name: ScheduleName,
    /// The instance
    #[arg(value_name = "INSTANCE", value_parser = values::instance)]
    pub(crate) instance: InstanceName,
    #[command(flatten)]
    pub(crate) operation: OperationFlags,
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
    /// The time of day [default: 02:00]
    #[arg(long, value_name = "HH:MM", value_parser = |text: &str| TimeOfDay::parse(text).ok_or(TimeOfDay::EXPECTED))]
    at: Option<TimeOfDay>,
    /// The time zone of --at and of the retention, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", value_parser = |text: &str| TimeZone::parse(text).ok_or(TimeZone::EXPECTED))]
    time_zone: Option<TimeZone>,
    /// Repeat at this interval from --at on; it must divide a day [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = amounts::duration)]
    every: Option<Duration>,
    /// Keep the last N generations [default: those of one day, at most 48]
    #[arg(long, value_name = "N", value_parser = amounts::count)]
    keep_last: Option<u32>,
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
    /// Upload each generation to this remote, or none
    #[arg(long, value_parser = values::or_none(remote::name))]
    remote: Option<Change<RemoteName>>,
    /// Run a restore drill of each instance this often, or none
    #[arg(long, value_name = "DURATION", value_parser = amounts::duration_or_none)]
    drill_every: Option<Duration>,
    /// The node that runs the drills, or none for the one that reads the backup
    #[arg(long, value_name = "NODE", value_parser = values::or_none(values::node))]
    drill_node: Option<Change<NodeName>>,
    /// The pool for their disks, or none for that of the template file
    #[arg(long, value_name = "POOL", value_parser = values::or_none(values::pool))]
    drill_pool: Option<Change<PoolName>>,
    /// The time that a drill's guest agent has to answer [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = amounts::duration)]
    drill_timeout: Option<Duration>,
    /// Let the members of these projects choose it for their instances
    #[arg(long, value_delimiter = ',', value_parser = unless_empty(project::name))]
    projects: Vec<Option<ProjectName>>,
    /// Keep projects' members from deleting its backups, and from taking an instance out of it [default: yes]
    #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    locked: Option<bool>,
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
            window_ms: self.window.map(amounts::millis),
            time_zone: self.time_zone.clone(),
            every_ms: self.every.map(amounts::millis),
            keep_last: self.keep_last,
            remote: self.remote.clone(),
            drill_every_ms: self.drill_every.map(amounts::millis),
            drill_node: self.drill_node.clone(),
            drill_pool: self.drill_pool.clone(),
            drill_timeout_ms: self.drill_timeout.map(amounts::millis),
            projects: given(&self.projects),
            locked: self.locked,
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
