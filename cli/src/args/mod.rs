//! The command line, parsed by clap into types that need no further validation.
//!
//! A new verb is a variant in its group's file here and an arm in the group's file in `commands`; the compiler enforces
//! the second. `gnt GROUP VERB` and a link named `gnt-GROUP` lead to the same types.

mod amounts;
mod any_case;
pub(crate) mod audit;
mod backup;
mod caller;
mod cloud_init;
mod cluster;
mod common;
mod console;
mod diagnostics;
pub(crate) mod firewall;
mod ganeti;
pub(crate) mod grant;
mod group;
mod hardware;
pub(crate) mod health;
mod hint_table;
mod hints;
mod hook_audit;
mod hook_cases;
mod hook_policy;
mod hook_posts;
mod hook_runs;
mod hooks;
pub(crate) mod import;
mod instance;
mod job;
mod job_filter;
mod list;
pub(crate) mod maintenance;
mod network;
mod node;
pub(crate) mod notify;
pub(crate) mod oidc;
mod os;
mod params;
mod placement;
mod policy_setting;
mod program;
pub(crate) mod project;
pub(crate) mod reconcile;
mod redact;
pub(crate) mod remote;
pub(crate) mod schedule;
mod selection;
mod short_help;
mod since;
mod site;
pub(crate) mod snapshot;
pub(crate) mod standby;
mod storage;
mod tags;
pub(crate) mod token;
pub(crate) mod trash;
pub(crate) mod user;
mod values;
mod watcher;
mod web;

use std::{ffi::OsString, path::Path};

use clap::{
    ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ErrorKind},
};

pub(crate) use amounts::{Age, duration, size as size_mib};
pub(crate) use backup::{
    BackupOperation, BackupVerb, ChoiceFlags, GetFileFlags, RestoreFlags, RestoreSiteFlags,
};
pub(crate) use cloud_init::{CloudInitFlags, DefaultKeyFlags};
pub(crate) use cluster::{
    BackupStoreFlags, ClientCertVerb, ClusterOperation, ClusterVerb, GuestParameters, HookParameters,
    MasterParameters, NewCluster, QueueVerb, VerifyFlags,
};
pub(crate) use common::{AsJson, ConnectionFlags, ListFlags, OperationFlags, Units};
pub(crate) use console::ConsoleArgs;
pub(crate) use diagnostics::{BurninFlags, ReportFlags};
pub(crate) use ganeti::NoConflictsCheck;
pub(crate) use group::{GroupOperation, GroupVerb};
pub(crate) use hardware::{InstanceChanges, InstanceParameters, NewInstance};
pub(crate) use hook_audit::GuardAuditFlags;
pub(crate) use hook_cases::{CaseFlags, RehearseFlags};
pub(crate) use hook_policy::{ModeFlags, PolicyOperation, PolicyVerb};
pub(crate) use hook_posts::{PostFilter, PostVerb};
#[cfg(test)]
pub(crate) use hook_runs::ScriptPath;
pub(crate) use hook_runs::{HistoryFlags, RunFlags};
pub(crate) use hooks::{ExplainFlags, HooksVerb, HostFlags, SyncFlags, VersionFlag};
pub(crate) use instance::{
    DiskVerb, InstanceOperation, InstanceVerb, MoveFlags, PowerVerb, Reinstallation, RelocateVerb,
};
pub(crate) use job::{DecisionFlags, JobVerb};
pub(crate) use job_filter::{FilterFlags, FilterVerb};
pub(crate) use list::{
    BackupQuery, FieldsFlags, GroupQuery, InstanceQuery, JobQuery, JobStateFlags, NetworkQuery, NodeQuery,
    OsQuery, Selector,
};
pub(crate) use network::{NetworkChanges, NetworkOperation, NetworkVerb, NewNetwork};
pub(crate) use node::{EvacuateFlags, FailoverFlags, NodeOperation, NodeVerb, TokenVerb};
pub(crate) use os::{ImageChecks, OsVerb};
pub(crate) use params::{BeFlag, DefaultsFlags, merged, with_shorthand};
pub(crate) use placement::{BalanceFlags, CapacityFlags};
pub(crate) use program::{ProgramVerb, ShellValue};
pub(crate) use selection::{NodeRole, Selection, SelectionFlags};
pub(crate) use since::Since;
pub(crate) use site::{AllowedParameters, CommandFlags, CopyfileFlags};
pub(crate) use storage::{PoolSettings, StorageOperation, StorageVerb};
pub(crate) use tags::{ClusterTagsVerb, TagArgs, TagsVerb};
pub(crate) use values::{NicParameters, RebootType};
pub(crate) use watcher::WatcherVerb;
pub(crate) use web::{UserVerb, WebFlags, WebVerb};

const EXAMPLES: &str = "\
Examples:
  gnt cluster init prod
  gnt node token create
  gnt instance add -o debian13 web1
  gnt instance list -o name,status,pnode
  gnt job info 17

`gnt-instance list` and `gnt instance list` are the same.

From another machine, with an API token and ca.pem from the web console's Access page:
  export MUSTER_MASTER=HOST:1810 MUSTER_CA=ca.pem MUSTER_TOKEN_FILE=token

Exit codes: 0 success; 1 failed, refused or denied; 2 usage error; 3 the master is unreachable or on another host. \
The manual's page on jobs has the rare codes 4 and 14.";

/// Manage a Muster cluster.
#[derive(Debug, Parser)]
#[command(name = "gnt", version = env!("MUSTER_LONG_VERSION"))]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
#[command(infer_subcommands = false, infer_long_args = true, disable_help_subcommand = true)]
struct Gnt {
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(subcommand)]
    group: Group,
}

/// The command group, such as `instance`.
#[derive(Debug, Subcommand)]
#[expect(clippy::enum_variant_names, reason = "groups of nodes are called so too")]
pub(crate) enum Group {
    /// The cluster: create it, check it, change its parameters
    #[command(subcommand)]
    Cluster(ClusterVerb),
    /// Nodes: add, remove, list and evacuate them
    #[command(subcommand)]
    Node(NodeVerb),
    /// Instances: add, start, stop, move and list them
    #[command(subcommand)]
    Instance(InstanceVerb),
    /// Instance exports: create, list and import them
    #[command(subcommand)]
    Backup(BackupVerb),
    /// Jobs: list, watch and cancel them
    #[command(subcommand)]
    Job(JobVerb),
    /// Job filters: pause, reject or throttle some jobs
    #[command(subcommand)]
    Filter(FilterVerb),
    /// Node groups: add and list them, assign nodes
    #[command(subcommand)]
    Group(GroupVerb),
    /// Networks: manage the address pools of instances
    #[command(subcommand)]
    Network(NetworkVerb),
    /// Security groups: filter the traffic of instances
    #[command(subcommand)]
    Firewall(firewall::FirewallVerb),
    /// The trash: removed instances, disks, snapshots and backups that can still be restored
    #[command(subcommand)]
    Trash(trash::TrashVerb),
    /// Storage pools: LVM, Ceph, ExtStorage and directories
    #[command(subcommand)]
    Storage(StorageVerb),
    /// Images and OS definitions: add, list and check them, set their parameters
    #[command(subcommand)]
    Os(OsVerb),
    /// Hook scripts: list, explain, check and distribute them
    #[command(subcommand)]
    Hooks(HooksVerb),
    /// Projects: quotas and resources of teams
    #[command(subcommand)]
    Project(project::ProjectVerb),
    /// The cluster's users: add and list them, set passwords and groups
    #[command(subcommand)]
    User(user::UserVerb),
    /// Grants: roles of users and groups, on the cluster or in a project
    #[command(subcommand)]
    Grant(grant::GrantVerb),
    /// API tokens: create, list and revoke them
    #[command(subcommand)]
    Token(token::ApiTokenVerb),
    /// The web console on this host: start it, and edit its users file
    #[command(subcommand)]
    Web(WebVerb),
    /// Moving in from Ganeti, and the import of OVA and OVF packages
    #[command(subcommand)]
    Import(import::ImportSource),
    #[command(flatten)]
    Program(ProgramVerb),
}

/// The form for a link named after a group.
#[derive(Debug, Parser)]
#[command(version = env!("MUSTER_LONG_VERSION"), arg_required_else_help = true, disable_help_subcommand = true)]
#[command(infer_long_args = true)]
struct Linked<V: Subcommand> {
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(subcommand)]
    verb: V,
}

/// A parsed command line.
#[derive(Debug)]
pub(crate) struct CommandLine {
    /// How the master is reached.
    pub(crate) connection: ConnectionFlags,
    /// What is to be done.
    pub(crate) group: Group,
}

/// A link to `gnt`: its name, what clap knows of it, and its parser.
type Link = (&'static str, fn() -> Command, fn(ArgMatches) -> Result<CommandLine, clap::Error>);

/// The links, each named after a group.
const LINKS: [Link; 18] = [
    ("gnt-cluster", Linked::<ClusterVerb>::command, |matches| linked(matches, Group::Cluster)),
    ("gnt-node", Linked::<NodeVerb>::command, |matches| linked(matches, Group::Node)),
    ("gnt-instance", Linked::<InstanceVerb>::command, |matches| linked(matches, Group::Instance)),
    ("gnt-backup", Linked::<BackupVerb>::command, |matches| linked(matches, Group::Backup)),
    ("gnt-job", Linked::<JobVerb>::command, |matches| linked(matches, Group::Job)),
    ("gnt-filter", Linked::<FilterVerb>::command, |matches| linked(matches, Group::Filter)),
    ("gnt-group", Linked::<GroupVerb>::command, |matches| linked(matches, Group::Group)),
    ("gnt-network", Linked::<NetworkVerb>::command, |matches| linked(matches, Group::Network)),
    ("gnt-firewall", Linked::<firewall::FirewallVerb>::command, |matches| linked(matches, Group::Firewall)),
    ("gnt-trash", Linked::<trash::TrashVerb>::command, |matches| linked(matches, Group::Trash)),
    ("gnt-storage", Linked::<StorageVerb>::command, |matches| linked(matches, Group::Storage)),
    ("gnt-os", Linked::<OsVerb>::command, |matches| linked(matches, Group::Os)),
    ("gnt-hooks", Linked::<HooksVerb>::command, |matches| linked(matches, Group::Hooks)),
    ("gnt-project", Linked::<project::ProjectVerb>::command, |matches| linked(matches, Group::Project)),
    ("gnt-user", Linked::<user::UserVerb>::command, |matches| linked(matches, Group::User)),
    ("gnt-grant", Linked::<grant::GrantVerb>::command, |matches| linked(matches, Group::Grant)),
    ("gnt-token", Linked::<token::ApiTokenVerb>::command, |matches| linked(matches, Group::Token)),
    ("gnt-web", Linked::<WebVerb>::command, |matches| linked(matches, Group::Web)),
];

fn linked<V: Subcommand>(mut matches: ArgMatches, group: fn(V) -> Group) -> Result<CommandLine, clap::Error> {
    let parsed = Linked::<V>::from_arg_matches_mut(&mut matches)?;
    Ok(CommandLine { connection: parsed.connection, group: group(parsed.verb) })
}

/// The link that a command line begins with, if it is one.
fn link_of(argv: &[OsString]) -> Option<Link> {
    let name = Path::new(argv.first()?).file_name()?;
    LINKS.into_iter().find(|(link, _, _)| name == *link)
}

fn command_of((name, command, _): Link) -> Command {
    let group = name.trim_start_matches("gnt-");
    let gnt = Gnt::command();
    let about = gnt.find_subcommand(group).and_then(Command::get_about).cloned().unwrap_or_default();
    let about = format!("{about}; the same as `gnt {group}`");
    command().name(name).bin_name(name).about(about)
}

/// What clap knows of the program that a command line begins with.
pub(crate) fn program(argv: &[OsString]) -> Command {
    link_of(argv).map_or_else(Gnt::command, command_of)
}

/// `gnt` and all its links.
pub(crate) fn programs() -> impl Iterator<Item = Command> {
    std::iter::once(Gnt::command()).chain(LINKS.into_iter().map(command_of))
}

/// Parses a command line, the program's name included.
pub(crate) fn parse(argv: Vec<OsString>) -> Result<CommandLine, clap::Error> {
    utf8_check(&argv)?;
    if let Some(line) = parse_in_group(&argv) {
        return Ok(line);
    }
    parse_utf8(&argv).or_else(|error| match as_help_flag(&error, &argv) {
        None if error.kind() == ErrorKind::DisplayHelp => {
            Err(short_help::of(program(&argv), &argv).unwrap_or(error))
        }
        Some(argv) => parse(argv),
        None => Err(hints::explained(redact::redacted(error, &argv), &argv)),
    })
}

/// Rewrites `gnt help WORDS`, and `help` in place of any verb, to `gnt WORDS --help`.
fn as_help_flag(error: &clap::Error, argv: &[OsString]) -> Option<Vec<OsString>> {
    let verb = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let mut argv = argv.to_vec();
    argv.remove(argv.iter().position(|word| verb == "help" && word == "help")?);
    argv.push("--help".into());
    Some(argv)
}

/// A correct command line, by its own group's parser alone: to build those of all groups takes longer than most commands do.
fn parse_in_group(argv: &[OsString]) -> Option<CommandLine> {
    let ((_, command, parse), words) = match link_of(argv) {
        Some(link) => (link, argv),
        None => {
            let group = argv.get(1)?.to_str()?;
            (LINKS.into_iter().find(|(link, _, _)| link.strip_prefix("gnt-") == Some(group))?, &argv[1..])
        }
    };
    parse(command().try_get_matches_from(words).ok()?).ok()
}

fn parse_utf8(argv: &[OsString]) -> Result<CommandLine, clap::Error> {
    let Some(link) = link_of(argv) else {
        let Gnt { connection, group } = Gnt::try_parse_from(argv)?;
        return Ok(CommandLine { connection, group });
    };
    let mut command = command_of(link);
    let matches = command.try_get_matches_from_mut(argv)?;
    let (_, _, parse) = link;
    parse(matches).map_err(|error| error.format(&mut command))
}

/// Parses the operation of `gnt-hooks explain`: `instance add ...`, `gnt-instance add ...` or `gnt instance add ...`.
pub(crate) fn parse_explained(words: &[String]) -> Result<CommandLine, clap::Error> {
    let first = words.first().map_or("", String::as_str);
    let is_whole = first == "gnt" || first.starts_with("gnt-");
    let program = (!is_whole).then(|| OsString::from("gnt"));
    parse(program.into_iter().chain(words.iter().map(OsString::from)).collect())
}

/// Names, reasons and paths travel as text, so other bytes are refused before anything else is looked at.
fn utf8_check(argv: &[OsString]) -> Result<(), clap::Error> {
    match argv.iter().enumerate().find(|(_, argument)| argument.to_str().is_none()) {
        None => Ok(()),
        Some((index, argument)) => {
            let is_private = redact::private_indexes(argv).contains(&index);
            let shown = if is_private { String::new() } else { format!(": {argument:?}") };
            let text = format!("argument {index} is not valid UTF-8{shown}");
            Err(Gnt::command().error(ErrorKind::InvalidUtf8, text))
        }
    }
}

#[cfg(test)]
mod command_reference;
#[cfg(test)]
mod docs_tests;
#[cfg(test)]
mod tests;
